/**
 * Signs which command is the newest under some keys (docs/reference/protocol.md "Confirmed reads"). The keys are looked
 * up as for any linearizable read. This file also signs the hashes of leaves ("Early reads").
 */
import { encode } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import {
  confirmation,
  confirmationRequest,
  formatVersion,
  leafConfirmation,
  signedConfirmation,
  signedLeafConfirmation,
  type ConfirmedKey,
  type NodeKeys,
} from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import { leafHash } from '@cipherlog/merkle/verify'
import type { TrailReader } from '@cipherlog/storage'
import type { ConfirmRequest } from '../../node-api.ts'
import { signAnswer } from '../sign-answer.ts'
import type { KeyPosition, ValueReads } from './value-reads.ts'

/** Only this many of the newest leaves are confirmed, so that no anonymous client can make a replica read its whole trail. */
const recentLeavesMax = 4096

export interface ConfirmOptions {
  readonly ledger: Pick<Ledger, 'origin' | 'registry'>
  readonly keys: Pick<NodeKeys, 'peerId' | 'answer'>
  readonly reads: Pick<ValueReads, 'positionsOf' | 'pageOf' | 'findsErased'>
}

/** @returns a `signedConfirmation`. */
export async function confirm({ ledger, keys, reads }: ConfirmOptions, request: ConfirmRequest): Promise<Uint8Array> {
  const { reader: _reader, ...query } = request
  const first = await lookUp(reads, request)
  const { appliedLeafCount, found, more } = (await reads.findsErased(first.found))
    ? await lookUp(reads, request)
    : first
  const statement = encode(confirmation, {
    version: formatVersion,
    origin: ledger.origin,
    replica: keys.peerId,
    request: sha256(encode(confirmationRequest, { version: formatVersion, ...query })),
    treeSize: appliedLeafCount,
    nameKeyEvent: ledger.registry.nameKeys.at(-1)?.eventNumber ?? 0,
    found: found.map(confirmedKeyOf),
    more,
  })
  return encode(signedConfirmation, [statement, signAnswer(keys.answer, labels.confirmation, statement)])
}

/** Leaf hashes are public, so anybody may ask. @returns a `signedLeafConfirmation`. */
export async function confirmLeaves(
  { ledger, keys, trail }: Omit<ConfirmOptions, 'reads'> & { readonly trail: TrailReader },
  requested: readonly number[],
): Promise<Uint8Array> {
  const first = Math.max(trail.trailFrom, trail.size - recentLeavesMax)
  const leaves: [number, Uint8Array][] = []
  for (const leaf of requested) {
    if (leaf >= first && leaf < trail.size) leaves.push([leaf, leafHash(await trail.readEntry(leaf))])
  }
  const statement = encode(leafConfirmation, {
    version: formatVersion,
    origin: ledger.origin,
    replica: keys.peerId,
    leaves,
  })
  return encode(signedLeafConfirmation, [statement, signAnswer(keys.answer, labels.leafConfirmation, statement)])
}

async function lookUp(reads: ConfirmOptions['reads'], request: ConfirmRequest): ReturnType<ValueReads['pageOf']> {
  if (!('keys' in request)) return reads.pageOf({ ...request, linearizable: true })
  const { appliedLeafCount, positions } = await reads.positionsOf({ ...request, linearizable: true }, true)
  const found = positions.flatMap((position, i) => (position === undefined ? [] : { key: request.keys[i]!, position }))
  return { appliedLeafCount, found, more: false }
}

function confirmedKeyOf({ key, position: { generation = 0, leaf, command, removed } }: KeyPosition): ConfirmedKey {
  return { key, generation, leaf, command, gone: removed === true }
}

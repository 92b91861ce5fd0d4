/**
 * Verifies the signatures of many leaves at once, off the audit's thread, before the replay needs them.
 *
 * Invariant: this only fills the cache of good signatures, whose keys hold all inputs of a check. A wrong guess costs time and
 * changes no verdict.
 */
import { decode, DecodeError } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { verifyAhead, type LabelledSignature, type VerifyBeside } from '@cipherlog/crypto/signature'
import { leafKinds, leafRecord, signedCommandBundle, signedSessionOpening } from '@cipherlog/format'
import type { Registry } from '@cipherlog/registry'
import { kindOf } from './leaf-check.ts'
import type { TrailLeaf } from './trail-leaves.ts'

export async function verifySignaturesAhead(
  registry: Registry,
  leaves: readonly TrailLeaf[],
  beside: VerifyBeside,
): Promise<void> {
  await verifyAhead(
    leaves.flatMap((leaf) => signatureOf(registry, leaf) ?? []),
    beside,
  )
}

/** The signature of the client that the record names; undefined for other leaves. */
function signatureOf(registry: Registry, { record, signed }: TrailLeaf): LabelledSignature | undefined {
  const kind = kindOf(record)
  if (kind !== leafKinds.commandBundle && kind !== leafKinds.sessionOpening) return undefined
  const isBundle = kind === leafKinds.commandBundle
  try {
    const { client } = decode(leafRecord, record)
    const publicKey = client && registry.client(client)?.publicKey
    if (publicKey === undefined) return undefined
    const [bytes, signature] = decode(isBundle ? signedCommandBundle : signedSessionOpening, signed)
    return { publicKey, label: isBundle ? labels.bundle : labels.openSession, bytes, signature }
  } catch (error) {
    // The replay reports a malformed leaf.
    if (error instanceof DecodeError) return undefined
    throw error
  }
}

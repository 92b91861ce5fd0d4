/**
 * Verified leaves outside the memory of a handle, for lists of more values than its cache holds. The order of names is random
 * in the log, so such a list would otherwise receive a whole bundle for almost every value.
 *
 * The store has more leaves than a request could name. So a read first asks where its values are, and names only those leaves.
 */
import type { ConfirmedRange } from '@cipherlog/api'
import { bytes, decode, encode, text, tuple, uint, utf8 } from '@cipherlog/core'
import { commandHead, confirmation, confirmationNonceBytes, leafRecord, signedConfirmation } from '@cipherlog/format'
import { noResult } from '../model/errors.ts'
import type { Connection } from '../transport/connection.ts'
import type { VerifiedLeaf } from './leaf-verifier.ts'

/** Holds the heads of verified bundles, and no value or key. It must be empty at first, and only one handle may change it. */
export interface BundleStore {
  get(key: Uint8Array): Uint8Array | undefined
  /** `get` may find a pair only once it finds those before it. Calls may overlap. */
  put(pairs: readonly (readonly [key: Uint8Array, value: Uint8Array])[]): Promise<void>
}

export interface LeafOfLog {
  readonly generation: number
  readonly leaf: number
}

/** The record, the client, and the origin and size of the checkpoint. */
const storedLeaf = tuple(leafRecord, bytes(16), text(256), uint())

const leafKey = ({ generation, leaf }: LeafOfLog): Uint8Array => utf8(`leaf ${generation} ${leaf}`)
const headKey = ({ generation, leaf }: LeafOfLog, command: number): Uint8Array =>
  utf8(`${generation} ${leaf} ${command}`)

export function storeLeaf(
  store: BundleStore,
  at: LeafOfLog,
  { record, heads, client, checkpoint }: VerifiedLeaf,
): Promise<void> {
  return store.put([
    ...record.verdicts!.map((_, command) => [headKey(at, command), heads.encoded(command)!] as const),
    [leafKey(at), encode(storedLeaf, [record, client, checkpoint.origin, checkpoint.size])],
  ])
}

export function loadLeaf(store: BundleStore, at: LeafOfLog): VerifiedLeaf | undefined {
  const stored = store.get(leafKey(at))
  if (stored === undefined) return undefined
  const [record, client, origin, size] = decode(storedLeaf, stored)
  const encoded = (command: number) => store.get(headKey(at, command))
  const get = (command: number) => {
    const head = encoded(command)
    return head && decode(commandHead, head)
  }
  return { record, client, checkpoint: { origin, size }, heads: { bytes: 0, encoded, get } }
}

/**
 * The leaves in which a replica has some values. It is not verified, because a wrong answer only makes the read larger.
 * @returns undefined if the replica does not say. The read itself then meets any fault that matters.
 */
export async function locate(connection: Connection, range: ConfirmedRange): Promise<readonly LeafOfLog[] | undefined> {
  const signed = await connection.confirm({ ...range, nonce: new Uint8Array(confirmationNonceBytes) }).catch(noResult)
  return signed && decode(confirmation, decode(signedConfirmation, signed)[0]).found
}

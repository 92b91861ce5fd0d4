/** Serves many key envelopes of a keyset: by id for readers of values, and in pages for a rewrap (docs/reference/protocol.md "Rewrapping"). */
import type { EnvelopeBytes, ListedEnvelope, ListedEnvelopes } from '@cipherlog/api'
import { encode, equalBytes } from '@cipherlog/core'
import { keyEnvelope, readCalls } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import type { EnvelopesByIdRequest, EnvelopesRequest } from '../../node-api.ts'
import type { ReadPermission } from './read-permission.ts'

/** A page ends after this many bytes of wrapped keys. An envelope has up to 64 of them, 1.2 KB each. */
const pageBytesMax = 1_048_576

interface EnvelopeSource {
  readonly ledger: Ledger
  readonly permission: ReadPermission
}

export async function envelopesById(
  { ledger, permission }: EnvelopeSource,
  { reader, namespace, ids }: EnvelopesByIdRequest,
): Promise<EnvelopeBytes[]> {
  const asker = await permission.identify(reader, { call: readCalls.envelopesById, namespace, envelopes: ids })
  permission.require(asker, namespace)
  const { keyset } = ledger.registry.namespace(namespace)!
  const envelopes: EnvelopeBytes[] = []
  let bytes = 0
  for (const id of ids) {
    const stored = ledger.reads.envelope(id)
    if (stored === undefined || stored.erased !== undefined || !equalBytes(stored.envelope.keyset, keyset)) continue
    envelopes.push({ fixed: encode(keyEnvelope, stored.envelope), wraps: stored.wraps })
    bytes += stored.wraps.length
    if (bytes > pageBytesMax) break
  }
  return envelopes
}

export async function listEnvelopes(
  { ledger, permission }: EnvelopeSource,
  { reader, ...query }: EnvelopesRequest,
): Promise<ListedEnvelopes> {
  await permission.admit(reader, { call: readCalls.envelopes, ...query })
  const { keyset } = ledger.registry.namespace(query.namespace)!
  const envelopes: ListedEnvelope[] = []
  let bytes = 0
  let last: Uint8Array | undefined
  for await (const { id, envelope, wraps, offered } of ledger.reads.envelopes(query.after)) {
    if (!equalBytes(envelope.keyset, keyset)) continue
    if (envelopes.length === query.max || bytes > pageBytesMax) return { envelopes, next: last }
    envelopes.push({ fixed: encode(keyEnvelope, envelope), wraps, offered })
    bytes += wraps.length
    last = id
  }
  return { envelopes, next: undefined }
}

/** Lists the key envelopes of a keyset, for readers who encrypt their keys for a newer version (docs/reference/protocol.md "Rewrapping"). */
import { type ListedEnvelope, type ListedEnvelopes } from '@cipherlog/api'
import { encode, equalBytes } from '@cipherlog/core'
import { keyEnvelope, readCalls } from '@cipherlog/format'
import { type Ledger } from '@cipherlog/machine'
import { type EnvelopesRequest } from '../../node-api.ts'
import { type ReadPermission } from './read-permission.ts'

/** A page ends after this many bytes of wrapped keys. An envelope has up to 64 of them, 1.2 KB each. */
const pageBytesMax = 1_048_576

export async function listEnvelopes(
  { ledger, permission }: { readonly ledger: Ledger; readonly permission: ReadPermission },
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

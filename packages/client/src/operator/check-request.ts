/**
 * Decides whether the reader keys of a join request may be tied to its client (docs/reference/formats/invitation.md). An invitation
 * carries the secrets of all that the client may read, so they must be sealed to keys of that client and of nobody else.
 */
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import type { KeysetMember } from '@cipherlog/format'
import type { Registry } from '@cipherlog/registry'
import type { OpenedRequest } from './invitation.ts'

/** @throws CipherlogError `ERR_INVITATION` if the request may have been put together from the keys of others. */
export function checkRequest(registry: Registry, { client, reader, isSigned }: OpenedRequest): void {
  const known = registry.client(client)
  const refuse = (why: string): never => {
    throw new CipherlogError('ERR_INVITATION', `The request ${why}.`, { details: { client } })
  }
  const kemKey = known?.reader?.kemKey ?? known?.kemKey
  const isOther =
    (kemKey !== undefined && !equalBytes(kemKey, reader.kemKey)) ||
    (known?.reader !== undefined && !equalBytes(known.reader.signingKey, reader.signingKey))
  if (isOther) {
    refuse(
      `names the client ${toHex(client)} with other reader keys than it has registered, and may be forged. Have its sender join from a new folder`,
    )
  }
  if (isSigned || known?.reader !== undefined) return
  // Removing the new client would remove the reader whose public keys it has copied.
  const isTaken = allReaders(registry).some(({ signingKey }) => equalBytes(signingKey, reader.signingKey))
  if (known !== undefined || isTaken) {
    refuse(
      'names keys that the cluster knows already, and is not signed. Have its sender update Cipherlog and run `cipherlog join` again',
    )
  }
}

function allReaders(registry: Registry): KeysetMember[] {
  return [
    ...registry.clients().flatMap(({ reader }) => reader ?? []),
    ...registry.keysets().flatMap(({ members }) => members),
  ]
}

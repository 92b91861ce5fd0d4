/**
 * Decides whether the reader keys of a join request may be tied to its client (docs/reference/formats/invitation.md). An invitation
 * carries the secrets of all that the client may read, so they must be sealed to keys of that client and of nobody else.
 */
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import type { JoinRequest } from '@cipherlog/format/invitation'
import type { Registry } from '@cipherlog/registry'

/** @throws CipherlogError `ERR_INVITATION` if the request may have been put together from the keys of others. */
export function checkRequest(registry: Registry, { client, reader }: JoinRequest): void {
  const known = registry.client(client)
  const kemKey = known?.reader?.kemKey ?? known?.kemKey
  const isOther =
    (kemKey !== undefined && !equalBytes(kemKey, reader.kemKey)) ||
    (known?.reader !== undefined && !equalBytes(known.reader.signingKey, reader.signingKey))
  if (!isOther) return
  throw new CipherlogError(
    'ERR_INVITATION',
    `The request names the client ${toHex(client)} with other reader keys than it has registered, and may be forged. Have its sender join from a new folder.`,
    { details: { client } },
  )
}

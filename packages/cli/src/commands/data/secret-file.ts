/** The file of `apply --secret --out`. It can be the only copy of a client's keys, so it is never overwritten. */
import type { Cipherlog } from '@cipherlog/client'
import { readText, requireWritable } from '@cipherlog/common/files'
import { CipherlogError } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'

/**
 * @returns true if the file has the secret of the active client with this label, and false if the file can be created.
 * @throws CipherlogError `ERR_FILE` otherwise, before a client is added whose secret would have no place.
 */
export async function hasSecretOf(label: string, file: string, { cluster, view }: Cipherlog): Promise<boolean> {
  if (!(await exists(file))) {
    await requireWritable(file)
    return false
  }
  const { decodeSecret } = await import('@cipherlog/client/client-secret')
  const text = await readText(file)
  let cause: unknown
  try {
    const identity = decodeSecret(text).keyring.identity(cluster)
    const client = identity && view.current.registry.client(identity.client)
    if (client?.label === label && client.revoked === undefined) return true
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    cause = error
  }
  const message = `${file} has no valid secret of ${label} for this cluster, and is not overwritten; remove it, or choose another name.`
  throw new CipherlogError('ERR_FILE', message, { cause, details: { path: file } })
}

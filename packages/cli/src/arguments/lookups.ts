/** Finds a client by what a person types: its id, or its label. */
import { CipherlogError, toHex } from '@cipherlog/core'
import { id } from './arguments.ts'
import type { Context } from '../context.ts'
import { UsageError } from '../exit-codes.ts'
import { withGuest } from '../session.ts'

/** @throws CipherlogError `ERR_REGISTRY_UNKNOWN`; UsageError if several clients have the label */
export async function clientNamed(context: Context, text: string): Promise<Uint8Array> {
  if (/^[0-9a-fA-F]{32}$/.test(text)) return id(text, 'client')
  const clients = await withGuest(context, ({ view }) => Promise.resolve(view.current.registry.clients()))
  const named = clients.filter(({ label, revoked }) => label === text && revoked === undefined)
  if (named.length > 1) {
    const ids = named.map((client) => toHex(client.id)).join(', ')
    throw new UsageError(`${named.length} clients have the label ${text}; name one by its id: ${ids}.`)
  }
  if (named.length === 0) {
    throw new CipherlogError('ERR_REGISTRY_UNKNOWN', `No active client has the label ${text}; see \`clients list\`.`)
  }
  return named[0]!.id
}

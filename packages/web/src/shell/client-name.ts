/** The display name of a client: its label, or the start of its id. */
import { fromHex } from '@cipherlog/core'
import type { Registry } from '@cipherlog/registry'

/** @param registry - undefined until a registry is verified. @param client - 32 hex digits. */
export function clientName(registry: Pick<Registry, 'client'> | undefined, client: string): string {
  return registry?.client(fromHex(client))?.label ?? `client ${client.slice(0, 8)}`
}

/**
 * What the log records of recovery kits (docs/operating/backup.md "Make a recovery kit").
 *
 * A kit is a client with reader keys. Its grants of the operation `recovery-kit`, which allow nothing, record what its file holds:
 * `recovery-kit/operator/KEY` an operator key, and `recovery-kit/keyset/ID/N` the versions of a keyset up to N.
 */
import { toHex } from '@cipherlog/core'
import type { Grant } from '@cipherlog/format'
import type { ClientEntry } from '../registry-state.ts'

const marker = 'recovery-kit'

/** The grant that records a fact about a kit. Without a path, it records that the client is a kit. */
export const kitGrant = (...path: readonly string[]): Grant => ({
  namespaces: [marker, ...path].join('/'),
  operations: [marker],
})

/** Whether a client is a kit, or was one until it was revoked. */
export function isMarkedAsKit({ grants }: ClientEntry): boolean {
  return grants.some(({ namespaces, operations }) => namespaces === marker && operations.includes(marker))
}

/** The public keys of the operator keys in a kit's file, in hex. */
export const operatorKeysInKit = (kit: ClientEntry): string[] => recorded(kit, 'operator')

/** The last version of a keyset whose secret was copied into a kit's file; 0 if none is recorded. */
export function lastEpochInKit(kit: ClientEntry, keyset: Uint8Array): number {
  return Math.max(0, ...recorded(kit, 'keyset', toHex(keyset)).map(Number))
}

/** The rest of the paths that begin with `path`. */
function recorded({ grants }: ClientEntry, ...path: readonly string[]): string[] {
  const prefix = `${kitGrant(...path).namespaces}/`
  return grants
    .filter(({ namespaces, operations }) => operations.includes(marker) && namespaces.startsWith(prefix))
    .map(({ namespaces }) => namespaces.slice(prefix.length))
}

/** Finds a keyset by what a person types, and finds the namespaces and readers of keysets. */
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import type { KeysetEntry, Registry } from '@cipherlog/registry'
import { UsageError } from '../exit-codes.ts'
import type { Cipherlog } from '@cipherlog/client'
import { keysetsOf } from '@cipherlog/client/operator'
import { kitsOf } from '@cipherlog/client/recovery-kit'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import type { KeysetMember } from '@cipherlog/format'

/** A shorter beginning of an id could be a mistake. */
const digitsMin = 4

/** @throws CipherlogError `ERR_REGISTRY_UNKNOWN`; UsageError if it could be several keysets */
export function keysetNamed(registry: Registry, text: string): Uint8Array {
  const isIdPart = text.length >= digitsMin && /^[0-9a-f]+$/i.test(text)
  const matches: ((keyset: KeysetEntry) => boolean)[] = [
    ({ id }) => toHex(id) === text.toLowerCase(),
    ({ id }) => namespacesOf(registry, id).includes(text),
    ({ label }) => label === text,
    ({ id }) => isIdPart && toHex(id).startsWith(text.toLowerCase()),
  ]
  for (const match of matches) {
    const [found, ...others] = registry.keysets().filter(match)
    if (found === undefined) continue
    if (others.length === 0) return found.id
    const ids = [found, ...others].map(({ id }) => toHex(id)).join(', ')
    throw new UsageError(`${others.length + 1} keysets match ${text}; name one by its id: ${ids}.`)
  }
  throw new CipherlogError(
    'ERR_REGISTRY_UNKNOWN',
    `No keyset serves a namespace ${text}, or has that label or id; see \`cipherlog keys list\`.`,
  )
}

export function namespacesOpenedBy(registry: Registry, reader: KeysetMember): string[] {
  return keysetsOf(registry, reader).flatMap(({ id }) => namespacesOf(registry, id))
}

/** Names of the namespaces that are sealed for a keyset. */
export function namespacesOf(registry: Registry, keyset: Uint8Array): string[] {
  return registry
    .namespaces()
    .filter((namespace) => equalBytes(namespace.keyset, keyset))
    .map(({ name }) => name)
}

/** Current readers of keysets whom no client names, so that revoking a client does not remove them. */
export function readersWithoutClient(registry: Registry): { readonly reader: string; readonly opens: string[] }[] {
  const named = new Set(registry.clients().map(({ reader }) => reader && toHex(reader.signingKey)))
  const present = registry.keysets().flatMap(({ readers }) => [...readers.values()])
  return [...new Map(present.map((member) => [toHex(member.signingKey), member]))]
    .filter(([reader]) => !named.has(reader))
    .map(([reader, member]) => ({ reader, opens: namespacesOpenedBy(registry, member) }))
}

/**
 * The readers that a keyset keeps without one of them. Revoked clients leave too, as in every rotation.
 * @param reader - its signing key in hex.
 * @throws UsageError if it is not a reader of the keyset, or the one of this keyring.
 */
export function membersWithout({ view, keyring }: Cipherlog, keyset: Uint8Array, reader: string): KeysetMember[] {
  const { registry } = view.current
  const present = [...registry.keyset(keyset)!.readers.values()]
  const leaving = present.find(({ signingKey }) => toHex(signingKey) === reader.toLowerCase())
  if (leaving === undefined) {
    throw new UsageError(`${reader} is not a reader of this keyset. \`cipherlog clients list\` shows the readers.`)
  }
  const own = keyring.of('reader', registry.cluster).map(({ signingKey }) => toHex(publicKeyOf(signingKey)))
  if (own.includes(toHex(leaving.signingKey))) {
    throw new UsageError(`${reader} is the reader of this keyring. Only another reader can remove it.`)
  }
  const kit = kitsOf(registry).find((each) => equalBytes(each.reader.signingKey, leaving.signingKey))
  if (kit !== undefined) {
    throw new UsageError(`${reader} is a recovery kit. Remove it with \`cipherlog clients revoke ${toHex(kit.id)}\`.`)
  }
  const revoked = registry.clients().flatMap((client) => (client.revoked === undefined ? [] : (client.reader ?? [])))
  const gone = new Set([leaving, ...revoked].map(({ signingKey }) => toHex(signingKey)))
  return present.filter(({ signingKey }) => own.includes(toHex(signingKey)) || !gone.has(toHex(signingKey)))
}

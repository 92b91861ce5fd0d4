/** Finds a keyset, or one of its readers, by what a person types. */
import type { Cipherlog } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { CipherlogError, namedLike, toHex } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import type { KeysetMember } from '@cipherlog/format'
import { kitsOf, namespacesOf } from '@cipherlog/operator/kit'
import type { KeysetEntry, Registry } from '@cipherlog/registry'
import { resolveName } from '@cipherlog/registry/statistics-names'

/** A shorter beginning of an id could be a mistake. */
const digitsMin = 4

/** @throws CipherlogError `ERR_REGISTRY_UNKNOWN`; UsageError if it could be several keysets */
export function keysetNamed(registry: Registry, text: string): Uint8Array {
  const isIdPart = text.length >= digitsMin && /^[0-9a-f]+$/i.test(text)
  const names = resolveName(registry, text)
  const matches: ((keyset: KeysetEntry) => boolean)[] = [
    ({ id }) => toHex(id) === text.toLowerCase(),
    ({ id }) => namespacesOf(registry, id).some((name) => names.includes(name)),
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

/** The signing keys of a keyring's readers, in hex. */
function ownReaders({ keyring, cluster }: Cipherlog): string[] {
  return keyring.of('reader', cluster).map(({ signingKey }) => toHex(publicKeyOf(signingKey)))
}

/**
 * Selects the readers that a keyset keeps without one of them, for `rotateKey`.
 * @param name - the id or label of its client, or its signing key in hex.
 * @throws UsageError if it is not a reader of the keyset, is a recovery kit, or is the reader of this keyring.
 */
export function membersWithout(
  log: Cipherlog,
  keyset: Uint8Array,
  name: string,
): (staying: readonly KeysetMember[]) => KeysetMember[] {
  const { registry } = log.view.current
  const present = [...registry.keyset(keyset)!.readers.values()].map(({ signingKey }) => toHex(signingKey))
  const clients = registry.clients().filter(({ reader }) => reader && present.includes(toHex(reader.signingKey)))
  const withId = clients.filter(({ id }) => toHex(id) === name.toLowerCase())
  const named = withId.length > 0 ? withId : namedLike(clients, name, ({ label }) => label)
  const [leaving, ...others] = present.includes(name.toLowerCase())
    ? [name.toLowerCase()]
    : named.map(({ reader }) => toHex(reader!.signingKey))
  if (leaving === undefined) {
    throw new UsageError(`${name} is not a reader of this keyset. \`cipherlog clients list\` shows the readers.`)
  }
  if (others.length > 0) throw new UsageError(`${named.length} readers have the label ${name}; name one by its id.`)
  if (ownReaders(log).includes(leaving)) {
    throw new UsageError(`${name} is the reader of this keyring. Only another reader can remove it.`)
  }
  const kit = kitsOf(registry).find(({ reader }) => toHex(reader.signingKey) === leaving)
  if (kit !== undefined) {
    throw new UsageError(
      `${name} is a recovery kit. Remove it with \`cipherlog clients revoke ${toHex(kit.id)} --reason removed\`.`,
    )
  }
  return (staying) => staying.filter(({ signingKey }) => toHex(signingKey) !== leaving)
}

/** Finds a keyset by what a person types: a namespace that it serves, its label, or the beginning of its id. */
import { CipherlogError, toHex } from '@cipherlog/core'
import type { KeysetEntry, Registry } from '@cipherlog/registry'
import { UsageError } from '../exit-codes.ts'
import { namespacesOf } from './opened-namespaces.ts'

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

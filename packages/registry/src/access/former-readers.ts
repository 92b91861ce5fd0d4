/** Finds the key versions that somebody holds who is no longer a reader of their keyset. */
import { toHex } from '@cipherlog/core'
import { readersOf, type KeysetEntry, type KeyVersionEntry } from '../model/key-versions.ts'

export function versionsOfFormerReaders({ suite, versions, current }: KeysetEntry): KeyVersionEntry[] {
  const holdersOf = ({ version, members, joined }: KeyVersionEntry): string[] =>
    [...readersOf(suite, version), ...(joined?.members ?? [])].map((index) => toHex(members[index]!.signingKey))
  const present = new Set(holdersOf(current))
  return [...versions.values()].filter(
    (held) => held.replacedBy !== undefined && holdersOf(held).some((reader) => !present.has(reader)),
  )
}

/**
 * Finds the recovery kits of a cluster on its log, and what they cannot open (docs/operating/backup.md "Make a recovery
 * kit").
 *
 * Invariant: a kit joins a version only if its file holds the secrets of that version and of all needed ones before it.
 */
import type { Keyring } from '@cipherlog/client'
import { findSecret } from '@cipherlog/client/internal'
import { equalBytes, toHex } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { suiteNames, type KeysetMember, type Suite } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import {
  readersOf,
  shownNames,
  type ClientEntry,
  type KeysetEntry,
  type KeyVersionEntry,
  type Registry,
} from '@cipherlog/registry'
import { isMarkedAsKit, lastEpochInKit, operatorKeysInKit } from '@cipherlog/registry/access'
import { localReaders, readersMax } from '../reader-keys.ts'

/** A recovery kit, as the log knows it. */
export type KitEntry = ClientEntry & { readonly reader: KeysetMember }

/** Something that recovery kits do not bring back. */
export interface KitGap {
  /**
   * `keyset`: key versions are missing. `operators`: too few operator keys. `name-key`: a name key is missing. `client`: the
   * kit is not on the log, or is revoked. `trust-policy`: the policy has changed. `too-large`: the keyset has no room for
   * another reader. `trustees`: only its trustees hold this key. `token`: an operator key cannot leave its token.
   */
  readonly kind: 'keyset' | 'operators' | 'name-key' | 'client' | 'trust-policy' | 'too-large' | 'trustees' | 'token'
  /** Whether a kit could close the gap. If false, the secret needs a backup of its own. */
  readonly isOutOfDate: boolean
  readonly keyset?: Uint8Array
  readonly keyEpochs?: readonly number[]
  /** A sentence without capital and full stop. */
  readonly message: string
}

export function isKit(client: ClientEntry): client is KitEntry {
  return isMarkedAsKit(client) && client.reader !== undefined && client.revoked === undefined
}

export const kitsOf = (registry: Registry): KitEntry[] => registry.clients().filter(isKit)

/**
 * The kits that a list of readers lacks, as many as a version of the suite has room for.
 * @param among - counts only these readers. Default: all kits.
 */
export function kitsBeside(
  registry: Registry,
  suite: Suite,
  members: readonly KeysetMember[],
  among?: readonly KeysetMember[],
): KeysetMember[] {
  return kitsOf(registry)
    .map(({ reader }) => reader)
    .filter((reader) => among?.some((each) => isSame(each, reader)) ?? true)
    .filter((reader) => !members.some((member) => isSame(member, reader)))
    .slice(0, Math.max(0, readersMax[suite] - members.length))
}

const isSame = (a: KeysetMember, b: KeysetMember): boolean => equalBytes(a.signingKey, b.signingKey)

/** The versions under which something may have been written that readers still open. */
function neededVersions({ versions }: KeysetEntry): KeyVersionEntry[] {
  return [...versions.values()].filter(
    ({ activatedBy, end = keyEnds.decryptOnly, version }) =>
      activatedBy !== undefined && end === keyEnds.decryptOnly && version.trustees === undefined,
  )
}

/** Whether a reader got the secret of a version when it was made, or when the reader joined it or a later one. */
function wasGiven({ suite, versions }: KeysetEntry, held: KeyVersionEntry, reader: KeysetMember): boolean {
  const isAmong = ({ members }: KeyVersionEntry, indexes: readonly number[] = []) =>
    indexes.some((index) => isSame(members[index]!, reader))
  if (isAmong(held, readersOf(suite, held.version))) return true
  return [...versions.values()].some(
    (later) => later.keyEpoch >= held.keyEpoch && isAmong(later, later.joined?.members),
  )
}

/** The needed versions that a kit does not open, according to the log. */
export function uncoveredVersions(keyset: KeysetEntry, kit: KitEntry): KeyVersionEntry[] {
  const last = lastEpochInKit(kit, keyset.id)
  return neededVersions(keyset).filter((held) => held.keyEpoch > last && !wasGiven(keyset, held, kit.reader))
}

/** The versions among `versions` whose secret a keyring can get neither from its entries nor from a share. */
export async function unopenedVersions(
  keyring: Keyring,
  cluster: Uint8Array,
  keyset: KeysetEntry,
  versions = neededVersions(keyset),
): Promise<number[]> {
  const keyEpochs = []
  for (const held of versions) {
    if ((await findSecret(keyring, cluster, keyset, held)) === undefined) keyEpochs.push(held.keyEpoch)
  }
  return keyEpochs
}

/** The needed versions that were given to a reader of this keyring, and that the keyring lacks. It is then an old copy. */
export async function lostVersions(
  keyring: Keyring,
  registry: Registry,
): Promise<{ readonly keyset: Uint8Array; readonly keyEpochs: readonly number[] }[]> {
  const lost = []
  for (const keyset of registry.keysets()) {
    const members = [...keyset.versions.values()].flatMap((held) => held.members)
    const own = localReaders([keyring], registry.cluster, members).map(({ member }) => members[member]!)
    const given = neededVersions(keyset).filter((held) => own.some((reader) => wasGiven(keyset, held, reader)))
    const keyEpochs = await unopenedVersions(keyring, registry.cluster, keyset, given)
    if (keyEpochs.length > 0) lost.push({ keyset: keyset.id, keyEpochs })
  }
  return lost
}

/** The keys that these kits together do not bring back, according to the log. */
export function gapsOfKits(registry: Registry, kits: readonly KitEntry[]): KitGap[] {
  const gaps = registry.keysets().flatMap((keyset) => {
    const uncovered = kits.map((kit) => uncoveredVersions(keyset, kit))
    const missing = neededVersions(keyset).filter((held) => uncovered.every((versions) => versions.includes(held)))
    return gapOfKeyset(
      registry,
      keyset,
      missing.map(({ keyEpoch }) => keyEpoch),
    )
  })
  const held = new Set(kits.flatMap(operatorKeysInKit))
  const { keys, threshold } = registry.operators
  const count = keys.filter((key) => held.has(toHex(key))).length
  if (count >= threshold) return gaps
  const message = `a restore needs the keys of ${threshold} of the current operators, and the recovery kits hold ${count}`
  return [{ kind: 'operators', isOutOfDate: true, message }, ...gaps]
}

/** @param keyEpochs - the versions that cannot be opened. */
export function gapOfKeyset(registry: Registry, entry: KeysetEntry, keyEpochs: readonly number[]): KitGap[] {
  const { id: keyset, suite, current, readers } = entry
  const name = describeKeyset(registry, keyset)
  if (current.version.trustees !== undefined) {
    const message = `no kit holds the trustees' shares of ${name}, so each trustee needs a backup of their own keyring`
    return [{ kind: 'trustees', isOutOfDate: false, keyset, message }]
  }
  if (keyEpochs.length === 0) return []
  if (readers.size >= readersMax[suite]) {
    const message = `${name} (${suiteNames[suite]}) has no room for a kit among its readers, so a reader needs a backup of their keyring`
    return [{ kind: 'too-large', isOutOfDate: false, keyset, keyEpochs, message }]
  }
  const message = `the kit cannot open ${describeVersions(registry, { keyset, keyEpochs })}`
  return [{ kind: 'keyset', isOutOfDate: true, keyset, keyEpochs, message }]
}

/** Names of the namespaces that are sealed for a keyset. */
export function namespacesOf(registry: Registry, keyset: Uint8Array): string[] {
  return registry.namespaces().flatMap((each) => (equalBytes(each.keyset, keyset) ? [each.name] : []))
}

/** A keyset for people: by its namespaces, or else by its label or id. */
export function describeKeyset(registry: Registry, keyset: Uint8Array): string {
  const names = namespacesOf(registry, keyset)
  return `the key of ${names.length > 0 ? shownNames(names, registry) : (registry.keyset(keyset)?.label ?? toHex(keyset))}`
}

export function describeVersions(
  registry: Registry,
  { keyset, keyEpochs }: { readonly keyset: Uint8Array; readonly keyEpochs: readonly number[] },
): string {
  return `version${keyEpochs.length === 1 ? '' : 's'} ${keyEpochs.join(', ')} of ${describeKeyset(registry, keyset)}`
}

/** The public keys of a keyring's operator keys, in hex. */
export const operatorKeysOf = (keyring: Keyring, cluster: Uint8Array): string[] =>
  keyring.operators(cluster).map(({ secretKey }) => toHex(publicKeyOf(secretKey)))

/**
 * Destroyable keysets, whose secrets exist in one keyring only, because no share on the log repeats them.
 *
 * The newest version with a sole reader records that setting: a share for that reader, or an empty list of shares. A reader signs it,
 * and every copy of the keyring finds it. Releases up to 0.6.0 left the list out, which records no choice.
 */
import type { Keyring } from '@cipherlog/client'
import { equalBytes, RefusedError, toHex, type Warning } from '@cipherlog/core'
import { suites, type KeysetMember, type KeyVersion, type Suite } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { readersOf, shownNames, type KeysetEntry, type KeyVersionEntry, type Registry } from '@cipherlog/registry'
import { nameOfClient } from '@cipherlog/registry/access'
import { isAmong, type LocalReader } from '../reader-keys.ts'
import { describeKeyset, describeVersions, namespacesOf } from './coverage.ts'

export interface OnlyCopy {
  readonly keyring: Keyring
  readonly keyset: Uint8Array
  readonly keyEpoch: number
}

export const isOnLog = ({ shares = [] }: KeyVersion): boolean => shares.length > 0

function recordedChoice({ versions }: KeysetEntry): KeyVersion | undefined {
  return [...versions.values()].findLast(
    ({ activatedBy, version: { shares } }) => activatedBy !== undefined && shares !== undefined && shares.length <= 1,
  )?.version
}

export const isDestroyable = (keyset: KeysetEntry): boolean => recordedChoice(keyset)?.shares?.length === 0

/** Whether the owner has destroyed a version, and has not said whether later ones must allow that too. */
export function needsChoice(keyset: KeysetEntry, readers: readonly KeysetMember[]): boolean {
  const hasDestroyed = [...keyset.versions.values()].some(({ end }) => end === keyEnds.destroyed)
  const couldDestroy = readers.length === 1 || keyset.current.version.memberKeys !== undefined
  return hasDestroyed && couldDestroy && recordedChoice(keyset) === undefined
}

export function unchosen(registry: Registry, { id }: KeysetEntry): RefusedError {
  return new RefusedError(
    'ERR_REGISTRY_KEY_STATE',
    `A version of ${describeKeyset(registry, id)} was destroyed, so the key was not rotated until you choose once. With \`cipherlog keys rotate --destroyable\` (\`recoverable: false\`), new versions can be destroyed too, and the keyring needs a backup after each rotation. With --recoverable (\`recoverable: true\`), the log holds them, sealed to their reader.`,
  )
}

/** @throws RefusedError `ERR_REGISTRY_KEY_STATE` if one of the members can get the secret only as a share on the log. */
export function requireDestroyable(suite: Suite, members: readonly KeysetMember[], here: readonly LocalReader[]): void {
  if (members.length === 1 || (suite === suites.hpkeXwing && here.length === members.length)) return
  throw new RefusedError(
    'ERR_REGISTRY_KEY_STATE',
    'This key has other readers or a recovery kit, which get its secret from the log, so it cannot be destroyable. Nothing was changed. Leave out --destroyable (`recoverable: false`), or remove those readers first.',
  )
}

/** No version of a permanent log can be destroyed, so a secret that is off the log would only be easier to lose. */
export function onlyCopyInPermanentLog(namespace: string, remedy: string): RefusedError {
  return new RefusedError(
    'ERR_REGISTRY_KEY_STATE',
    `The keys of the permanent log ${namespace} can never be destroyed, so none of them may exist only in keyrings. Nothing was changed. ${remedy}`,
  )
}

const onlyCopy = (message: string): Warning => ({ code: 'only-copy', severity: 'warning', message })

/** Warns of the secrets that a call has made, and of a keyring that is nearly full. */
export function onlyCopyWarnings(
  registry: Registry,
  made: readonly OnlyCopy[],
  keyringName = 'The keyring',
): Warning[] {
  const names = made.map(({ keyset, keyEpoch }) => describeVersions(registry, { keyset, keyEpochs: [keyEpoch] }))
  const warning = onlyCopy(
    `${keyringName} holds the only copy of ${[...new Set(names)].join('; ')}. Back up the keyring now.`,
  )
  const percent = Math.floor(100 * Math.max(...made.map(({ keyring }) => keyring.fullness)))
  if (percent < 80) return [warning]
  const message = `The keyring is ${percent}% full. Make room with \`cipherlog keys destroy\`, or run \`cipherlog keys rotate --recoverable\`, after which new versions need no room.`
  return [warning, { code: 'keyring-nearly-full', severity: 'warning', message }]
}

/** The readers whose keyrings, including old copies, open the versions that follow a revoked one. */
export function nextOpeners(registry: Registry, keyset: KeysetEntry): string[] {
  if (keyset.readers.size === 1 && isDestroyable(keyset) && !isOnLog(keyset.current.version)) return []
  return [...keyset.readers.values()].map((member) => {
    const client = registry.clients().findLast(({ reader }) => reader !== undefined && isAmong([reader], member))
    return client === undefined ? `the reader ${toHex(member.signingKey).slice(0, 8)}` : nameOfClient(client)
  })
}

/** Warns if each later version of a keyset will exist in one keyring only. */
export function scheduleWarnings(registry: Registry, keyset: Uint8Array): Warning[] {
  const entry = registry.keyset(keyset)!
  if (entry.readers.size !== 1 || !isDestroyable(entry)) return []
  return [
    onlyCopy(
      'This keyset is destroyable, so each rotation will put the only copy of its secret into the keyring that runs it. Never rotate with a temporary copy of the keyring, and back it up after each rotation.',
    ),
  ]
}

/** A call that was killed after it had taken a key from this reader has not asked for a backup of the new one. */
export function earlierRotationWarnings(registry: Registry, keyring: Keyring, reader: KeysetMember): Warning[] {
  return registry.keysets().flatMap(({ id, suite, current, versions }) => {
    const has = (held: KeyVersionEntry | undefined) =>
      held !== undefined &&
      [...readersOf(suite, held.version), ...(held.joined?.members ?? [])].some((index) =>
        equalBytes(held.members[index]!.signingKey, reader.signingKey),
      )
    const isOnlyCopy =
      !isOnLog(current.version) && keyring.keyVersion(registry.cluster, id, current.keyEpoch) !== undefined
    // An interrupted rotation may have left a pending version between the two.
    const previous = [...versions.values()].findLast((held) => held !== current && held.activatedBy !== undefined)
    if (!isOnlyCopy || has(current) || !has(previous)) return []
    const names = shownNames(namespacesOf(registry, id), registry) || toHex(id)
    return onlyCopy(
      `This keyring holds the only copy of the newest key of ${names}. Back it up, unless you have done so.`,
    )
  })
}

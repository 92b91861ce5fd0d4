/** Warns of the secrets that exist in one keyring only, because no share on the log repeats them. */
import { equalBytes, toHex, type Warning } from '@cipherlog/core'
import type { KeysetMember } from '@cipherlog/format'
import { readersOf, shownNames, type KeyVersionEntry, type Registry } from '@cipherlog/registry'
import type { Keyring } from '../../keys/keyring.ts'
import { describeVersions, kitsBeside, kitsOf, namespacesOf } from './coverage.ts'

export interface OnlyCopy {
  readonly keyring: Keyring
  readonly keyset: Uint8Array
  readonly keyEpoch: number
}

const createKit = '`cipherlog kit create FILE`'
const onlyCopy = (message: string): Warning => ({ code: 'only-copy', severity: 'warning', message })

/** Warns of the secrets that a call has made, and of a keyring that is nearly full. */
export function onlyCopyWarnings(
  registry: Registry,
  made: readonly OnlyCopy[],
  keyringName = 'The keyring',
): Warning[] {
  const names = made.map(({ keyset, keyEpoch }) => describeVersions(registry, { keyset, keyEpochs: [keyEpoch] }))
  const advice = kitsOf(registry).length > 0 ? '' : `, or run ${createKit}, which covers later versions too`
  const warning = onlyCopy(
    `${keyringName} holds the only copy of ${[...new Set(names)].join('; ')}. Back up the keyring now${advice}.`,
  )
  const percent = Math.floor(100 * Math.max(...made.map(({ keyring }) => keyring.fullness)))
  if (percent < 80) return [warning]
  const message = `The keyring is ${percent}% full. Make room with \`cipherlog keys destroy\`, or run ${createKit}, after which new versions need no room.`
  return [warning, { code: 'keyring-nearly-full', severity: 'warning', message }]
}

/** Warns if each later version of a keyset will exist in one keyring only. */
export function scheduleWarnings(registry: Registry, keyset: Uint8Array): Warning[] {
  const { suite, readers } = registry.keyset(keyset)!
  if (readers.size !== 1 || kitsBeside(registry, suite, [...readers.values()]).length > 0) return []
  const advice = kitsOf(registry).length > 0 ? '' : `, or run ${createKit} once`
  return [
    onlyCopy(
      `Each rotation will put the only copy of its secret into the keyring that runs it. Never rotate with a temporary copy of the keyring. Back up the keyring after each rotation${advice}.`,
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
      current.version.shares === undefined && keyring.keyVersion(registry.cluster, id, current.keyEpoch) !== undefined
    // An interrupted rotation may have left a pending version between the two.
    const previous = [...versions.values()].findLast((held) => held !== current && held.activatedBy !== undefined)
    if (!isOnlyCopy || has(current) || !has(previous)) return []
    const names = shownNames(namespacesOf(registry, id), registry) || toHex(id)
    return onlyCopy(
      `This keyring holds the only copy of the newest key of ${names}. Back it up, unless you have done so.`,
    )
  })
}

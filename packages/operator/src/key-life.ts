/**
 * The life cycle of key versions: rotates those that are due, and retires and destroys old ones (docs/reference/protocol.md "Key
 * versions").
 */
import type { Cipherlog, KeyAge, Keyring } from '@cipherlog/client'
import {
  envelopesNeeding,
  isSecretOf,
  isWorn,
  keyAges,
  rotationWithheld,
  summedUnder,
  type EventSender,
} from '@cipherlog/client/internal'
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import {
  checkMayDestroy,
  decodeKeyEvent,
  expiredReaders,
  isRotationWithheld,
  readersOf,
  shownName,
  type ClientEntry,
  type KeysetEntry,
  type Registry,
} from '@cipherlog/registry'
import { isMarkedAsKit, nameOfClient } from '@cipherlog/registry/access'
import { isInEffect, submitOnce } from './final-events.ts'
import { describeKeyset, namespacesOf } from './kit/coverage.ts'
import { needsChoice, unchosen } from './kit/only-copies.ts'
import type { AppliedEvent, Operator, SubmitOptions } from './operator.ts'
import { isAmong, localReaders } from './reader-keys.ts'

/** A version that was replaced because it was due. */
export interface ReplacedKey {
  readonly keyset: Uint8Array
  /** The new version. */
  readonly keyEpoch: number
  readonly event: AppliedEvent
}

/** {@link Operator.rotateDueKeys} describes it. */
export async function rotateDueKeys(
  operator: Operator,
  events: EventSender,
  { readers, graceMs }: Parameters<Operator['rotateDueKeys']>[0],
): Promise<{ readonly rotated: ReplacedKey[]; readonly left: KeyAge[] }> {
  const { log } = events
  const due = (await keyAges(log)).filter(({ isDue }) => isDue)
  const rotated: ReplacedKey[] = []
  const left: KeyAge[] = []
  for (const age of due) {
    const { keyset } = age
    if (isRotationWithheld(age)) events.warn(rotationWithheld(log.view, keyset, age.slicesLeft!))
    const { registry } = log.view.current
    const entry = registry.keyset(keyset)!
    const isUnchosen = needsChoice(entry, [...entry.readers.values()])
    if (isUnchosen)
      events.warn({ code: 'rotation-withheld', severity: 'warning', message: unchosen(registry, entry).message })
    // A reader who rotates stays a reader, so it cannot end its own expired grant.
    const isFutile =
      !isWorn(entry, age, log.clock.now()) &&
      expiredReaders(registry, entry, log.clock.now()).every(
        (reader) => localReaders(readers, log.cluster, [reader]).length > 0,
      )
    if (isUnchosen || isFutile || isRotationWithheld(age) || !canReplace(entry, readers, log.cluster)) left.push(age)
    else rotated.push({ keyset, ...(await operator.rotateKey({ keyset, readers, graceMs })) })
  }
  return { rotated, left }
}

/** {@link Operator.retireKeyVersion} describes it. */
export async function retireKeyVersion(
  events: EventSender,
  keyset: Uint8Array,
  keyEpoch: number,
  to: 'retired' | 'decryptOnly',
  { force = false, ...options }: SubmitOptions & { readonly force?: boolean | undefined },
): Promise<AppliedEvent> {
  const { log } = events
  if (to === 'retired' && !force) {
    await log.view.refresh()
    const held = events.registry.keyset(keyset)?.versions.get(keyEpoch)
    // The log refuses every other version, and says why.
    const isRetirable =
      (held?.replacedBy ?? held?.compromised) !== undefined &&
      (held!.end ?? keyEnds.decryptOnly) === keyEnds.decryptOnly
    if (isRetirable) await checkNotNeeded(log, keyset, keyEpoch, [], 'retired')
  }
  const event = await events.submit({ type: 'endKeyVersion', keyset, keyEpoch, to: keyEnds[to] }, options)
  const { registry } = events
  const lacking = to === 'decryptOnly' && !events.isDraft ? invitedWhileRetired(registry, keyset, keyEpoch) : []
  if (lacking.length === 0) return event
  const [name = toHex(keyset)] = namespacesOf(registry, keyset)
  const move = registry.keyset(keyset)!.suite === suites.hpkeXwing ? 'rewrap' : 'rekey'
  throw new CipherlogError(
    'ERR_KEYS_NOT_GIVEN',
    `Version ${keyEpoch} of ${describeKeyset(registry, keyset)} is no longer retired, but these readers were invited without it: ${lacking.map(nameOfClient).join(', ')}. Run \`cipherlog keys ${move} ${shownName(name, registry)}\`, or pass a new request of each one's \`cipherlog join\` to \`cipherlog clients add --read\`.`,
    { details: { ...event, lacking: lacking.map(({ id }) => id) } },
  )
}

/** The present readers that joined a keyset during the last retirement of a version. Only a kit gets retired versions. */
function invitedWhileRetired(registry: Registry, keyset: Uint8Array, keyEpoch: number): ClientEntry[] {
  const { suite, versions, readers } = registry.keyset(keyset)!
  const joined = []
  for (let number = registry.head.number; number > 0; number--) {
    const { operation } = decodeKeyEvent(registry.signedEvent(number)).event
    if (!('keyset' in operation) || !equalBytes(operation.keyset, keyset)) continue
    if (operation.type === 'addReader') joined.push(operation.reader)
    if (operation.type === 'endKeyVersion' && operation.keyEpoch === keyEpoch && operation.to === keyEnds.retired) break
  }
  const { version, members } = versions.get(keyEpoch)!
  const holders = readersOf(suite, version).map((index) => members[index]!)
  const lacking = joined.filter((reader) => isAmong([...readers.values()], reader) && !isAmong(holders, reader))
  return registry
    .clients()
    .filter(
      (client) =>
        client.reader !== undefined &&
        isAmong(lacking, client.reader) &&
        client.revoked === undefined &&
        !isMarkedAsKit(client),
    )
}

/** {@link Operator.destroyKeyVersion} describes it. */
export async function destroyKeyVersion(
  events: EventSender,
  { keyset, keyEpoch, readers }: Parameters<Operator['destroyKeyVersion']>[0],
): Promise<AppliedEvent | undefined> {
  const { log } = events
  const operation = { type: 'endKeyVersion', keyset, keyEpoch, to: keyEnds.destroyed } as const
  const wasDestroyed = isInEffect(operation, (await log.view.refresh()).registry)
  if (!wasDestroyed) {
    checkMayDestroy(events.registry.namespaces(), keyset)
    await checkNotNeeded(log, keyset, keyEpoch, readers, 'destroyed')
  }
  const event = await submitOnce(events, operation)
  const { registry } = log.view.current
  const counters = registry.keyset(keyset)!.suite === suites.elgamalBjj ? summedUnder(registry, keyset) : []
  if (counters.length > 0 && !wasDestroyed) {
    const message = `The sums of ${counters.join(', ')} stay readable. Single amounts that were added under version ${keyEpoch} do not, nor do earlier sums that need them.`
    events.warn({ code: 'amounts-unreadable', severity: 'warning', message })
  }
  // The request of a draft may never be sent, so the secret stays until the call is repeated.
  if (events.isDraft && !wasDestroyed) {
    const message =
      'The secret stays in this keyring. Destroy the version again, without a request, once this one is submitted.'
    events.warn({ code: 'secret-not-destroyed', severity: 'warning', message })
    return event
  }
  const { suite, versions } = log.view.current.registry.keyset(keyset)!
  for (const keyring of readers) {
    await keyring.reload()
    // Another secret with this number may open a backup from before a restore.
    for (const { secret } of keyring.keyVersions(log.cluster, keyset, keyEpoch)) {
      const isOfVersion = await isSecretOf(suite, versions.get(keyEpoch)!.version, secret)
      if (isOfVersion) keyring.removeKeyVersion(log.cluster, keyset, keyEpoch, secret)
    }
    await keyring.save()
  }
  return event
}

/** @throws CipherlogError `ERR_KEY_NEEDED` if something can only be opened with this version. */
async function checkNotNeeded(
  log: Cipherlog,
  keyset: Uint8Array,
  keyEpoch: number,
  readers: readonly Keyring[],
  end: 'retired' | 'destroyed',
): Promise<void> {
  const needed = (why: string, command: string): CipherlogError => {
    const advice =
      end === 'retired'
        ? `run \`cipherlog keys ${command}\` first. To close that data on purpose, pass --yes or \`force\``
        : `restore it with \`cipherlog keys retire --undo\`, and run \`cipherlog keys ${command}\``
    const message = `Version ${keyEpoch} of keyset ${toHex(keyset)} was not ${end}: ${why}; ${advice}.`
    return new CipherlogError('ERR_KEY_NEEDED', message, { details: { keyset, keyEpoch } })
  }
  const entry = log.view.current.registry.keyset(keyset)
  if (entry?.suite === suites.hpkeXwing) {
    const count = await envelopesNeeding(log, keyset, keyEpoch, [log.keyring, ...readers])
    if (count === 0) return
    throw needed(`${count} keys of values are encrypted for it`, 'rewrap')
  }
  const [first, ...others] = await log.sumsUnder(keyset, keyEpoch)
  if (first === undefined) return
  const sums = `the sum ${first.cell} in ${shownName(first.namespace)}${others.length === 0 ? '' : ` and ${others.length} more`}`
  throw needed(`${sums} can be read with it alone`, 'rekey')
}

/** Whether one of these keyrings is a reader of the current version, and so can endorse the next one. */
export function canReplace(entry: KeysetEntry, readers: readonly Keyring[], cluster: Uint8Array): boolean {
  return localReaders(readers, cluster, entry.members).some(({ member }) => entry.readers.has(member))
}

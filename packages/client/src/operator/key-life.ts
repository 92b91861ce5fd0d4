/**
 * The life cycle of key versions: rotates those that are due, and destroys old ones (docs/reference/protocol.md "Key
 * versions").
 */
import { CipherlogError, toHex } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { isRotationWithheld, shownName, type KeysetEntry } from '@cipherlog/registry'
import type { Cipherlog } from '../cipherlog.ts'
import { keyAges, type KeyAge } from '../verify/key-ages.ts'
import type { Keyring } from '../keys/keyring.ts'
import { isSecretOf } from '../keys/version-secret.ts'
import { rotationWithheld, summedUnder } from '../sums/slice-warnings.ts'
import { envelopesNeeding } from '../values/rewrap.ts'
import type { EventSender } from './event-sender.ts'
import { isInEffect, submitOnce } from './final-events.ts'
import { needsChoice, unchosen } from './kit/only-copies.ts'
import type { AppliedEvent, Operator } from './operator.ts'
import { localReaders } from './reader-keys.ts'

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
  { readers, graceMs }: { readonly readers: readonly Keyring[]; readonly graceMs: number },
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
    if (isUnchosen || isRotationWithheld(age) || !canReplace(entry, readers, log.cluster)) left.push(age)
    else rotated.push({ keyset, ...(await operator.rotateKey({ keyset, readers, graceMs })) })
  }
  return { rotated, left }
}

/** {@link Operator.destroyKeyVersion} describes it. */
export async function destroyKeyVersion(
  events: EventSender,
  { keyset, keyEpoch, readers }: Parameters<Operator['destroyKeyVersion']>[0],
): Promise<AppliedEvent | undefined> {
  const { log } = events
  const operation = { type: 'endKeyVersion', keyset, keyEpoch, to: keyEnds.destroyed } as const
  const wasDestroyed = isInEffect(operation, (await log.view.refresh()).registry)
  if (!wasDestroyed) await checkNotNeeded(log, keyset, keyEpoch, readers)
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
): Promise<void> {
  const entry = log.view.current.registry.keyset(keyset)
  if (entry?.suite === suites.hpkeXwing) {
    const count = await envelopesNeeding(log, keyset, keyEpoch, [log.keyring, ...readers])
    if (count === 0) return
    throw keyNeeded(keyset, keyEpoch, `${count} keys of values are encrypted for it; ${movedBy('rewrap')}`)
  }
  const [first, ...others] = await log.sumsUnder(keyset, keyEpoch)
  if (first === undefined) return
  const sums = `the sum ${first.cell} in ${shownName(first.namespace)}${others.length === 0 ? '' : ` and ${others.length} more`}`
  throw keyNeeded(keyset, keyEpoch, `${sums} can be read with it alone; ${movedBy('rekey')}`)
}

const movedBy = (command: string): string =>
  `restore it with \`cipherlog keys retire --undo\`, and run \`cipherlog keys ${command}\``

function keyNeeded(keyset: Uint8Array, keyEpoch: number, why: string): CipherlogError {
  const message = `Version ${keyEpoch} of keyset ${toHex(keyset)} was not destroyed: ${why}.`
  return new CipherlogError('ERR_KEY_NEEDED', message, { details: { keyset, keyEpoch } })
}

/** Whether one of these keyrings is a reader of the current version, and so can endorse the next one. */
export function canReplace(entry: KeysetEntry, readers: readonly Keyring[], cluster: Uint8Array): boolean {
  return localReaders(readers, cluster, entry.members).some(({ member }) => entry.readers.has(member))
}

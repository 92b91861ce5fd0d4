/**
 * Creates keysets, and adds and activates their key versions (docs/reference/protocol.md "Keysets").
 *
 * Invariant: no version is activated for a client that was revoked before the activation. A removal rotates only the active ones.
 */
import type { Keyring } from '@cipherlog/client'
import {
  findSecret,
  keyMissing,
  logTimeOf,
  openShare,
  requireRulesForWrites,
  warningOfRotation,
  type EventSender,
} from '@cipherlog/client/internal'
import { CipherlogError, equalBytes, errorCode, RefusedError, toHex } from '@cipherlog/core'
import { suites, type KeyOperation, type KeysetMember, type KeyVersion } from '@cipherlog/format'
import {
  cellNamesSince,
  checkNotOfTrustees,
  decodeKeyEvent,
  endorseSignature,
  expiredReaders,
  readersOf,
  readySignature,
  type KeysetEntry,
  type KeyVersionEntry,
  permanentLogOf,
  type Registry,
  writesSince,
} from '@cipherlog/registry'
import { Report } from './access/report.ts'
import { kitsBeside } from './kit/coverage.ts'
import {
  isDestroyable,
  isOnLog,
  needsChoice,
  onlyCopyInPermanentLog,
  requireDestroyable,
  unchosen,
} from './kit/only-copies.ts'
import type { AppliedEvent, Operator } from './operator.ts'
import {
  asOnlyRotation,
  isAmong,
  localReaders,
  makeKeyVersion,
  memberOf,
  signingKeyOf,
  type LocalReader,
} from './reader-keys.ts'

/** Each takes a decryption, so one rotation looks for no more. */
const evictedMax = 64

/** If rotations overlap, one of them succeeds in each round. */
const rotationAttemptsMax = 10

/** Long enough for every running writer to learn of the new version. */
const usualGraceMs = 60_000

/** Grants that have expired by `logTime` count for nothing. */
type Rotation = Parameters<Operator['rotateKey']>[0] & { readonly logTime: number }

/** As {@link Operator.createKeyset}. */
export async function createKeyset(
  operator: Operator,
  events: EventSender,
  options: Parameters<Operator['createKeyset']>[0],
): Promise<{ readonly keyset: Uint8Array; readonly event: AppliedEvent }> {
  const { suite, readers: keyrings, members: others = [], readyMin = 1, label, recoverable = true } = options
  const { log } = events
  const { random, cluster } = log
  await log.view.refresh()
  await requireRulesForWrites(log.view, 'new keysets')
  const keyset = random.bytes(16)
  const members = await Promise.all(keyrings.map((keyring) => memberOf(keyring, cluster, random)))
  members.push(...withoutRemoved(events.registry, keyrings, others))
  members.push(...kitsBeside(events.registry, suite, members))
  const readers = keyrings.map((keyring, member) => ({ keyring, member }))
  if (!recoverable) requireDestroyable(suite, members, readers)
  const shared = recoverable || members.length === 1
  const parts = { keyset, keyEpoch: 1, suite, members, readers, shared, recoverable }
  const version = await savedVersion(events, keyrings, parts)
  const creation = { type: 'createKeyset', keyset, suite, members, readyMin, version } as const
  await operator.submit({ ...creation, ...(label === undefined ? {} : { label }) }, { inGroups: false })
  const first = { keyset, readers: keyrings, graceMs: 0 }
  try {
    return { keyset, event: await operator.activateKeyVersion({ ...first, keyEpoch: 1 }) }
  } catch (error) {
    const hasLostMember = withoutRemoved(events.registry, keyrings, members).length < members.length
    if (errorCode(error) !== 'ERR_REGISTRY_KEY_STATE' || !hasLostMember) throw error
    return { keyset, event: (await operator.rotateKey(first)).event }
  }
}

/** As {@link Operator.rotateKey}. */
export async function rotateKey(
  operator: Operator,
  events: EventSender,
  given: Parameters<Operator['rotateKey']>[0],
): Promise<{ readonly keyEpoch: number; readonly graceMs: number; readonly event: AppliedEvent }> {
  const options = { ...given, logTime: logTimeOf(events.log) }
  const { keyset, readers } = options
  let { graceMs = usualGraceMs } = options
  const { view } = events.log
  if (
    view.current.registry.rulesVersion < writesSince &&
    graceMs > 0 &&
    isRoutine((await view.refresh()).registry, options)
  )
    await requireRulesForWrites(view, 'routine rotations')
  let [keyEpoch, follows] = [0, 0]
  // Called again if another operator was faster, because that operator may have added a reader.
  const addNext = async () => {
    follows = (await events.keyset(keyset)).current.keyEpoch
    const operation = await nextVersion(events, options)
    ;({ keyEpoch } = operation)
    return operation
  }
  // The readers of the new version are those of the one that it follows. After another rotation, they would undo its changes.
  const activate = async () => {
    const operation = await activation(events, { keyset, keyEpoch, readers, graceMs })
    const entry = await events.keyset(keyset)
    // During a grace period, running writers would still seal for a reader that the new version leaves out.
    const holders = holdersOf(entry, keyEpoch)
    graceMs =
      options.graceMs ?? ([...entry.readers.values()].every((each) => isAmong(holders, each)) ? usualGraceMs : 0)
    if (entry.current.activatedBy !== undefined && entry.current.keyEpoch !== follows) throw overtaken
    if (hasUnwantedReader(events.registry, entry, keyEpoch, options)) throw overtaken
    return { ...operation, graceMs }
  }
  const overtaken = new CipherlogError('ERR_BUSY', 'Other operators keep changing this key or its readers; try again.')
  return asOnlyRotation(events.log, readers, async () => {
    events.warn(...(await warningOfRotation(events.log, keyset)))
    for (let attempt = 1; ; attempt++) {
      await operator.submit(addNext, { inGroups: false })
      try {
        const event = await operator.submit(activate)
        return { keyEpoch, graceMs, event }
      } catch (error) {
        if (error !== overtaken || attempt === rotationAttemptsMax) throw error
      }
    }
  })
}

/** False for a rotation that must never be refused: one that chooses its readers, and one after a revocation or the expiry of a grant. */
function isRoutine(registry: Registry, { keyset, members, logTime }: Rotation): boolean {
  const active = registry.keyset(keyset)?.versions.get(registry.activeEpoch(keyset) ?? 0)
  if (members !== undefined || active === undefined) return false
  if (expiredReaders(registry, registry.keyset(keyset)!, logTime).length > 0) return false
  return !registry.clients().some(({ revoked }) => revoked !== undefined && revoked.number > active.addedBy)
}

/** The readers of a keyset's next version. */
function nextMembers(
  registry: Registry,
  entry: KeysetEntry,
  { readers: keyrings, members: chosen, logTime }: Rotation,
): readonly KeysetMember[] {
  const readers = [...entry.readers.values()]
  const here = localReaders(keyrings, registry.cluster, entry.members).map(({ member }) => entry.members[member]!)
  const staying = withoutRemoved(registry, keyrings, readers)
  const usual = hasOnlyNamedReaders(registry, entry) ? here : staying
  const expired = expiredReaders(registry, entry, logTime).filter((reader) => !isAmong(here, reader))
  const wanted = withoutRemoved(
    registry,
    keyrings,
    typeof chosen === 'function' ? chosen(staying) : (chosen ?? usual),
  ).filter((reader) => !isAmong(expired, reader))
  // Any operator can list a kit, so a rotation never adds one that no reader has admitted.
  return [...wanted, ...kitsBeside(registry, entry.suite, wanted, readers)]
}

/** Whether each version of an hpke-xwing keyset was made with the keyrings of all its readers, so that `readers` chooses them. */
function hasOnlyNamedReaders(registry: Registry, { suite, versions, current }: KeysetEntry): boolean {
  const wereAllReady = ({ version, activatedBy }: KeyVersionEntry): boolean => {
    if (activatedBy === undefined) return false
    const { operation } = decodeKeyEvent(registry.signedEvent(activatedBy)).event
    return 'ready' in operation && operation.ready.length === readersOf(suite, version).length
  }
  const used = [...versions.values()].filter((held) => held === current || held.activatedBy !== undefined)
  return (
    suite === suites.hpkeXwing &&
    used.every((held) => held.joined === undefined && (held.version.memberKeys !== undefined || wereAllReady(held)))
  )
}

/** Whether an event has come after a pending version, and the rotation would now leave out one of its readers. */
function hasUnwantedReader(registry: Registry, entry: KeysetEntry, keyEpoch: number, rotation: Rotation): boolean {
  if (entry.versions.get(keyEpoch)!.addedBy === registry.head.number) return false
  const wanted = nextMembers(registry, entry, rotation)
  return holdersOf(entry, keyEpoch).some((holder) => !isAmong(wanted, holder))
}

/** The members who get the secret of a version. */
function holdersOf({ suite, versions }: KeysetEntry, keyEpoch: number): KeysetMember[] {
  const { version, members } = versions.get(keyEpoch)!
  return readersOf(suite, version).map((index) => members[index]!)
}

/** Leaves out the readers whose clients are all revoked. A reader who makes the change stays. */
function withoutRemoved(
  registry: Registry,
  keyrings: readonly Keyring[],
  members: readonly KeysetMember[],
): KeysetMember[] {
  const here = new Set(localReaders(keyrings, registry.cluster, members).map(({ member }) => member))
  const all = registry.clients()
  return members.filter((member, index) => {
    const clients = all.filter(({ reader }) => reader !== undefined && equalBytes(reader.signingKey, member.signingKey))
    return here.has(index) || clients.length === 0 || clients.some(({ revoked }) => revoked === undefined)
  })
}

async function nextVersion(
  events: EventSender,
  rotation: Rotation,
): Promise<Extract<KeyOperation, { type: 'addKeyVersion' }>> {
  const { keyset, readers: keyrings } = rotation
  const { cluster } = events.log
  const entry = await events.keyset(keyset)
  checkNotOfTrustees(entry)
  const keyEpoch = entry.versions.size + 1
  const endorser = endorserOf(entry, localReaders(keyrings, cluster, entry.members))
  const version = await savedVersion(events, keyrings, {
    keyset,
    keyEpoch,
    suite: entry.suite,
    ...holdingOf(events.registry, entry, rotation),
  })
  const signingKey = signingKeyOf(endorser, cluster, entry.members)
  const endorsement: [number, Uint8Array] = [
    endorser.member,
    endorseSignature(signingKey, { cluster, keyset, keyEpoch, version }),
  ]
  return { type: 'addKeyVersion', keyset, keyEpoch, version, endorsement }
}

/** Who gets the secret of the next version, and how. */
function holdingOf(registry: Registry, entry: KeysetEntry, rotation: Rotation) {
  const { suite } = entry
  const wanted = nextMembers(registry, entry, rotation)
  const here = localReaders(rotation.readers, registry.cluster, wanted)
  const permanent = permanentLogOf(registry.namespaces(), entry.id)
  if (permanent !== undefined && rotation.recoverable === false)
    throw onlyCopyInPermanentLog(permanent.name, 'Leave out --destroyable (`recoverable: false`).')
  if (rotation.recoverable === undefined && needsChoice(entry, wanted) && isRoutine(registry, rotation))
    throw unchosen(registry, entry)
  if (rotation.recoverable === false && rotation.members === undefined) requireDestroyable(suite, wanted, here)
  const { recoverable = permanent !== undefined || !isDestroyable(entry) } = rotation
  // Rules 1 and 2 allow no list in a version. Several readers keep their secrets off the log only with a key for each.
  const hasOwnKeys =
    suite === suites.hpkeXwing &&
    here.length === wanted.length &&
    wanted.every((member) => isAmong(entry.members, member)) &&
    (!registry.readersChange || (rotation.recoverable === false && wanted.length > 1))
  const isListed = ({ signingKey, kemKey }: KeysetMember) =>
    entry.members.some((each) => equalBytes(each.signingKey, signingKey) && equalBytes(each.kemKey, kemKey))
  const isSameList = wanted.length === entry.members.length && wanted.every(isListed)
  const shared = suite === suites.hpkeXwing ? !hasOwnKeys : !isSameList
  const members = shared ? wanted : entry.members
  return {
    members,
    readers: localReaders(rotation.readers, registry.cluster, members).filter(({ member }) =>
      isAmong(wanted, members[member]!),
    ),
    shared,
    recoverable,
  }
}

/** Makes a key version, and saves its secrets in the keyrings before anything is sent. */
async function savedVersion(
  events: EventSender,
  keyrings: readonly Keyring[],
  parts: Omit<Parameters<typeof makeKeyVersion>[0], 'cluster' | 'cellNames' | 'random'>,
): Promise<KeyVersion> {
  const { cluster, random, view } = events.log
  const cellNames = view.current.registry.rulesVersion >= cellNamesSince
  for (const keyring of keyrings) await makeRoom(keyring, view.current.registry)
  const version = await makeKeyVersion({ ...parts, cluster, cellNames, random })
  for (const keyring of keyrings) await keyring.save()
  const { keyset, keyEpoch, readers } = parts
  const holders = [...new Set(readers.map(({ keyring }) => keyring))]
  if (!isOnLog(version) && holders.length === 1)
    Report.of(events)?.onlyCopies.push({ keyring: holders[0]!, keyset, keyEpoch })
  return version
}

/** Lets a keyring that is nearly full leave out of its file the secrets that it can open from shares on the log. */
async function makeRoom(keyring: Keyring, registry: Registry): Promise<void> {
  await keyring.reload()
  if (keyring.fullness < 0.9) return
  let found = 0
  for (const { keyset, keyEpoch } of keyring.of('keyVersion', registry.cluster)) {
    const entry = registry.keyset(keyset)
    const held = entry?.versions.get(keyEpoch)
    if (held === undefined || (await openShare(keyring, registry.cluster, entry!, held)) === undefined) continue
    if (++found === evictedMax) return
  }
}

/** As {@link Operator.activateKeyVersion}. */
export async function activateKeyVersion(
  operator: Operator,
  events: EventSender,
  options: Parameters<Operator['activateKeyVersion']>[0],
): Promise<AppliedEvent> {
  const { keyset, keyEpoch, readers } = options
  return operator.submit(async () => {
    const operation = await activation(events, options)
    const holders = holdersOf(await events.keyset(keyset), keyEpoch)
    if (withoutRemoved(events.registry, readers, holders).length === holders.length) return operation
    throw new RefusedError(
      'ERR_REGISTRY_KEY_STATE',
      `A revoked client can open version ${keyEpoch}, so it was not activated; rotate the key instead.`,
    )
  })
}

/** Ends with the view that the event will follow, so that the caller can check it against that registry. */
async function activation(
  events: EventSender,
  options: Parameters<Operator['activateKeyVersion']>[0],
): Promise<Extract<KeyOperation, { type: 'activateKeyVersion' }>> {
  const { cluster } = events.log
  const { keyset, keyEpoch, graceMs } = options
  const entry = await events.keyset(keyset)
  const held = entry.versions.get(keyEpoch)
  if (held === undefined) {
    throw new CipherlogError('ERR_REGISTRY_UNKNOWN', `The keyset has no version ${keyEpoch}; add it first.`)
  }
  const { version, members } = held
  const holders = readersOf(entry.suite, version)
  const ready: [number, Uint8Array][] = []
  for (const { keyring, member } of localReaders(options.readers, cluster, members)) {
    if (!holders.includes(member) || (await findSecret(keyring, cluster, entry, held)) === undefined) continue
    const signingKey = signingKeyOf({ keyring, member }, cluster, members)
    ready.push([member, readySignature(signingKey, { cluster, keyset, keyEpoch, version })])
  }
  if (ready.length === 0) throw keyMissing(`version ${keyEpoch} of keyset ${toHex(keyset)}, of any reader`)
  await events.log.view.fresh()
  return { type: 'activateKeyVersion', keyset, keyEpoch, ready, graceMs }
}

/** A reader of the keyset's current version. */
function endorserOf(entry: KeysetEntry, readers: readonly LocalReader[]): LocalReader {
  const present = entry.readers
  const endorser = readers.find(({ member }) => present.has(member))
  if (endorser === undefined) throw keyMissing('the signing key of a reader of the current version')
  return endorser
}

/**
 * Creates keysets, and adds and activates their key versions (docs/reference/protocol.md "Keysets").
 *
 * Invariant: no version is activated for a client that was revoked before the activation. A removal rotates only the active ones.
 */
import { CipherlogError, equalBytes, errorCode, RefusedError, toHex } from '@cipherlog/core'
import { suites, type KeyOperation, type KeysetMember, type KeyVersion } from '@cipherlog/format'
import {
  cellNamesSince,
  checkNotOfTrustees,
  endorseSignature,
  readersOf,
  readySignature,
  type KeysetEntry,
  type Registry,
  writesSince,
} from '@cipherlog/registry'
import type { Keyring } from '../keys/keyring.ts'
import { findSecret, openShare } from '../keys/key-shares.ts'
import { keyMissing } from '../model/errors.ts'
import { warningOfRotation } from '../sums/slice-warnings.ts'
import type { EventSender } from './event-sender.ts'
import { kitsBeside } from './kit/coverage.ts'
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
import { requireRulesForWrites } from '../verify/namespaces.ts'

/** Each takes a decryption, so one rotation looks for no more. */
const evictedMax = 64

/** If rotations overlap, one of them succeeds in each round. */
const rotationAttemptsMax = 10

type Rotation = Parameters<Operator['rotateKey']>[0]

/** As {@link Operator.createKeyset}. */
export async function createKeyset(
  operator: Operator,
  events: EventSender,
  options: Parameters<Operator['createKeyset']>[0],
): Promise<{ readonly keyset: Uint8Array; readonly event: AppliedEvent }> {
  const { suite, readers: keyrings, members: others = [], readyMin = 1, label } = options
  const { log } = events
  const { random, cluster } = log
  await log.view.refresh()
  await requireRulesForWrites(log.view, 'new keysets')
  const keyset = random.bytes(16)
  const members = await Promise.all(keyrings.map((keyring) => memberOf(keyring, cluster, random)))
  members.push(...withoutRemoved(events.registry, keyrings, others))
  members.push(...kitsBeside(events.registry, suite, members))
  const readers = keyrings.map((keyring, member) => ({ keyring, member }))
  const shared = members.length > keyrings.length
  const version = await savedVersion(events, keyrings, { keyset, keyEpoch: 1, suite, members, readers, shared })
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
  options: Rotation,
): Promise<{ readonly keyEpoch: number; readonly event: AppliedEvent }> {
  const { keyset, readers, graceMs } = options
  const { view } = events.log
  if (view.current.registry.rulesVersion < writesSince && isRoutine((await view.refresh()).registry, options))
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
    if (entry.current.activatedBy !== undefined && entry.current.keyEpoch !== follows) throw overtaken
    if (hasUnwantedReader(events.registry, entry, keyEpoch, options)) throw overtaken
    return operation
  }
  const overtaken = new CipherlogError('ERR_BUSY', 'Other operators keep changing this key or its readers; try again.')
  return asOnlyRotation(events.log, readers, async () => {
    events.warn(...(await warningOfRotation(events.log, keyset)))
    for (let attempt = 1; ; attempt++) {
      await operator.submit(addNext, { inGroups: false })
      try {
        return { keyEpoch, event: await operator.submit(activate) }
      } catch (error) {
        if (error !== overtaken || attempt === rotationAttemptsMax) throw error
      }
    }
  })
}

/**
 * False for a rotation that may shut somebody out, which works under all rules: one without grace, one that chooses its readers,
 * and one after the revocation of a client or of the key.
 */
function isRoutine(registry: Registry, { keyset, graceMs, members }: Rotation): boolean {
  const active = registry.keyset(keyset)?.versions.get(registry.activeEpoch(keyset) ?? 0)
  if (graceMs === 0 || members !== undefined || active === undefined) return false
  return !registry.clients().some(({ revoked }) => revoked !== undefined && revoked.number > active.addedBy)
}

/** The list of members of a keyset's next version. Undefined if the version keeps the previous list. */
function nextMembers(
  registry: Registry,
  entry: KeysetEntry,
  { readers: keyrings, members: chosen, recoverable = false }: Rotation,
): readonly KeysetMember[] | undefined {
  const present = localReaders(keyrings, registry.cluster, entry.members)
  const staying = stayingMembers(entry, registry, present)
  const wanted = typeof chosen === 'function' ? chosen(staying ?? [...entry.readers.values()]) : chosen
  const unchanged = recoverable ? [...entry.readers.values()] : undefined
  const allowed = wanted && withoutRemoved(registry, keyrings, wanted)
  return withKits(entry, registry, present, allowed ?? staying ?? unchanged)
}

/** Whether an event has come after a pending version, and the rotation would now leave out one of its readers. */
function hasUnwantedReader(registry: Registry, entry: KeysetEntry, keyEpoch: number, rotation: Rotation): boolean {
  if (entry.versions.get(keyEpoch)!.addedBy === registry.head.number) return false
  const wanted = nextMembers(registry, entry, rotation) ?? entry.members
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
  const { keyset, readers: keyrings, recoverable = false } = rotation
  const { cluster } = events.log
  const entry = await events.keyset(keyset)
  checkNotOfTrustees(entry)
  const keyEpoch = entry.versions.size + 1
  const endorser = endorserOf(entry, localReaders(keyrings, cluster, entry.members))
  const named = nextMembers(events.registry, entry, rotation)
  const members = named ?? entry.members
  const readers = localReaders(keyrings, cluster, members)
  const { suite } = entry
  const shared = named !== undefined
  const version = await savedVersion(events, keyrings, {
    keyset,
    keyEpoch,
    suite,
    members,
    readers,
    shared,
    recoverable,
  })
  const signingKey = signingKeyOf(endorser, cluster, entry.members)
  const endorsement: [number, Uint8Array] = [
    endorser.member,
    endorseSignature(signingKey, { cluster, keyset, keyEpoch, version }),
  ]
  return { type: 'addKeyVersion', keyset, keyEpoch, version, endorsement }
}

/** Makes a key version, and saves its secrets in the keyrings before anything is sent. */
async function savedVersion(
  { log: { cluster, random, view }, report }: EventSender,
  keyrings: readonly Keyring[],
  parts: Omit<Parameters<typeof makeKeyVersion>[0], 'cluster' | 'cellNames' | 'random'>,
): Promise<KeyVersion> {
  const cellNames = view.current.registry.rulesVersion >= cellNamesSince
  for (const keyring of keyrings) await makeRoom(keyring, view.current.registry)
  const version = await makeKeyVersion({ ...parts, cluster, cellNames, random })
  for (const keyring of keyrings) await keyring.save()
  const { keyset, keyEpoch, readers } = parts
  const holders = [...new Set(readers.map(({ keyring }) => keyring))]
  if (version.shares === undefined && holders.length === 1)
    report?.onlyCopies.push({ keyring: holders[0]!, keyset, keyEpoch })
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
): Promise<KeyOperation> {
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

/**
 * The list of a new version, with the recovery kits that read the keyset. Any operator can list a kit, so a rotation never
 * adds one that no reader has admitted.
 * @param named - undefined if the version would keep the previous list.
 */
function withKits(
  entry: KeysetEntry,
  registry: Registry,
  here: readonly LocalReader[],
  named: readonly KeysetMember[] | undefined,
): readonly KeysetMember[] | undefined {
  // Without a list, a version of suite 1 would reach only the readers who make it.
  const unnamed = entry.suite === suites.hpkeXwing ? here.map(({ member }) => entry.members[member]!) : entry.members
  const readers = [...entry.readers.values()]
  const kits = kitsBeside(registry, entry.suite, named ?? unnamed, readers)
  return kits.length === 0 ? named : [...(named ?? unnamed), ...kits]
}

/** A reader of the keyset's current version. */
function endorserOf(entry: KeysetEntry, readers: readonly LocalReader[]): LocalReader {
  const present = entry.readers
  const endorser = readers.find(({ member }) => present.has(member))
  if (endorser === undefined) throw keyMissing('the signing key of a reader of the current version')
  return endorser
}

/**
 * The readers that a new version must list because the previous list is out of date: a reader has joined or was
 * revoked. A reader who performs the rotation always stays. Undefined if the previous list still holds.
 */
function stayingMembers(
  entry: KeysetEntry,
  registry: Registry,
  here: readonly LocalReader[],
): readonly KeysetMember[] | undefined {
  const { version, joined } = entry.current
  const isShared = entry.suite === suites.hpkeXwing && version.publicKey !== undefined
  const revoked = new Set(
    registry
      .clients()
      .flatMap((client) =>
        client.revoked === undefined || client.reader === undefined ? [] : [toHex(client.reader.signingKey)],
      ),
  )
  const present = [...entry.readers]
  const staying = present.filter(
    ([index, { signingKey }]) => here.some(({ member }) => member === index) || !revoked.has(toHex(signingKey)),
  )
  const changed = joined !== undefined || isShared || staying.length < present.length
  return changed ? staying.map(([, member]) => member) : undefined
}

/**
 * Answers the theft of the keyring that runs the call (docs/operating/disasters.md "Your own keyring is stolen").
 *
 * The keyring has been renewed already: it has a new client and a new first reader, beside the stolen readers and operator keys. Those
 * still endorse the versions that shut them out, so the revocation need not wait for anything but the new operator key.
 */
import type { Cipherlog } from '@cipherlog/client'
import { logTimeOf } from '@cipherlog/client/internal'
import { CipherlogError, equalBytes, fromHex, toHex } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { roles, type KeyOperation, type KeysetMember } from '@cipherlog/format'
import { possessionOf, type ClientEntry, type Registry, type SigningRole } from '@cipherlog/registry'
import { isMarkedAsKit, kitGrant } from '@cipherlog/registry/access'
import { openRequest, requestToJoin } from '../invitation.ts'
import { canReplace } from '../key-life.ts'
import { describeKeyset, operatorKeysOf } from '../kit/coverage.ts'
import { requestToOperate } from '../operators.ts'
import { isAmong, localReaders, memberOf } from '../reader-keys.ts'
import {
  additionsSince,
  describeAddition,
  firstEventSince,
  genuineReaders,
  operationAt,
  stateBefore,
  type Addition,
} from './additions.ts'
import { predecessor, type Renewed, type Replacement } from './replacement.ts'

/** What the thief has. Ids and public keys are in hex. */
export interface Theft {
  readonly client: string
  /** The clients whose keyrings lay beside the stolen one, and the kit from which this keyring was recovered. */
  readonly otherClients: readonly string[]
  /** They include keys of the recovery set. */
  readonly operatorKeys: readonly string[]
}

export interface OwnReplacementOptions {
  readonly reason?: string | undefined
  /** A time before the theft, in milliseconds since 1970. Without it the call ends with an error, after all other steps. */
  readonly since?: number | undefined
  /** The ids or labels of the additions since then that are your own. */
  readonly keep?: readonly string[] | undefined
  readonly onEvents?: ((events: readonly (readonly [number: number, operation: KeyOperation])[]) => void) | undefined
  /** Whether to remove these. If not, the call ends with an error. */
  readonly removes: (additions: readonly Addition[]) => Promise<boolean>
}

export interface ReplacedKeyring extends Renewed {
  /** The id of the new client, 16 bytes. */
  readonly successor: Uint8Array
  readonly removed: readonly Addition[]
  /** The keysets of the thief that this keyring cannot rotate. Their versions are revoked, so nobody writes under them. */
  readonly closed: readonly Uint8Array[]
}

/** @throws CipherlogError `ERR_KEY_MISSING` unless the keyring has the key of a present operator. */
export function requireOperator({ keyring, cluster, view }: Cipherlog): void {
  const held = operatorKeysOf(keyring, cluster)
  if (view.current.registry.operators.keys.some((key) => held.includes(toHex(key)))) return
  const message =
    'This keyring has no key of a present operator, so have an operator run this command for your client. If the thief has replaced the operators, only a recovery set or a new cluster helps: see docs/operating/disasters.md.'
  throw new CipherlogError('ERR_KEY_MISSING', message)
}

/** Whether a client began as a recovery kit. Its operator keys are then copies from the keyring of another client. */
export function isFromKit(registry: Registry, id: Uint8Array): boolean {
  const client = registry.client(id)
  const added = client && operationAt(registry, client.eventNumber)
  return added?.type === 'addClient' && (isMarkedAsKit(client!) || isMarkedAsKit({ ...client!, grants: added.grants }))
}

export async function replaceOwnKeyring(
  job: Replacement,
  theft: Theft,
  options: OwnReplacementOptions,
): Promise<ReplacedKeyring> {
  const { operator, events } = job
  const { log } = events
  const { reason = 'stolen' } = options
  await log.view.refresh()
  requireOperator(log)
  // All events of a request are signed by the present operators, so there their replacement comes last.
  if (!events.isDraft) await replaceSigners(job, theft, [])
  for (const client of [theft.client, ...theft.otherClients])
    await operator.removeClient(fromHex(client), reason, { takeKeys: false })
  const stolen = events.registry.client(fromHex(theft.client))!
  await addOwnClient(job, stolen)
  const first = options.since === undefined ? Infinity : await firstEventSince(log, options.since)
  if (first === Infinity) job.left.push('Give --since with a time before the theft, to find what the thief has added.')
  const removed = first === Infinity ? [] : await removeAdditions(job, theft, first, options)
  const closed = await rotateAll(job, removed, first, reason)
  if (events.isDraft) await replaceSigners(job, theft, removed, first)
  await job.renewNameKey()
  await job.rebuildIndexes()
  return { successor: log.identity!.client, removed, closed, ...job.finish(stolen) }
}

/**
 * Replaces the stolen operator and recovery keys, and removes the added ones. A recovery set cannot be removed, so each of its keys
 * that goes becomes a new one of this keyring.
 * @param first - the first event that may be the thief's, who could have shortened the delay of a recovery.
 */
async function replaceSigners(
  { events }: Replacement,
  { operatorKeys: stolen }: Theft,
  removed: readonly Addition[],
  first = Infinity,
): Promise<void> {
  const { keyring, cluster, random } = events.log
  const goes = (key: Uint8Array) => stolen.includes(toHex(key)) || removed.some(({ id }) => id === toHex(key))
  const keysOf = ({ operatorSet }: Registry) => [...operatorSet.quorum.keys, ...(operatorSet.recovery?.keys.keys ?? [])]
  if (!keysOf(events.registry).some(goes)) return
  const operation = async (): Promise<KeyOperation> => {
    const { registry } = events
    const taken = new Set([...stolen, ...keysOf(registry).map(toHex)])
    const possessions: [role: SigningRole, index: number, proof: Uint8Array][] = []
    const renewed = (role: SigningRole) => (key: Uint8Array, index: number) => {
      if (!goes(key)) return key
      // An interrupted call, or a request that was never sent, has left unused keys.
      const unused = () => keyring.operators(cluster).find(({ secretKey }) => !taken.has(toHex(publicKeyOf(secretKey))))
      if (unused() === undefined) requestToOperate(keyring, cluster, random)
      const { secretKey } = unused()!
      taken.add(toHex(publicKeyOf(secretKey)))
      possessions.push([role, index, possessionOf(secretKey, role, cluster)])
      return publicKeyOf(secretKey)
    }
    const { quorum, recovery } = registry.operatorSet
    const keys = quorum.keys.filter((key) => !goes(key) || stolen.includes(toHex(key))).map(renewed(roles.operator))
    const operators = { threshold: Math.min(quorum.threshold, keys.length), keys }
    const earlier = first === Infinity ? undefined : stateBefore(registry, first).recovery
    const set = recovery?.keys.keys.some(goes) === true && {
      keys: { ...recovery.keys, keys: recovery.keys.keys.map(renewed(roles.recovery)) },
      delayMs: Math.max(recovery.delayMs, earlier?.delayMs ?? 0),
    }
    await keyring.save()
    return { type: 'setOperators', operators, possessions, ...(set && { recovery: set }) }
  }
  await events.submit(operation, { inGroups: false })
}

async function addOwnClient({ events }: Replacement, { id, grants, label }: ClientEntry): Promise<void> {
  const { keyring, cluster, random, identity } = events.log
  if (events.registry.client(identity!.client) !== undefined) return
  const { client, publicKey, possession, reader } = openRequest(await requestToJoin(keyring, cluster, random))
  // The keyring may have been recovered from a kit, but the new keys are in none.
  const rights = grants.filter(({ operations }) => !operations.includes(kitGrant().operations[0]!))
  const same = { ...(label === undefined ? {} : { label }), ...predecessor(events.registry, id) }
  await events.submit({ type: 'addClient', client, publicKey, possession, grants: rights, reader, ...same }, {})
}

/** A thief who has added an operator key can add more until that key is gone, so this repeats until nothing is new. */
async function removeAdditions(
  job: Replacement,
  theft: Theft,
  first: number,
  { keep = [], onEvents, removes, reason = 'stolen' }: OwnReplacementOptions,
): Promise<Addition[]> {
  const { operator, events } = job
  const { keyring, cluster, identity, view } = events.log
  const removed: Addition[] = []
  for (let shown = first; ;) {
    const { registry } = await view.refresh()
    const numbers = Array.from({ length: registry.head.number + 1 - shown }, (_, i) => shown + i)
    const own = [toHex(identity!.client), ...operatorKeysOf(keyring, cluster), ...removed.map(({ id }) => id)]
    const all = additionsSince(events.registry, first).filter(({ id }) => !own.includes(id))
    // A thief can revoke a client, and add another with its label.
    const isReused = (word: string) => registry.clients().filter(({ label }) => label === word).length > 1
    const isNamed = (word: string, { id, name }: Addition) => word === id || (word === name && !isReused(word))
    const others = all.filter((each) => !keep.some((word) => isNamed(word, each)))
    if (shown === first || others.length > 0)
      onEvents?.(numbers.map((number) => [number, operationAt(registry, number)]))
    shown += numbers.length
    // A thief can choose any label, and a slip must not cost a client that was meant to stay.
    const unclear = keep.filter((word) => all.filter((each) => isNamed(word, each)).length !== 1)
    if (unclear.length === 0 && others.length === 0) return removed
    if (unclear.length > 0 || !(await removes(others))) {
      const list = (unclear.length > 0 ? all : others).map(describeAddition).join(', ') || 'nothing'
      const slip = unclear.length > 0 ? `--keep ${unclear.join(', ')} does not name exactly one addition. ` : ''
      job.left.push(
        `${slip}The thief may have added ${list}. Name each of your own with --keep ID, and add --yes to remove the others.`,
      )
      return removed
    }
    removed.push(...others)
    if (!events.isDraft) await replaceSigners(job, theft, removed, first)
    for (const { id } of others.filter(({ kind }) => kind === 'client' || kind === 'recovery kit'))
      await operator.removeClient(fromHex(id), reason, { takeKeys: false })
  }
}

/**
 * Rotates each key that a stolen, revoked, removed or forged reader has, or whose secret the thief may have made.
 * @returns the keysets that it has closed instead.
 */
async function rotateAll(
  job: Replacement,
  removed: readonly Addition[],
  first: number,
  reason: string,
): Promise<Uint8Array[]> {
  const { operator, events } = job
  const { keyring, cluster, random } = events.log
  const own = await memberOf(keyring, cluster, random)
  const isStolen = (reader: KeysetMember) =>
    !isAmong([own], reader) && localReaders([keyring], cluster, [reader]).length > 0
  const revoked = events.registry.clients().flatMap(({ reader, revoked: end }) => (end && reader ? [reader] : []))
  const goes = (reader: KeysetMember) =>
    isStolen(reader) || isAmong(revoked, reader) || removed.some(({ id }) => id === toHex(reader.signingKey))
  const genuine = genuineReaders(events.registry)
  const isForged = (reader: KeysetMember) => !equalBytes(reader.kemKey, genuine(reader).kemKey)
  const members = (staying: readonly KeysetMember[]) => [
    own,
    ...staying.filter((reader) => !goes(reader) && !isAmong([own], reader)).map(genuine),
  ]
  const closed: Uint8Array[] = []
  for (const entry of events.registry.keysets()) {
    const { id: keyset, current, readers, versions } = entry
    const isSuspect = current.addedBy >= first && current.addedBy < events.registry.operatorSet.version
    const hasThief = [...readers.values()].some((reader) => goes(reader) || isForged(reader))
    if (current.version.trustees !== undefined || (!isSuspect && !hasThief)) continue
    if (canReplace(entry, [keyring], cluster)) {
      await job.attempt(async () => {
        const { keyEpoch } = await operator.rotateKey({ keyset, readers: [keyring], members, graceMs: 0 })
        job.rotated.push({ keyset, keyEpoch })
      })
      continue
    }
    const open = [...versions.values()].filter(
      (held) =>
        held.activatedBy !== undefined &&
        (held.compromised ?? held.end) === undefined &&
        (held === current || events.registry.graceUntilMax(entry, held) > logTimeOf(events.log)),
    )
    if (open.length === 0) continue
    // The readers that the thief has chosen for a new keyset may never rotate it.
    if (hasThief && versions.get(1)!.addedBy >= first) {
      for (const { keyEpoch } of open) await operator.compromiseKeyVersion(keyset, keyEpoch, reason)
      closed.push(keyset)
    } else {
      job.left.push(
        `The thief may know ${describeKeyset(events.registry, keyset)}, and only one of its readers can rotate it. If there is none that you trust, stop its writes with \`cipherlog keys revoke ${toHex(keyset)} ${open.at(-1)!.keyEpoch} --reason stolen\`.`,
      )
    }
  }
  return closed
}

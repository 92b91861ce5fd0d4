/**
 * Replaces a client's secret, as a routine (docs/coding/production.md "5. Replace a secret") or after a theft
 * (docs/operating/disasters.md "A secret or a keyring is stolen").
 *
 * Invariants: after a theft the revocation is the first event, and no later failure keeps another key from being replaced. A routine
 * replacement never revokes the last client that works. The registry alone says what is left to do, so a repeated call finishes the job.
 */
import type { CallOptions, Keyring } from '@cipherlog/client'
import { logTimeOf, requireRules, type EventSender } from '@cipherlog/client/internal'
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import { successorsSince, type ClientEntry, type KeysetEntry, type Registry } from '@cipherlog/registry'
import { isMarkedAsKit, nameOfClient, operatorKeysInKit } from '@cipherlog/registry/access'
import { findClient, heldKeyset, withheldEpochs } from '../access/held-keys.ts'
import { KeyChange } from '../access/key-change.ts'
import type { IndexWorkOptions } from '../indexes.ts'
import { acceptInvitation, requestToJoin } from '../invitation.ts'
import type { Operator } from '../operator.ts'
import { invite, joinGrants, mayStillRead } from '../readers.ts'
import { predecessor, Replacement, type Renewed } from './replacement.ts'

export interface ReplaceClientOptions extends CallOptions, IndexWorkOptions {
  /** Somebody else has the client's keys, so it is removed at once. */
  readonly stolen?: boolean | undefined
  /** Ends a routine replacement: removes every client of the line but the newest. Name any of them. */
  readonly finish?: boolean | undefined
  /** Of the revocation; public and permanent. Default: `stolen`, or `replaced`. */
  readonly reason?: string | undefined
  /**
   * An empty keyring, which becomes a client with the same label, grants and keys. It is saved before that event is sent, so pass
   * it again if you repeat the call. Without it, the client gets no successor.
   */
  readonly successor?: Keyring | undefined
  /** Is called as soon as the successor can work. The indexes, which may take long, are rebuilt afterwards. */
  readonly onSuccessor?: (() => Promise<void>) | undefined
}

/** The result of {@link Operator.replaceClient}. */
export interface ReplacedClient extends Renewed {
  /** The id of the new client, 16 bytes. */
  readonly successor: Uint8Array | undefined
}

/** As {@link Operator.replaceClient}. */
export async function replaceClient(
  operator: Operator,
  events: EventSender,
  client: Uint8Array,
  options: ReplaceClientOptions,
): Promise<ReplacedClient> {
  const { stolen = false, finish = false, successor, onSuccessor, reason, onProgress } = options
  const job = new Replacement(operator, events, { onProgress })
  if (finish && (stolen || (successor ?? onSuccessor) !== undefined))
    throw new TypeError('the option finish of replaceClient() goes with neither stolen nor successor')
  if (!stolen && !finish && (successor === undefined || reason !== undefined))
    throw new TypeError(
      'replaceClient() needs stolen, finish, or a successor; the last revokes nothing, so it takes no reason',
    )
  refuseOwn(events, client)
  if (stolen) return answerTheft(job, client, options)
  await requireRules(events.log.view, successorsSince, 'a replacement without an outage')
  await events.log.view.refresh()
  const entry = await findClient(events, client)
  return finish ? finishReplacement(job, entry, reason) : beginReplacement(job, entry, successor!, onSuccessor)
}

function refuseOwn({ log }: EventSender, client: Uint8Array): void {
  if (!equalBytes(client, log.identity?.client ?? new Uint8Array(0))) return
  throw new RangeError(
    'this is the client of your own keyring; run `cipherlog clients change-key`, or `cipherlog clients replace LABEL --stolen` in its folder',
  )
}

async function beginReplacement(
  job: Replacement,
  client: ClientEntry,
  keyring: Keyring,
  onSuccessor: ReplaceClientOptions['onSuccessor'],
): Promise<ReplacedClient> {
  const successor = await addSuccessor(job, client, keyring)
  if (!job.hasDrafted) {
    await onSuccessor?.()
    await warnOfClosedData(job, client, successor)
  }
  return { successor, ...job.finish(client) }
}

async function finishReplacement(job: Replacement, named: ClientEntry, reason = 'replaced'): Promise<ReplacedClient> {
  const { operator, events } = job
  const line = events.registry.lineOf(named.id)
  const successor = line.findLast(({ revoked }) => revoked === undefined)
  if (successor?.replaces === undefined) {
    const message = `${nameOfClient(named)} has no active successor, so nothing was revoked. Add one with \`cipherlog clients replace LABEL --out FILE\`.`
    throw new CipherlogError('ERR_USAGE', message)
  }
  const others = line.filter((each) => each !== successor)
  const held = keysetsHeld(events.registry, successor)
  for (const other of others.filter(({ revoked }) => revoked === undefined)) {
    refuseOwn(events, other.id)
    const hasKeys = keysetsHeld(events.registry, other).every(
      (each) => held.includes(each) || !mayRead(job, other, each.id),
    )
    if (hasKeys && joinGrants(successor.grants, other.grants).length === successor.grants.length) continue
    const message = `The successor ${toHex(successor.id)} lacks a grant or a key of ${toHex(other.id)}, so nothing was revoked. Give both the same rights with \`cipherlog apply\` or \`cipherlog clients grant\`, or revoke one by its id.`
    throw new CipherlogError('ERR_REPLACEMENT_UNFINISHED', message, { details: { client: other.id, left: [message] } })
  }
  for (const { id } of others)
    await job.attempt(async () => job.rotated.push(...(await operator.removeClient(id, reason)).rotated))
  if (others.some(({ reader }) => reader !== undefined)) await job.rebuildIndexes()
  return { successor: successor.id, ...job.finish(others.at(-1)!) }
}

const mayRead = ({ events }: Replacement, { id }: ClientEntry, keyset: Uint8Array): boolean =>
  mayStillRead(events.registry, id, keyset, logTimeOf(events.log))

async function answerTheft(
  job: Replacement,
  client: Uint8Array,
  { reason = 'stolen', successor: keyring, onSuccessor }: ReplaceClientOptions,
): Promise<ReplacedClient> {
  const { operator, events } = job
  await operator.removeClient(client, reason, { takeKeys: false })
  // The caller may have revoked its predecessors just now, if it does not know which secret the thief has.
  for (const { id } of events.registry.lineOf(client).filter(({ revoked }) => revoked !== undefined))
    await job.attempt(async () => job.rotated.push(...(await operator.removeClient(id, reason)).rotated))
  const stolen = events.registry.client(client)!
  if (operatorKeysInKit(stolen).some((key) => job.operatorKeys.includes(key))) {
    job.left.push(
      'The kit holds the key of an operator, who must run `cipherlog clients replace LABEL --stolen --since TIME` for their own client.',
    )
  }
  await job.renewNameKey()
  let successor: Uint8Array | undefined
  if (keyring !== undefined && !job.hasDrafted) {
    await job.attempt(async () => {
      successor = await addSuccessor(job, stolen, keyring)
      if (!job.hasDrafted) await onSuccessor?.()
    })
  }
  await job.rebuildIndexes()
  if (successor !== undefined && !job.hasDrafted) await warnOfClosedData(job, stolen, successor)
  return { successor, ...job.finish(stolen) }
}

async function addSuccessor(job: Replacement, client: ClientEntry, keyring: Keyring): Promise<Uint8Array> {
  const { operator, events } = job
  const { cluster, random } = events.log
  const { id, label, grants, reader, revoked } = client
  if (isMarkedAsKit(client)) throw new CipherlogError('ERR_USAGE', 'Make a new kit with `cipherlog kit create FILE`.')
  if (events.registry.rulesVersion < successorsSince && grants.some(({ operations }) => operations.includes('vote'))) {
    const message = `Under rules ${events.registry.rulesVersion}, the successor of a voter would have a second ballot, so none was added. Raise the rules with \`cipherlog cluster rules ${successorsSince}\`, or add a new client once the polls have closed.`
    throw new CipherlogError('ERR_USAGE', message)
  }
  const request = await requestToJoin(keyring, cluster, random)
  const own = keyring.identity(cluster)!.client
  if (equalBytes(own, id)) throw new RangeError('the successor must be an empty keyring, and not that of the client')
  const line = events.registry.lineOf(id)
  // Before rules 8, only the label shows a successor.
  const isOther = (each: ClientEntry) =>
    line.includes(each)
      ? each.eventNumber > client.eventNumber || revoked === undefined
      : label !== undefined && each.label === label && each.eventNumber > (revoked?.number ?? Infinity)
  const active = events.registry.clients().filter((each) => each.revoked === undefined && !equalBytes(each.id, id))
  if (active.some((each) => isOther(each) && !equalBytes(each.id, own))) {
    throw new CipherlogError(
      'ERR_REGISTRY_ID_USED',
      revoked === undefined
        ? `The last replacement of ${nameOfClient(client)} is not finished, so no client was added. Run \`cipherlog clients replace ${toHex(id)} --finish\`, or revoke the successor if its secret is lost.`
        : `${nameOfClient(client)} has a successor already, so no other was added.`,
    )
  }
  await keyring.save()
  const only = keysetsHeld(events.registry, client).map((each) => ({
    keyset: each.id,
    withheld: withheldEpochs(events.registry, client, each),
  }))
  const options = {
    grants,
    reads: reader !== undefined,
    force: true,
    only,
    ...predecessor(events.registry, id),
    ...(label === undefined ? {} : { label }),
  }
  const { invitation, lacking } = await invite(operator, events, request, options)
  if (job.hasDrafted) return own
  await acceptInvitation(keyring, invitation)
  await keyring.save()
  if (lacking.length > 0)
    job.left.push('The successor lacks a key that this keyring cannot give. Repeat this with the keyring of a reader.')
  return own
}

/** The keysets that a client has, or had at its revocation. A grant to read may have come without the key, on purpose. */
const keysetsHeld = (registry: Registry, client: ClientEntry): KeysetEntry[] =>
  registry.keysets().filter((keyset) => heldKeyset(keyset, client))

/** The predecessor may have had these keys from a second invitation. The search can take long, so it comes last. */
async function warnOfClosedData({ events }: Replacement, client: ClientEntry, successor: Uint8Array): Promise<void> {
  const { log, registry } = events
  const partial = keysetsHeld(registry, client).filter((each) => withheldEpochs(registry, client, each).length > 0)
  if (partial.length === 0) return
  const change = new KeyChange(log, { client: successor, named: client.grants, add: false, read: false })
  for (const { keyset, code, message } of await change.closedData())
    if (partial.some(({ id }) => equalBytes(id, keyset))) events.warn({ code, severity: 'warning', message })
}

/**
 * Answers the theft of a client's secret or keyring (docs/operating/disasters.md "A secret or a keyring is stolen").
 *
 * Invariants: the revocation is the first event, and no later failure keeps another key from being replaced. The registry alone says
 * what is left to do, so a repeated call finishes the job.
 */
import { CipherlogError, equalBytes } from '@cipherlog/core'
import { readersOf, type ClientEntry, type Registry } from '@cipherlog/registry'
import { isMarkedAsKit, nameOfClient, operatorKeysInKit } from '@cipherlog/registry/access'
import type { Keyring } from '../../keys/keyring.ts'
import type { CallOptions } from '../../model/deadline.ts'
import type { EventSender } from '../event-sender.ts'
import type { IndexWorkOptions } from '../indexes.ts'
import { acceptInvitation, requestToJoin } from '../invitation.ts'
import type { Operator } from '../operator.ts'
import { isAmong } from '../reader-keys.ts'
import { invite } from '../readers.ts'
import { Replacement, type Renewed } from './replacement.ts'

export interface ReplaceClientOptions extends CallOptions, IndexWorkOptions {
  /** Somebody else has the client's keys. There is no other kind of replacement yet. */
  readonly stolen: true
  /** Public and permanent. Default: `stolen`. */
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
  { stolen: isStolen, reason = 'stolen', successor: keyring, onSuccessor, onProgress }: ReplaceClientOptions,
): Promise<ReplacedClient> {
  const job = new Replacement(operator, events, { onProgress })
  if (isStolen !== true)
    throw new TypeError('replaceClient() answers only a theft, so it needs the option stolen: true')
  if (equalBytes(client, events.log.identity?.client ?? new Uint8Array(0))) {
    throw new RangeError(
      'this is the client of your own keyring; run `cipherlog clients replace LABEL --stolen` in its folder',
    )
  }
  await operator.removeClient(client, reason, { takeKeys: false })
  await job.attempt(async () => job.rotated.push(...(await operator.removeClient(client, reason)).rotated))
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
  return { successor, ...job.finish(stolen) }
}

async function addSuccessor(job: Replacement, stolen: ClientEntry, keyring: Keyring): Promise<Uint8Array> {
  const { operator, events } = job
  const { cluster, random } = events.log
  const { label, grants, reader, revoked } = stolen
  if (isMarkedAsKit(stolen)) throw new CipherlogError('ERR_USAGE', 'Make a new kit with `cipherlog kit create FILE`.')
  const request = await requestToJoin(keyring, cluster, random)
  const own = keyring.identity(cluster)!.client
  const isOther = (each: ClientEntry) =>
    label !== undefined && each.label === label && each.revoked === undefined && each.eventNumber > revoked!.number
  if (events.registry.clients().some((each) => isOther(each) && !equalBytes(each.id, own))) {
    throw new CipherlogError(
      'ERR_REGISTRY_ID_USED',
      `${nameOfClient(stolen)} has a successor already, so no other was added.`,
    )
  }
  await keyring.save()
  const only = keysetsAtRevocation(events.registry, stolen)
  const options = { grants, reads: reader !== undefined, force: true, only, ...(label === undefined ? {} : { label }) }
  const { invitation, lacking } = await invite(operator, events, request, options)
  if (job.hasDrafted) return own
  await acceptInvitation(keyring, invitation)
  await keyring.save()
  if (lacking.length > 0)
    job.left.push('The successor lacks a key that this keyring cannot give. Repeat this with the keyring of a reader.')
  return own
}

/** A grant to read may have come without the key, on purpose. */
function keysetsAtRevocation(registry: Registry, { reader, revoked }: ClientEntry): Uint8Array[] {
  return registry.keysets().flatMap(({ id, suite, versions }) => {
    const held = [...versions.values()].findLast(({ activatedBy = Infinity }) => activatedBy < revoked!.number)
    if (held === undefined || reader === undefined) return []
    const holders = [...readersOf(suite, held.version), ...(held.joined?.members ?? [])]
    return isAmong(
      holders.map((index) => held.members[index]!),
      reader,
    )
      ? [id]
      : []
  })
}

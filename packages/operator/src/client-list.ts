/**
 * Registers many clients, such as the voters of a poll, as chains of key events.
 *
 * Invariant: the caller brings each client's id and key, and the registry alone says what is left to do. So a call that is
 * repeated adds no client twice, and gives back no right that was taken away.
 */
import type { Cipherlog, Identity } from '@cipherlog/client'
import { inTurn, requireRulesForWrites, type EventSender } from '@cipherlog/client/internal'
import { CipherlogError, encode, equalBytes, errorCode, foldLabel, sleep, toHex, utf8 } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { grant, roles, type Grant } from '@cipherlog/format'
import type { JoinRequest } from '@cipherlog/format/invitation'
import { possessionOf, resolveGrants, type Registry } from '@cipherlog/registry'
import { checkArgument } from '@cipherlog/value/arguments'
import { grantWarnings, requireOperations, unknownNamespaces } from './access/grant-warnings.ts'
import { checkRequest } from './check-request.ts'
import { openRequest, sealInvitation } from './invitation.ts'
import { invitationContentOf } from './readers.ts'

/** A client for {@link Operator.addClients}: the line of its join request, or an id and key that the caller has stored. */
export type ListedClient = ({ readonly request: string } | Identity) & {
  /** A public label of at most 64 bytes, which no other active client has. Case, Unicode form and invisible characters do not count. */
  readonly label?: string | undefined
}

export interface AddClientsOptions {
  /** The grants of every client in the list. */
  readonly grants: readonly Grant[]
  /** Counts clients in each step: the list is checked, the events are sent, and the invitations are sealed. */
  readonly onProgress?: (progress: {
    readonly step: 'check' | 'add' | 'invite'
    readonly done: number
    readonly total: number
  }) => void
}

/** One result of {@link Operator.addClients}. */
export interface RegisteredClient {
  /** 16 bytes. */
  readonly client: Uint8Array
  /** `present`: it was registered before the call. `revoked`: it was revoked since, and stays so. */
  readonly outcome: 'added' | 'present' | 'revoked'
  /** The answer to its request, unless the client is revoked or has changed its key. */
  readonly invitation?: string
}

interface Candidate extends Pick<JoinRequest, 'client' | 'publicKey' | 'possession'> {
  readonly label: string | undefined
  readonly request?: JoinRequest
}

/** The events of a chain are published, and synced by all groups, before the next chain begins. */
const chainLengthMax = 256
const labelBytesMax = 64
/** Connections and deadlines get their turn after this many clients. */
const clientsPerTurn = 64

/** As {@link Operator.addClients}. */
export async function addClients(
  events: EventSender,
  list: readonly ListedClient[],
  { grants: named, onProgress }: AddClientsOptions,
): Promise<RegisteredClient[]> {
  checkArgument('the list of clients', list, 'Array')
  checkArgument('the option grants', named, 'Array')
  const { log } = events
  const { view, clock } = log
  const total = list.length
  const advance = async (step: 'check' | 'invite', done: number): Promise<void> => {
    onProgress?.({ step, done, total })
    if (done % clientsPerTurn === 0) await sleep(clock, 0)
  }
  const candidates: Candidate[] = []
  for (const [index, listed] of list.entries()) await advance('check', candidates.push(candidateOf(listed, index, log)))
  checkDistinct(candidates)
  await view.refresh()
  if (candidates.some(({ request }) => request !== undefined)) await requireRulesForWrites(view, 'invitations')
  requireOperations(events.registry, named)
  const grants = resolveGrants(events.registry, named)
  let missing = findMissing(events.registry, candidates, grants)
  events.warn(...grantWarnings(events.registry, grants), ...unknownNamespaces(events.registry, grants))
  const added = new Set(missing)
  const addChain = async (): Promise<void> => {
    missing = findMissing(events.registry, candidates, grants)
    const left = missing.length
    const chain = missing.slice(0, chainLengthMax).map(({ client, publicKey, possession, label }) => ({
      type: 'addClient' as const,
      client,
      publicKey,
      possession,
      grants: [...grants],
      ...(label === undefined ? {} : { label }),
    }))
    let applied = 0
    await events.submitChain(chain, () => onProgress?.({ step: 'add', done: total - left + ++applied, total }))
    missing = missing.slice(chain.length)
  }
  while (missing.length > 0) await inTurn(log, addChain)
  const entries = entriesOf(events.registry)
  const results: RegisteredClient[] = []
  for (const candidate of candidates) {
    const { client, publicKey, request } = candidate
    const entry = entries.get(toHex(client))!
    const outcome = entry.revoked !== undefined ? 'revoked' : added.has(candidate) ? 'added' : 'present'
    if (request === undefined || outcome === 'revoked' || !equalBytes(entry.publicKey, publicKey)) {
      results.push({ client, outcome })
      continue
    }
    checkRequest(events.registry, request)
    const invitation = await sealInvitation(request, invitationContentOf(log, client, []), log.random)
    await advance('invite', results.push({ client, outcome, invitation }))
  }
  return results
}

function candidateOf(listed: ListedClient, index: number, { cluster }: Cipherlog): Candidate {
  const { label } = listed
  if (label !== undefined && utf8(label).length > labelBytesMax) {
    throw refusal(index, label, `has a label of more than ${labelBytesMax} bytes; shorten it.`)
  }
  // Such a label would look like another one, and a terminal might obey it.
  if (/\p{Cc}/u.test(label ?? '')) throw refusal(index, label, 'has a control character in its label; remove it.')
  if (!('request' in listed)) {
    const { client, secretKey } = listed
    if (client.length !== 16) throw refusal(index, label, `has an id of ${client.length} bytes instead of 16.`)
    return {
      client,
      label,
      publicKey: publicKeyOf(secretKey),
      possession: possessionOf(secretKey, roles.client, cluster),
    }
  }
  let request: JoinRequest
  try {
    request = openRequest(listed.request)
  } catch (error) {
    if (errorCode(error) !== 'ERR_INVITATION') throw error
    throw refusal(index, label, `has an invalid request. ${(error as Error).message}`)
  }
  if (!equalBytes(request.cluster, cluster)) {
    throw refusal(index, label, 'has a request for another cluster; ask for a new request.')
  }
  return { client: request.client, label, publicKey: request.publicKey, possession: request.possession, request }
}

function checkDistinct(candidates: readonly Candidate[]): void {
  const first = new Map<string, number>()
  for (const [index, { client, publicKey, label }] of candidates.entries()) {
    for (const [what, value] of Object.entries({
      label: label && foldLabel(label),
      id: toHex(client),
      key: toHex(publicKey),
    })) {
      if (value === undefined) continue
      const other = first.get(`${what} ${value}`)
      if (other !== undefined) throw refusal(index, label, `has the same ${what} as client ${other + 1}; remove one.`)
      first.set(`${what} ${value}`, index)
    }
  }
}

/** The clients that the registry lacks. @throws if it has one of them in another form. */
function findMissing(registry: Registry, candidates: readonly Candidate[], grants: readonly Grant[]): Candidate[] {
  const entries = entriesOf(registry)
  const activeLabels = new Set(
    registry
      .clients()
      .flatMap(({ label, revoked }) => (revoked ? [] : (label ?? [])))
      .map(foldLabel),
  )
  const wanted = grants.map(nameOfGrant)
  return candidates.filter(({ client, label }, index) => {
    const entry = entries.get(toHex(client))
    if (entry === undefined) {
      if (label === undefined || !activeLabels.has(foldLabel(label))) return true
      throw refusal(
        index,
        label,
        'is registered with another key. Use the keys of the first run, or revoke that client.',
      )
    }
    if (foldLabel(entry.label ?? '') !== foldLabel(label ?? ''))
      throw refusal(index, label, 'is registered under another label; remove it from the list.')
    const given = entry.grants.map(nameOfGrant)
    if (entry.revoked !== undefined || wanted.every((each) => given.includes(each))) return false
    throw refusal(index, label, 'is registered with other grants. Change its grants, or remove it from the list.')
  })
}

/** A look-up by id would verify the key of each client. */
const entriesOf = (registry: Registry) => new Map(registry.clients().map((entry) => [toHex(entry.id), entry]))
const nameOfGrant = (each: Grant): string => toHex(encode(grant, each))

function refusal(index: number, label: string | undefined, problem: string): CipherlogError {
  const named = label === undefined ? '' : `, ${JSON.stringify(label.slice(0, labelBytesMax))},`
  return new CipherlogError('ERR_CLIENT_LIST', `Client ${index + 1} of the list${named} ${problem}`, {
    details: { index },
  })
}

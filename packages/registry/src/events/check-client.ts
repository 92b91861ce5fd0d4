/**
 * Rules of clients: a client is added once, with keys of its own. It gets grants, and its revocation is permanent.
 *
 * A client can replace its signing key (docs/reference/protocol.md "Keys of clients"). Its id, grants, sessions and
 * reader keys stay.
 *
 * The present key signs for the new one. Where one operator may sign key events alone, the client sends the event by
 * itself. Elsewhere operators sign it too, because each event invalidates the requests that they are signing.
 */
import { encode, toHex } from '@cipherlog/core'
import { labels, type Label } from '@cipherlog/crypto/hash'
import { signLabelled, verifyLabelled } from '@cipherlog/crypto/signature'
import { roles, type Grant, type KeysetMember } from '@cipherlog/format'
import { clientKeyClaim } from '@cipherlog/format/client-key'
import type { EventStamp } from '../model/key-versions.ts'
import { provesPossession } from '../model/claims.ts'
import { findGrant } from '../model/grants.ts'
import { problemOfKeyUses, useOfClient, useOfReader, type KeyUse } from '../model/key-uses.ts'
import { refuse } from '../model/refusal.ts'
import type { ClientEntry, RegistryState, Operation } from '../registry-state.ts'
import { clientKeysChangeSince, requireReadersChange, requireRules } from '../model/rules.ts'
import { checkGrantsKeepWritersTogether } from './check-namespace.ts'

/** @param defersKey - leaves out {@link checkPossession}, which also fails for a key that is not valid. */
export function checkAddClient(state: RegistryState, operation: Operation<'addClient'>, defersKey = false): void {
  const { client, publicKey, grants, reader, kemKey, replaces } = operation
  if (state.clients.has(toHex(client))) {
    refuse('ERR_REGISTRY_ID_USED', `The client id ${toHex(client)} is or was in use; choose a new one.`)
  }
  // The predecessor may be revoked, as after a theft, and may have other successors, whose secrets were lost.
  if (replaces !== undefined && !state.clients.has(toHex(replaces)))
    refuse('ERR_REGISTRY_UNKNOWN', `There is no client ${toHex(replaces)} to replace.`)
  if (kemKey !== undefined) requireReadersChange(state)
  if (reader === undefined) {
    if (!defersKey || state.keyUses.has(toHex(publicKey))) checkKeyUses(state, [useOfClient(client, publicKey)])
  } else {
    requireReadersChange(state)
    checkReaders(state, [reader], [useOfClient(client, publicKey)])
  }
  if (!defersKey) checkPossession(state.cluster, operation)
  checkGrantsKeepWritersTogether(state, grants)
}

export function checkPossession(cluster: Uint8Array, { publicKey, possession }: Operation<'addClient'>): void {
  if (provesPossession(publicKey, roles.client, cluster, possession)) return
  refuse('ERR_REGISTRY_POSSESSION', `The client has not proven possession of its key; have it sign for this cluster.`)
}

export function checkSetGrants(state: RegistryState, operation: Operation<'setGrants'>): void {
  const { client, grants, reader, kemKey } = operation
  const known = checkLiveClient(state, client)
  if (kemKey !== undefined) requireReadersChange(state)
  if (reader !== undefined) {
    requireReadersChange(state)
    if (known.reader !== undefined) {
      refuse(
        'ERR_REGISTRY_KEY_USED',
        `The client ${toHex(client)} already has reader keys, and they cannot be changed.`,
      )
    }
    checkReaders(state, [reader])
  }
  checkGrantsKeepWritersTogether(state, grants)
}

/** @throws {@link RefusedError} `ERR_REGISTRY_PUBLIC_KEY`, `ERR_REGISTRY_KEY_USED`. */
export function checkKeyUses(state: Pick<RegistryState, 'keyUses'>, wanted: readonly KeyUse[]): void {
  const problem = problemOfKeyUses(state.keyUses, wanted)
  if (problem === undefined) return
  refuse(problem.kind === 'used' ? 'ERR_REGISTRY_KEY_USED' : 'ERR_REGISTRY_PUBLIC_KEY', problem.message, problem.cause)
}

/** Checks that readers have keys of their own and hold their signing keys. */
export function checkReaders(
  state: Pick<RegistryState, 'keyUses' | 'cluster'>,
  members: readonly KeysetMember[],
  others: readonly KeyUse[] = [],
): void {
  checkKeyUses(state, [...others, ...members.map(({ signingKey }) => useOfReader(signingKey))])
  if (new Set(members.map(({ kemKey }) => toHex(kemKey))).size !== members.length) {
    refuse('ERR_REGISTRY_KEY_USED', 'Two members have the same X-Wing key; each member makes its own.')
  }
  for (const [index, { signingKey, possession }] of members.entries()) {
    if (!provesPossession(signingKey, roles.reader, state.cluster, possession)) {
      refuse('ERR_REGISTRY_POSSESSION', `Member ${index} has not proven possession; have it sign for this cluster.`)
    }
  }
}

/** @throws {@link RefusedError} `ERR_REGISTRY_UNKNOWN`, `ERR_REGISTRY_REVOKED`. */
export function checkLiveClient(state: RegistryState, id: Uint8Array): ClientEntry {
  const entry = state.clients.get(toHex(id))
  if (entry === undefined) refuse('ERR_REGISTRY_UNKNOWN', `There is no client ${toHex(id)}; add it first.`)
  if (entry.revoked !== undefined) {
    refuse('ERR_REGISTRY_REVOKED', `The client ${toHex(id)} is permanently revoked; add a new client.`)
  }
  return entry
}

/**
 * The least log time between two key changes that a client signs alone, in milliseconds. Each event stays on the log
 * forever, and makes an operator who signs at the same moment sign again.
 */
export const keyChangeMsMin = 3_600_000

interface ClientKeyClaim {
  readonly cluster: Uint8Array
  readonly client: Uint8Array
  /** The new one. */
  readonly publicKey: Uint8Array
}

const claimBytes = ({ cluster, client, publicKey }: ClientKeyClaim): Uint8Array =>
  encode(clientKeyClaim, [cluster, client, publicKey])

/** The signature by which the present key of a client names the next one. 64 bytes. */
export function clientKeySignature(secretKey: Uint8Array, claim: ClientKeyClaim): Uint8Array {
  return signLabelled(secretKey, labels.clientKey, claimBytes(claim))
}

export function checkChangeClientKey(state: RegistryState, operation: Operation<'changeClientKey'>): void {
  const { client, publicKey, possession, signature } = operation
  requireRules(state, clientKeysChangeSince, 'keep the first key of a client')
  const entry = checkLiveClient(state, client)
  // A key that the client had before may be stolen by now.
  checkKeyUses(state, [{ publicKey, use: `${useOfClient(client, publicKey).use} from now on` }])
  if (!provesPossession(publicKey, roles.client, state.cluster, possession)) {
    refuse(
      'ERR_REGISTRY_POSSESSION',
      'The client has not proven possession of the new key; have it sign for this cluster.',
    )
  }
  const claim = claimBytes({ cluster: state.cluster, client, publicKey })
  if (!verifyLabelled(entry.publicKey, labels.clientKey, claim, signature)) {
    refuse(
      'ERR_REGISTRY_SIGNATURES',
      'The present key of the client has not signed for the new one; sign with that one.',
    )
  }
}

/** @param logTime - undefined in a client. The replicas have checked the time for it. */
export function checkNotChangedLately({ keyChangedAt }: ClientEntry, logTime: number | undefined): void {
  if (logTime === undefined || keyChangedAt === undefined || logTime >= keyChangedAt + keyChangeMsMin) return
  refuse(
    'ERR_REGISTRY_KEY_STATE',
    `The client changed its key less than an hour ago; try again after ${new Date(keyChangedAt + keyChangeMsMin).toISOString()}, or have an operator sign.`,
  )
}

/** The client under its next key. */
export function withKey(entry: ClientEntry, publicKey: Uint8Array, { logTime }: EventStamp): ClientEntry {
  const earlierKeys = [entry.publicKey, ...(entry.earlierKeys ?? [])]
  return { ...entry, publicKey, earlierKeys, keyChangedAt: logTime }
}

/** The client with other grants. */
export function withGrants(entry: ClientEntry, grants: readonly Grant[]): ClientEntry {
  const kept = new Set(grants.map(({ namespaces, operations }) => (operations.includes('vote') ? namespaces : '')))
  const ended = entry.grants.filter(
    ({ namespaces, operations }) => operations.includes('vote') && !kept.has(namespaces),
  )
  if (ended.length === 0) return { ...entry, grants }
  return { ...entry, grants, earlierVoteGrants: [...(entry.earlierVoteGrants ?? []), ...ended] }
}

/** Whether operators have ever allowed a client to vote in a poll. */
export function wasVoter({ grants, earlierVoteGrants = [] }: ClientEntry, poll: string): boolean {
  return findGrant([...grants, ...earlierVoteGrants], poll, 'vote', 0) !== undefined
}

/** Whether a client has signed something, with its present key or one that it had before. */
export function hasSigned(
  { publicKey, earlierKeys = [] }: ClientEntry,
  label: Label,
  bytes: Uint8Array,
  signature: Uint8Array,
): boolean {
  return [publicKey, ...earlierKeys].some((key) => verifyLabelled(key, label, bytes, signature))
}

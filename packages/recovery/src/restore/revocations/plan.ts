/**
 * Plans how a restored cluster repeats the lost key events that took a right away. It tries each operation on a copy of
 * the registry, so it knows before any node runs what cannot be repeated.
 *
 * Key versions and name keys are repeated as they were. That needs no reader, makes no new secret, and every keyring that
 * worked before the restore works after it.
 *
 * Invariant: no client gets a grant that it lacks in the backup.
 */
import { encode, equalBytes, RefusedError, toHex } from '@cipherlog/core'
import { keyVersion, type KeyOperation, type KeysetMember, type KeyVersion } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { buildKeyEvent, successorsSince, readersOf, type Registry } from '@cipherlog/registry'
import { narrowedGrants } from './common-grants.ts'
import type { LostEvent } from './lost-events.ts'
import { operatorsAfter } from './lost-operators.ts'

/** A right that was taken away after the backup, or a setting that was changed. Ids are in hex. */
export interface Revocation {
  /** The type of its key event. */
  readonly kind: KeyOperation['type']
  readonly client?: string
  readonly keyset?: string
  readonly namespace?: string
  readonly message: string
}

export interface Step {
  readonly operation: KeyOperation
  /** Absent if the operation only prepares a later one. */
  readonly revocation?: Revocation | undefined
}

/** A keyset whose lost versions do not fit the backup. It needs a new version. */
export interface StaleKeyset {
  readonly keyset: Uint8Array
  /** The readers of the last lost version. */
  readonly readers: readonly KeysetMember[]
}

export interface RevocationPlan {
  readonly steps: readonly Step[]
  readonly staleKeysets: readonly StaleKeyset[]
  /** Whether a lost name key does not fit the backup. */
  readonly isNameKeyStale: boolean
  /** Comes last, because the keys that sign the restore may count for nothing afterwards. */
  readonly operators: Step | undefined
  readonly notRepeated: readonly Revocation[]
}

type Operation<T extends KeyOperation['type']> = Extract<KeyOperation, { type: T }>

export function planRevocations(backup: Registry, lost: readonly LostEvent[]): RevocationPlan {
  const draft = new Draft(backup)
  for (const { operation } of lost.filter(({ signedBy }) => signedBy === undefined)) {
    draft.giveUp(operation, `A key event ${operation.type} has no valid signatures of the operators`)
  }
  const events = lost.filter(({ signedBy }) => signedBy !== undefined)
  const staleKeysets = backup.keysets().flatMap(({ id }) => repeatVersions(draft, id, events) ?? [])
  const isNameKeyStale = !repeatNameKeys(draft, events)
  addLostReaders(draft, events)
  addLostClients(draft, events)
  repeatClientChanges(draft, events)
  repeatRetirements(draft, events)
  const refusal = events.find(({ operation }) => operation.type === 'refuseOperators')
  if (refusal !== undefined && backup.operatorSet.announced !== undefined) {
    draft.repeat(refusal.operation, 'The operators that the recovery set announced were refused')
  }
  const { steps, notRepeated } = draft
  const change = operatorsAfter(backup.operatorSet, events)
  const operators = change && draft.repeat(change.operation, change.message) ? steps.pop() : undefined
  return { steps, staleKeysets, isNameKeyStale, operators, notRepeated }
}

/** The registry of the restored cluster, with the steps so far. */
export class Draft {
  readonly registry: Registry
  readonly steps: Step[] = []
  readonly notRepeated: Revocation[] = []

  constructor(backup: Registry) {
    this.registry = backup.copy()
  }

  /** @returns why the registry refuses the operation; undefined if it is now a step. */
  attempt(operation: KeyOperation, message?: string): string | undefined {
    const seen = { treeSize: 2, rootHash: new Uint8Array(32) }
    try {
      if (operation.type === 'setGrants' && operation.grants.length > grantsMax) return 'Too many grants would remain.'
      this.registry.preview(buildKeyEvent({ after: this.registry, operation, seen, notAfter: 0 }))
    } catch (error) {
      if (error instanceof RefusedError) return error.message
      throw error
    }
    this.steps.push({ operation, revocation: message === undefined ? undefined : revocationOf(operation, message) })
    return undefined
  }

  repeat(operation: KeyOperation, message: string): boolean {
    const refusal = this.attempt(operation, message)
    if (refusal !== undefined) this.giveUp(operation, message, refusal)
    return refusal === undefined
  }

  giveUp(operation: KeyOperation, message: string, why?: string): void {
    this.notRepeated.push(withReason(revocationOf(operation, message), why))
  }
}

const grantsMax = 64

function revocationOf(operation: KeyOperation, message: string): Revocation {
  return {
    kind: operation.type,
    ...('client' in operation ? { client: toHex(operation.client) } : {}),
    ...('keyset' in operation ? { keyset: toHex(operation.keyset) } : {}),
    ...('namespace' in operation ? { namespace: operation.namespace } : {}),
    message: `${message}.`,
  }
}

export const withReason = (revocation: Revocation, why: string | undefined): Revocation =>
  why === undefined ? revocation : { ...revocation, message: `${revocation.message} ${why}` }

/** Such as `keyset 5f0c… (orders, people)`. */
export function keysetName(registry: Registry, id: Uint8Array): string {
  const names = registry.namespaces().flatMap(({ name, keyset }) => (equalBytes(keyset, id) ? [name] : []))
  return `keyset ${toHex(id)}${names.length === 0 ? '' : ` (${names.join(', ')})`}`
}

const isSameVersion = (a: KeyVersion, b: KeyVersion): boolean =>
  equalBytes(encode(keyVersion, a), encode(keyVersion, b))

/** Repeats every lost version, because the log does not say which rotation has shut out a stolen key. */
function repeatVersions(draft: Draft, id: Uint8Array, all: readonly LostEvent[]): StaleKeyset | undefined {
  const events = all.filter(({ operation }) => 'keyset' in operation && equalBytes(operation.keyset, id))
  const name = keysetName(draft.registry, id)
  let stale: StaleKeyset | undefined
  /** For each generation, the first epoch at which it has another version than the restored cluster. */
  const forks = new Map<number, number>()
  const ends = new Map<number, Operation<'endKeyVersion'>>()
  for (const { operation, generation } of events) {
    const keyset = draft.registry.keyset(id)!
    // The reader has the key whatever the restored log says, and the next version may name it or have its endorsement.
    // If the event is refused, the reader is there already, or the version that it joined is not.
    if (operation.type === 'addReader') draft.attempt(operation)
    if (!('keyEpoch' in operation)) continue
    const { keyEpoch } = operation
    const held = keyset.versions.get(keyEpoch)
    const hasForked = keyEpoch >= (forks.get(generation) ?? Infinity)
    const fork = ({ members = [...keyset.members], ...version }: KeyVersion): void => {
      if (!hasForked) forks.set(generation, keyEpoch)
      const readers = readersOf(keyset.suite, version).flatMap((index) => members[index] ?? [])
      const before = stale?.readers
      stale = { keyset: id, readers: readers.filter((reader) => before === undefined || isAmong(before, reader)) }
    }
    if (operation.type === 'addKeyVersion') {
      const fits = () =>
        held ? isSameVersion(held.version, operation.version) : draft.attempt(operation) === undefined
      if (hasForked || !fits()) fork(operation.version)
    } else if (hasForked) continue
    else if (operation.type === 'endKeyVersion') ends.set(keyEpoch, operation)
    else if (operation.type === 'compromiseKeyVersion') {
      if (held?.compromised === undefined) draft.repeat(operation, `Version ${keyEpoch} of ${name} was revoked`)
    } else if (held?.activatedBy === undefined && held?.compromised === undefined) {
      const refusal = draft.attempt(
        { ...operation, graceMs: 0 },
        `The key of ${name} was rotated to version ${keyEpoch}`,
      )
      if (refusal !== undefined) fork(held?.version ?? keyset.current.version)
    }
  }
  for (const end of ends.values()) {
    if (end.to <= (draft.registry.keyset(id)!.versions.get(end.keyEpoch)?.end ?? keyEnds.decryptOnly)) continue
    draft.giveUp(
      end,
      `Version ${end.keyEpoch} of ${name} was ${end.to === keyEnds.destroyed ? 'destroyed' : 'retired'}`,
      'Values of the backup may need it, so keyrings that have its secret can use it again.',
    )
  }
  return stale
}

export const isAmong = (members: Iterable<KeysetMember>, { signingKey }: KeysetMember): boolean =>
  [...members].some((member) => equalBytes(member.signingKey, signingKey))

/** @returns false if a lost name key does not fit. */
function repeatNameKeys(draft: Draft, events: readonly LostEvent[]): boolean {
  let fits = true
  for (const { operation } of events) {
    if (operation.type !== 'replaceNameKey') continue
    if (draft.registry.nameKeys.some(({ check }) => equalBytes(check, operation.check))) continue
    if (draft.attempt(operation, `The name key was rotated to version ${operation.version}`) !== undefined) fits = false
  }
  return fits
}

/**
 * A version may have readers whose clients the backup lacks. They come back without grants, because a reader
 * without a client could not be revoked, and would get every later version.
 */
function addLostReaders(draft: Draft, events: readonly LostEvent[]): void {
  const readers = draft.registry.keysets().flatMap((keyset) => [...keyset.readers.values()])
  for (const { operation } of events) {
    if (operation.type !== 'addClient' && operation.type !== 'setGrants') continue
    const { client, reader } = operation
    if (reader === undefined || !isAmong(readers, reader)) continue
    const known = draft.registry.client(client)
    const added = registrationOf(client, events)
    if (known === undefined && added !== undefined) {
      draft.attempt({ ...withoutRights(draft, added, events), reader })
    } else if (known !== undefined && known.reader === undefined) {
      draft.attempt({ type: 'setGrants', client, grants: [...known.grants], reader })
    }
  }
}

/**
 * A client that the backup lacks comes back without grants if its key was revoked or replaced. Otherwise its join request,
 * or a list that is imported again, would register that key anew.
 */
function addLostClients(draft: Draft, events: readonly LostEvent[]): void {
  for (const { operation } of events) {
    if (operation.type !== 'revokeClient' && operation.type !== 'changeClientKey') continue
    if (draft.registry.client(operation.client) !== undefined) continue
    const added = registrationOf(operation.client, events)
    const refusal =
      added === undefined ? 'No source has its registration.' : draft.attempt(withoutRights(draft, added, events))
    if (refusal === undefined) continue
    const message = `The key of client ${toHex(operation.client)}, which the backup lacks, was revoked or replaced`
    draft.giveUp(operation, message, `${refusal} Do not add that client again.`)
  }
}

/** A lost registration as the restored registry takes it. It replaces the nearest predecessor there, if the rules know of any. */
function withoutRights(
  { registry }: Draft,
  { replaces: named, ...added }: Operation<'addClient'>,
  events: readonly LostEvent[],
): Operation<'addClient'> {
  let replaces = registry.rulesVersion >= successorsSince ? named : undefined
  // The events of abandoned generations could form a circle.
  for (let left = events.length; replaces !== undefined && registry.client(replaces) === undefined; left--)
    replaces = left > 0 ? registrationOf(replaces, events)?.replaces : undefined
  return { ...added, grants: [], ...(replaces && { replaces }) }
}

function registrationOf(client: Uint8Array, events: readonly LostEvent[]): Operation<'addClient'> | undefined {
  const isIt = (operation: KeyOperation): operation is Operation<'addClient'> =>
    operation.type === 'addClient' && equalBytes(operation.client, client)
  return events.map(({ operation }) => operation).find(isIt)
}

function repeatClientChanges(draft: Draft, events: readonly LostEvent[]): void {
  const revocations = events.filter(({ operation }) => operation.type === 'revokeClient')
  for (const event of [...revocations, ...events]) {
    const { operation, generation } = event
    const known = 'client' in operation ? draft.registry.client(operation.client) : undefined
    if (known === undefined || known.revoked !== undefined) continue
    const name = `client ${toHex(known.id)}${known.label === undefined ? '' : ` (${known.label})`}`
    if (operation.type === 'revokeClient') draft.repeat(operation, `The ${name} was revoked`)
    if (operation.type === 'changeClientKey') {
      const isKnown = [known.publicKey, ...(known.earlierKeys ?? [])].some((key) =>
        equalBytes(key, operation.publicKey),
      )
      if (!isKnown) draft.repeat(operation, `The signing key of ${name} was replaced`)
    }
    if (operation.type !== 'setGrants') continue
    const last = events.findLast(
      (each) =>
        each.generation === generation &&
        each.operation.type === 'setGrants' &&
        equalBytes(each.operation.client, known.id),
    )
    const grants = event === last ? narrowedGrants(known.grants, operation.grants) : undefined
    if (grants !== undefined) draft.repeat({ type: 'setGrants', client: known.id, grants }, `The ${name} lost grants`)
  }
}

/** A node that the backup lists for groups stays listed, so it could join them again. */
function repeatRetirements(draft: Draft, events: readonly LostEvent[]): void {
  for (const id of events.flatMap(({ operation }) => (operation.type === 'nodes' ? (operation.retired ?? []) : []))) {
    const isListed = draft.registry.nodes().some(({ member, retired }) => !retired && equalBytes(member.peerId, id))
    if (isListed) draft.repeat({ type: 'nodes', retired: [id] }, `The node ${toHex(id)} was retired`)
  }
}

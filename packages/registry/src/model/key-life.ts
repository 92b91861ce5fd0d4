/**
 * The lifecycle of key versions (docs/reference/protocol.md "Key versions"): rules make the active version due for
 * rotation, and old ones are retired and destroyed.
 *
 * Invariant: no rule replaces a version by itself, because only a reader can make the next one.
 */
import { equalBytes } from '@cipherlog/core'
import { suites, type KeysetMember, type NamespaceDefinition } from '@cipherlog/format'
import { storedSlicesMax } from '@cipherlog/format/cell'
import { keyEnds } from '@cipherlog/format/key-rules'
import { keysetOf, keyStateAt, versionOf, type KeysetEntry, type KeyVersionEntry } from './key-versions.ts'
import { checkMayDestroy } from './permanence.ts'
import { refuse } from './refusal.ts'
import type { RegistryState, Operation } from '../registry-state.ts'
import type { Registry } from '../registry.ts'
import { keyLifeSince, requireRules } from './rules.ts'
import { allowsKey, declaredNameOf } from './statistics-names.ts'

export function checkSetKeyRules(state: RegistryState, operation: Operation<'setKeyRules'>): void {
  requireKeyLife(state)
  keysetOf(state, operation.keyset)
  const { rotateAfterMs, rotateAfterEntries, rotateAfterBytes } = operation
  const { endAfterMs, endAfterEntries, endAfterBytes } = operation
  const pairs = [
    [endAfterMs, rotateAfterMs],
    [endAfterEntries, rotateAfterEntries],
    [endAfterBytes, rotateAfterBytes],
  ]
  if (pairs.some(([end, due]) => end !== undefined && due === undefined)) {
    refuse(
      'ERR_REGISTRY_KEY_STATE',
      'A limit at which a version ends needs an earlier limit at which it is due for rotation; set that limit too.',
    )
  }
}

export function checkEndKeyVersion(
  state: RegistryState,
  { keyset: id, keyEpoch, to }: Operation<'endKeyVersion'>,
): void {
  requireKeyLife(state)
  const keyset = keysetOf(state, id)
  const entry = versionOf(keyset, keyEpoch)
  if (to === keyEnds.destroyed) checkMayDestroy(state.namespaces.values(), id)
  if (entry.replacedBy === undefined && entry.compromised === undefined) {
    refuse('ERR_REGISTRY_KEY_STATE', `Version ${keyEpoch} has no successor that is in use; rotate the key first.`)
  }
  if (entry.end === keyEnds.destroyed) {
    refuse('ERR_REGISTRY_KEY_STATE', `Version ${keyEpoch} is permanently destroyed; nothing needs to be done.`)
  }
  if ((entry.end ?? keyEnds.decryptOnly) === to) {
    refuse('ERR_REGISTRY_KEY_STATE', `Version ${keyEpoch} is in this state already; nothing needs to be done.`)
  }
  if (to !== keyEnds.destroyed) return
  if (entry.end !== keyEnds.retired) {
    refuse('ERR_REGISTRY_KEY_STATE', `Version ${keyEpoch} is still in use for reading; retire it first.`)
  }
  if ((entry.version.shares ?? []).length > 0) {
    refuse(
      'ERR_REGISTRY_KEY_STATE',
      `The secret of version ${keyEpoch} is on the log, sealed to each reader, so it ends only with their own keys; leave the version retired. To destroy later versions, rotate the key with --destroyable (\`recoverable: false\`).`,
    )
  }
  // The key-switching key of BFV sums is public, and reveals the old secret to every holder of the new one.
  const successor = [...keyset.versions.values()].find(
    (later) => later.keyEpoch > keyEpoch && later.end !== keyEnds.destroyed,
  )
  if (successor !== undefined && keyset.suite >= suites.bfv2048) {
    refuse(
      'ERR_REGISTRY_KEY_STATE',
      `Readers of version ${successor.keyEpoch} can derive version ${keyEpoch}; destroy the later ones first.`,
    )
  }
}

function requireKeyLife(state: RegistryState): void {
  requireRules(state, keyLifeSince, 'keep old key versions for ever')
}

/** The readers of a keyset whose grants to read it have all expired. That makes its key due, unless no other reader is left. */
export function expiredReaders(registry: Registry, { id, readers }: KeysetEntry, logTime: number): KeysetMember[] {
  const active = registry.clients().filter(({ reader, revoked }) => reader !== undefined && revoked === undefined)
  if (!active.some(({ grants }) => grants.some(({ notAfter = Infinity }) => notAfter < logTime))) return []
  const names = registry.namespaces().flatMap(({ name, keyset }) => (equalBytes(keyset, id) ? name : []))
  const expired = [...readers.values()].filter(({ signingKey }) => {
    const grants = active.flatMap((client) => (equalBytes(client.reader!.signingKey, signingKey) ? client.grants : []))
    const reads = (time: number): boolean => names.some((name) => allowsKey(registry, grants, name, time))
    return reads(0) && !reads(logTime)
  })
  return expired.length < readers.size ? expired : []
}

/** The usage of a key version. */
export interface VersionUse {
  readonly entries: number
  /** Bytes of ciphertext. */
  readonly bytes: number
}

/** Whether a version is due for rotation because of its usage. */
export function isDueByUse({ rules }: Pick<KeysetEntry, 'rules'>, { entries, bytes }: VersionUse): boolean {
  const { rotateAfterEntries = Infinity, rotateAfterBytes = Infinity } = rules ?? {}
  return entries >= rotateAfterEntries || bytes >= rotateAfterBytes
}

/**
 * The usage at which a version stops taking commands.
 * @param before - the usage when the rules were set. Late rules leave the same margin as if the version had become due
 *   at that moment.
 */
export function endOfUse({ rules }: Pick<KeysetEntry, 'rules'>, before: VersionUse): VersionUse {
  const {
    rotateAfterEntries = 0,
    endAfterEntries = Infinity,
    rotateAfterBytes = 0,
    endAfterBytes = Infinity,
  } = rules ?? {}
  return {
    entries: Math.max(rotateAfterEntries, before.entries) + endAfterEntries,
    bytes: Math.max(rotateAfterBytes, before.bytes) + endAfterBytes,
  }
}

/**
 * The most key epochs under which a cell takes contributions. If readers can change, each reader who leaves costs an
 * epoch. Sums of amounts have small slices, so they then get as many as a stored cell can hold.
 */
export function slicesPerCellMax({ readersChange, genesis }: Registry, suite: number): number {
  return readersChange && suite === suites.elgamalBjj ? storedSlicesMax : genesis.limits.slicesPerCellMax
}

/** Whether the cells of a namespace take a slice for each key version. Statistics begin a new cell instead. */
export function accumulatesSlices(namespace: NamespaceDefinition): boolean {
  const { machine, application } = namespace
  return application === undefined && (machine === 'counter' || machine === 'vector') && !declaredNameOf(namespace)
}

/** Whether a slice of a vector with `count` contributions makes its key due. The last tenth leaves time for the rotation. */
export function isNearlyFull(namespace: NamespaceDefinition, count: number): boolean {
  return accumulatesSlices(namespace) && 10 * count >= 9 * (namespace.vector?.maxCount ?? Infinity)
}

/** Whether only a person may rotate a key. A cell's last slice is kept for a leaked key or the removal of a reader. */
export const isRotationWithheld = ({ slicesLeft = Infinity }: { readonly slicesLeft?: number | undefined }): boolean =>
  slicesLeft <= 1

/** The next step after the revocation of a version. @param name - names the keyset in a command. */
export function afterRevoking({ current }: KeysetEntry, name: string, keyEpoch: number): string {
  if (current.version.trustees !== undefined) {
    return 'A key of trustees cannot be rotated. Have them make a new key for new polls: cipherlog trustees begin'
  }
  if (current.keyEpoch !== keyEpoch && current.compromised === undefined)
    return `Version ${current.keyEpoch} stays active.`
  return `Have an operator who reads the keyset make a new one: cipherlog keys rotate ${name} --grace 0s`
}

/** The state of a version for a client, which folds key events without their times, and so knows only the latest end of a grace period. */
export function provenStateOf(
  registry: Registry,
  keyset: KeysetEntry,
  version: KeyVersionEntry,
  logTime: number,
): { readonly state: string; readonly graceUntilMax?: string } {
  const [state, graceUntil] = [keyStateAt(version, logTime), registry.graceUntilMax(keyset, version)]
  if (state !== 'decrypt-only' || graceUntil <= logTime) return { state }
  return { state: 'grace or decrypt-only', graceUntilMax: new Date(graceUntil).toISOString() }
}

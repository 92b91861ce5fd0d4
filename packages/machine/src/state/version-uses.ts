/**
 * The usage of each key version, so that a version becomes due for rotation, and ends, by use as well as by time. The
 * usage is the number of applied commands with a ciphertext, and the bytes of those ciphertexts. In a cluster with many
 * logs each group counts its own commands.
 *
 * Invariant: the state has the numbers as of the last batch record. Those of the open batch are in memory, and a
 * restart finds them by applying its entries again.
 */
import { encode, equalBytes, toHex } from '@cipherlog/core'
import { verdicts, type CommandHead, type NamespaceDefinition } from '@cipherlog/format'
import { storedVersionUse, type StoredVersionUse } from '@cipherlog/format/state'
import {
  accumulatesSlices,
  endOfUse,
  isNearlyFull,
  keyLifeSince,
  slicesPerCellMax,
  type KeysetEntry,
  type Registry,
  type VersionUse,
} from '@cipherlog/registry'
import type { Cells } from '../cells/cells.ts'
import { stateKeys, statePrefixes } from './state-keys.ts'
import { decodeStored, type State, type ReadableState } from './state.ts'

/** A key version and its usage. */
export interface UsedVersion extends VersionUse {
  /** 16 bytes. */
  readonly keyset: Uint8Array
  readonly keyEpoch: number
  /** It takes no more commands, because its usage has reached the limit in the rules of its keyset. */
  readonly hasEnded: boolean
  /** True if a vector's slice under this version has at least 90% of its `maxCount`. */
  readonly hasFullSlice?: boolean | undefined
  /** The fewest slices left to a cell that has one under this version. Absent if there is no such cell. */
  readonly slicesLeft?: number | undefined
}

const unused: StoredVersionUse = { entries: 0, bytes: 0 }

export class VersionUses {
  readonly #state: State
  readonly #registry: Registry
  /**
   * All versions under which something was written, by keyset and epoch. Kept in memory, because the state store may be
   * closed when a caller asks.
   */
  readonly #uses = new Map<string, StoredVersionUse>()
  /** Keys in the state of versions under which the open batch has commands. */
  readonly #changed = new Map<string, Uint8Array>()

  constructor(state: State, registry: Registry) {
    this.#state = state
    this.#registry = registry
    for (const { id, versions } of registry.keysets()) {
      for (const keyEpoch of versions.keys()) {
        const stored = state.get(stateKeys.versionUse(id, keyEpoch))
        if (stored !== undefined) this.#uses.set(idOf(id, keyEpoch), decodeStored(storedVersionUse, stored))
      }
    }
  }

  /** Counts the applied commands of a bundle. */
  add(heads: readonly CommandHead[], decided: readonly number[]): void {
    if (this.#registry.rulesVersion < keyLifeSince) return
    for (let i = 0; i < heads.length;) {
      const { keyset, keyEpoch } = heads[i]!
      let [entries, bytes] = [0, 0]
      // Nearly all commands of a bundle have the same version.
      for (; i < heads.length && heads[i]!.keyEpoch === keyEpoch && equalBytes(heads[i]!.keyset, keyset); i++) {
        const { ciphertext } = heads[i]!
        if (ciphertext === undefined || decided[i] !== verdicts.applied) continue
        entries += 1
        bytes += ciphertext.bytes
      }
      if (entries > 0) this.#add(keyset, keyEpoch, { entries, bytes })
    }
  }

  #add(keyset: Uint8Array, keyEpoch: number, { entries, bytes }: VersionUse): void {
    const id = idOf(keyset, keyEpoch)
    const use = this.#uses.get(id) ?? unused
    const { setBy } = this.#registry.keyset(keyset)?.rules ?? {}
    const before = setBy === undefined ? use.before : { ...writtenBefore(use, setBy), setBy }
    this.#uses.set(id, { entries: use.entries + entries, bytes: use.bytes + bytes, before })
    if (!this.#changed.has(id)) this.#changed.set(id, stateKeys.versionUse(keyset, keyEpoch))
  }

  #of(keyset: Uint8Array, keyEpoch: number): StoredVersionUse {
    return this.#uses.get(idOf(keyset, keyEpoch)) ?? unused
  }

  /**
   * Whether the rules of a keyset have ended a version because of its use. A bundle may exceed them by its commands.
   */
  hasEnded(keyset: Uint8Array, keyEpoch: number): boolean {
    const entry = this.#registry.keyset(keyset)
    if (entry?.rules === undefined) return false
    return isUsedUp(entry, this.#of(keyset, keyEpoch))
  }

  /** The usage of each keyset's active version. */
  list(cells: Pick<Cells, 'sliceUse'>): UsedVersion[] {
    const summed = Map.groupBy(this.#registry.namespaces().filter(accumulatesSlices), ({ keyset }) => toHex(keyset))
    return this.#registry.keysets().flatMap((entry) => {
      const keyEpoch = this.#registry.activeEpoch(entry.id)
      if (keyEpoch === undefined) return []
      const use = this.#of(entry.id, keyEpoch)
      const slices = this.#slicesOf(cells, summed.get(toHex(entry.id)) ?? [], keyEpoch)
      return [
        {
          keyset: entry.id,
          keyEpoch,
          entries: use.entries,
          bytes: use.bytes,
          hasEnded: isUsedUp(entry, use),
          ...slices,
        },
      ]
    })
  }

  #slicesOf(
    cells: Pick<Cells, 'sliceUse'>,
    namespaces: readonly NamespaceDefinition[],
    keyEpoch: number,
  ): Pick<UsedVersion, 'hasFullSlice' | 'slicesLeft'> {
    let [hasFullSlice, slicesLeft] = [false, Infinity]
    for (const namespace of namespaces) {
      const { countMax, slicesMax } = cells.sliceUse(namespace.name, keyEpoch)
      if (slicesMax === 0) continue
      hasFullSlice ||= isNearlyFull(namespace, countMax)
      slicesLeft = Math.min(slicesLeft, slicesPerCellMax(this.#registry, namespace.suite) - slicesMax)
    }
    return slicesLeft === Infinity ? {} : { hasFullSlice, slicesLeft: Math.max(0, slicesLeft) }
  }

  /** Writes the numbers of the batch that is being closed. */
  record(): void {
    for (const [id, key] of this.#changed) this.#state.put(key, encode(storedVersionUse, this.#uses.get(id)!))
    this.#changed.clear()
  }
}

const idOf = (keyset: Uint8Array, keyEpoch: number): string => `${toHex(keyset)}.${keyEpoch}`

/**
 * The usage at the time when a key event set the rules. If no command was counted under them yet, it is the present
 * usage.
 */
const writtenBefore = ({ before, ...use }: StoredVersionUse, setBy: number): VersionUse =>
  before?.setBy === setBy ? before : use

function isUsedUp(entry: KeysetEntry, use: StoredVersionUse): boolean {
  if (entry.rules === undefined) return false
  const end = endOfUse(entry, writtenBefore(use, entry.rules.setBy))
  return use.entries >= end.entries || use.bytes >= end.bytes
}

/** Adds up the usage of two groups that merge. @param state - the left group's, which becomes the merged state. */
export async function mergeVersionUses(state: State, right: ReadableState): Promise<void> {
  for await (const [key, value] of right.iterate(statePrefixes.versionUses)) {
    const own = state.get(key)
    if (own === undefined) {
      state.put(key, value)
      continue
    }
    const both = [own, value].map((each) => decodeStored(storedVersionUse, each))
    const setBy = Math.max(...both.map(({ before }) => before?.setBy ?? -1))
    const before = setBy === -1 ? undefined : { ...sumOf(both.map((use) => writtenBefore(use, setBy))), setBy }
    state.put(key, encode(storedVersionUse, { ...sumOf(both), ...(before && { before }) }))
  }
}

const sumOf = (uses: readonly VersionUse[]): VersionUse => ({
  entries: uses.reduce((sum, { entries }) => sum + entries, 0),
  bytes: uses.reduce((sum, { bytes }) => sum + bytes, 0),
})

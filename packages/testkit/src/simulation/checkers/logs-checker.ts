/**
 * Checks the trails of all logs on all disks together, also on disks that are out of service, and of groups that a
 * replica has left. Each successor says in its first leaf which range it serves and where its predecessors ended. So
 * one log at most accepts bundles for a key at any moment if
 * - all disks have the same leaves of a log, the first one included,
 * - no log has a bundle after its end, and
 * - no log has a command outside its range.
 *
 * And each key is served, because the logs that have not ended divide all routing keys among them. No command is
 * applied twice, in whichever logs.
 */
import { compareBytes, decode, emptyBytes, equalBytes, invariant, toHex } from '@cipherlog/core'
import {
  bundleIn,
  leafKinds,
  leafRecord,
  successorStart,
  unsignedLeaf,
  verdicts,
  type SuccessorStart,
} from '@cipherlog/format'
import { routingKeyOf, rangeContains, type KeyRange } from '@cipherlog/registry'
import type { TrailStore } from '@cipherlog/storage'
import { AppendsChecker, generationOf, type Leaf } from './appends-checker.ts'

export class LogsChecker {
  /** Leaves by the origin of their log. The root log comes first. */
  readonly #logs = new Map<string, Leaf[]>()

  /** Reads a log on one disk. @param trail - from its first leaf on. */
  async read(
    replica: string,
    origin: string,
    trail: Pick<TrailStore, 'size' | 'readEntry' | 'readSigned'>,
  ): Promise<void> {
    const leaves = this.#logs.get(origin) ?? []
    this.#logs.set(origin, leaves)
    for (let i = 0; i < trail.size; i++) {
      const record = await trail.readEntry(i)
      leaves[i] ??= { record, signed: await trail.readSigned(i) }
      invariant(equalBytes(leaves[i]!.record, record), 'Two disks have different leaves of one log.', {
        replica,
        log: origin,
        leaf: i,
      })
    }
  }

  get origins(): readonly string[] {
    return [...this.#logs.keys()]
  }

  /** Records of a log, from its first leaf on, as far as any disk has them. */
  recordsOf(origin: string): readonly Uint8Array[] {
    return this.#logs.get(origin)?.map(({ record }) => record) ?? []
  }

  /** The leaves of all logs, without their batch records. */
  get signedLeaves(): readonly Leaf[] {
    return [...this.#logs.values()].flat().filter(({ signed }) => signed.length > 0)
  }

  /** Checks the numbers and the erasures of appends. @param sizes - by generation, for a copy that ends earlier. */
  appends(sizes?: ReadonlyMap<number, number>): AppendsChecker {
    const sizeOf = (origin: string) => (sizes === undefined ? Infinity : (sizes.get(generationOf(origin)) ?? 0))
    return new AppendsChecker([...this.#logs].map(([origin, leaves]) => [origin, leaves.slice(0, sizeOf(origin))]))
  }

  /** @returns the number of applied commands. */
  check(): number {
    const starts = new Map<string, SuccessorStart>()
    for (const [origin, [first]] of [...this.#logs].slice(1)) {
      starts.set(origin, decode(successorStart, decode(unsignedLeaf, first!.signed)[0]))
    }
    const ends = new Map(
      [...starts.values()].flatMap(({ predecessors }) => predecessors.map(({ origin, end }) => [origin, end.treeSize])),
    )
    checkRanges([...starts].filter(([origin]) => !ends.has(origin)).map(([, start]) => start))
    const applied = new Map<string, string>()
    for (const [origin, leaves] of this.#logs) {
      for (const [i, { record, signed }] of leaves.entries()) {
        if (signed.length === 0) continue
        const { kind, verdicts: given } = decode(leafRecord, record)
        if (kind !== leafKinds.commandBundle) continue
        const where = { log: origin, leaf: i }
        invariant(i < (ends.get(origin) ?? Infinity), 'A log accepted a bundle after its successors had begun.', where)
        const { heads } = bundleIn(signed)
        for (const [at, { op, namespace, key, commandId }] of heads.entries()) {
          // Each group that uses an envelope has it.
          if (given?.[at] !== verdicts.applied || op === 'envelope') continue
          const range = starts.get(origin)
          invariant(
            range === undefined || rangeContains(range, routingKeyOf(namespace, key)),
            'A group applied a command that belongs to another one.',
            where,
          )
          const id = toHex(commandId)
          invariant(!applied.has(id), 'A command was applied twice.', { ...where, before: applied.get(id) })
          applied.set(id, `${origin}#${i}`)
        }
      }
    }
    return applied.size
  }
}

/** Checks that each routing key lies in exactly one range. */
export function checkRanges(serving: readonly KeyRange[]): void {
  let next: Uint8Array | undefined = emptyBytes
  for (const { from, to } of serving.toSorted((a, b) => compareBytes(a.from, b.from))) {
    invariant(next !== undefined && equalBytes(next, from), 'A key is served by two groups, or by none.', {
      from: toHex(from),
      before: next && toHex(next),
    })
    next = to
  }
  invariant(next === undefined || serving.length === 0, 'The last keys are served by no group.')
}

/** Keeps erased data erased in a rescue: in groups that lag, and before the leaves that the rescue leaves out. */
import { compareBytes, decode, fromHex, toHex } from '@cipherlog/core'
import {
  erasuresOf,
  leafKinds,
  leafRecord,
  successorStart,
  suites,
  unsignedLeaf,
  type CommandBundle,
  type ListedErasures,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { settledItemsMax, type SettleLeaf } from '@cipherlog/format/rescue'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { hasErasablePartitions, rangeContains, routingKeyOf, type KeyRange, type Registry } from '@cipherlog/registry'
import { kindOf } from '../leaf-check.ts'
import { precedes, type Lineage, type RebuiltLog, type TrailSink } from './rebuilt-log.ts'
import { bundleIn, unlessInvalid, type TrailCopy } from './trail-copy.ts'

type Erased = Pick<SettleLeaf, 'names' | 'subjects' | 'partitions'>

/** A client erases a subject in all groups within this time, or its call fails. */
const spreadMsMax = 60_000
/** Erasures of one subject in two groups within this time belong to one call, in whichever order. */
const sameCallMs = 1_000
const keysetBytes = 16

export class RescuedErasures {
  /** By keyset and subject in hex: the log times of its erasures in each log. */
  readonly #subjects = new Map<
    string,
    { readonly log: Lineage; readonly time: number; readonly isRepeated: boolean }[]
  >()
  readonly #later: (Erased & { readonly range: KeyRange | undefined })[] = []

  /** @param isRepeated - the restore of a group has listed it, so it says nothing about other groups. */
  see(log: Lineage, { subjects = [] }: Erased, time: number, isRepeated = false): void {
    for (const subject of subjects) {
      const name = subject.map(toHex).join('')
      this.#subjects.set(name, [...(this.#subjects.get(name) ?? []), { log, time, isRepeated }])
    }
  }

  /** Collects the erasures in the leaves of a copy that the rescue leaves out. */
  async seeLeftOut(copy: TrailCopy, log: RebuiltLog | undefined, registry: Registry): Promise<void> {
    const start = await copy.leaf(0)
    const range = start && unlessInvalid(() => decode(successorStart, decode(unsignedLeaf, start.signed)[0]))
    for await (const leaf of copy.leavesFrom(log?.held ?? 0)) {
      const erased = unlessInvalid(() => erasedInLeaf(leaf.verified, registry))
      if (erased?.names?.length || erased?.partitions?.length || erased?.subjects?.length)
        this.#later.push({ ...erased, range })
      if (log && erased?.subjects?.length && kindOf(leaf.record) === leafKinds.commandBundle) {
        this.see(log, erased, decode(leafRecord, leaf.record).logTime)
      }
    }
  }

  /** Adds to a serving log the erasures that it lacks. @returns their number. */
  async settle(log: RebuiltLog): Promise<number> {
    const range = log.ledger.role.kept!
    const later = this.#later.filter((each) => each.range === undefined || overlap(each.range, range))
    const inRange = (kind: 'names' | 'partitions') =>
      later
        .flatMap((each) => each[kind] ?? [])
        .filter(([namespace, key]) => rangeContains(range, routingKeyOf(namespace, key)))
    const names = inRange('names')
    // A namespace that was created later has nothing to erase, and must not raise the rules.
    const partitions = inRange('partitions').filter(([name]) => {
      const namespace = log.ledger.registry.namespace(name)
      return namespace !== undefined && hasErasablePartitions(namespace)
    })
    const lacking = [...this.#subjects.keys()].filter((name) => this.#lacks(log, name))
    const subjects = [
      ...new Set([...later.flatMap((each) => each.subjects ?? []).map((each) => each.map(toHex).join('')), ...lacking]),
    ].map((name): [Uint8Array, Uint8Array] => [
      fromHex(name.slice(0, 2 * keysetBytes)),
      fromHex(name.slice(2 * keysetBytes)),
    ])
    const { erasures: step } = settledItemsMax
    for (let at = 0; at < names.length; at += step) await log.settle({ names: names.slice(at, at + step) })
    for (let at = 0; at < subjects.length; at += step) await log.settle({ subjects: subjects.slice(at, at + step) })
    for (let at = 0; at < partitions.length; at += step)
      await log.settle({ partitions: partitions.slice(at, at + step) })
    return names.length + subjects.length + partitions.length
  }

  /**
   * Whether a log ends before an erasure of a subject that another group has. An erasure that it has must not be repeated,
   * because the subject may have been written again. Clocks differ, so the numbers of recent erasures must differ too.
   */
  #lacks(log: RebuiltLog, subject: string): boolean {
    const recent = this.#subjects.get(subject)!.filter(({ time }) => time >= log.ledger.logTime - 10 * spreadMsMax)
    const own = recent.filter((each) => precedes(each.log, log))
    return recent.some(({ log: other, time, isRepeated }) => {
      if (isRepeated || precedes(other, log) || time < log.ledger.logTime - spreadMsMax) return false
      const isMatched = own.some((each) => each.time >= time - sameCallMs)
      return (
        time > log.ledger.logTime + spreadMsMax ||
        (!isMatched && recent.filter((each) => precedes(each.log, other)).length > own.length)
      )
    })
  }
}

const overlap = (a: KeyRange, b: KeyRange): boolean =>
  (a.to === undefined || compareBytes(b.from, a.to) < 0) && (b.to === undefined || compareBytes(a.from, b.to) < 0)

export function erasedInLeaf(leaf: VerifiedLeaf, registry: Registry): Erased {
  // The list in a group start concerns the logs before it.
  if (leaf.kind === leafKinds.groupStart) return {}
  const { names, subjects, partitions, listed } = erasuresOf(
    leaf,
    (name) => registry.namespace(name)?.application !== undefined,
  )
  if (listed !== undefined) return erasedByList(listed, registry)
  return {
    names: names.map(({ namespace, key }) => [namespace, key.slice()]),
    partitions: partitions.map(({ namespace, key }) => [namespace, key.slice()]),
    subjects: subjects.map(({ keyset, subject }) => [keyset!.slice(), subject.slice()]),
  }
}

/** The list of a group's restore names subjects in all keysets. */
export function erasedByList({ names, subjects, partitions }: ListedErasures, registry: Registry): Erased {
  const sealed = registry.namespaces().filter(({ suite, application }) => suite === suites.hpkeXwing && !application)
  const keysets = [...new Set(sealed.map(({ keyset }) => toHex(keyset)))].map((keyset) => fromHex(keyset))
  return {
    names,
    partitions,
    subjects: keysets.flatMap((keyset) => subjects.map((subject): [Uint8Array, Uint8Array] => [keyset, subject])),
  }
}

/** Overwrites the bodies in the new trail of a log that the serving logs have erased. No node would do it for a `settle` leaf. */
export async function overwriteErased(trail: TrailSink, size: number, serving: readonly RebuiltLog[]): Promise<void> {
  if (serving.every(({ ledger }) => ledger.erasures.newest === undefined)) return
  for (let first = trail.trailFrom; first < size; first += tileWidthMax) {
    const bodies = []
    for (let leaf = first; leaf < Math.min(size, first + tileWidthMax); leaf++) {
      if (kindOf(await trail.readEntry(leaf)) !== leafKinds.commandBundle) continue
      const commands = erasedCommands(leaf, bundleIn(await trail.readSigned(leaf)), serving)
      if (commands.length > 0) bodies.push({ leaf, commands })
    }
    if (bodies.length > 0) await trail.erase(bodies)
  }
}

/** The commands of a leaf that the log with their name has erased, in order. */
export function erasedCommands(leaf: number, bundle: CommandBundle, serving: readonly RebuiltLog[]): number[] {
  const ledgers = serving.map(({ ledger }) => ledger).filter(({ erasures }) => erasures.newest !== undefined)
  const owners = bundle.heads.map(({ namespace, key }) =>
    ledgers.find(({ role }) => rangeContains(role.kept!, routingKeyOf(namespace, key))),
  )
  return [...new Set(owners)]
    .flatMap((owner) => owner?.erasures.of(leaf, bundle).filter((at) => owners[at] === owner) ?? [])
    .sort((a, b) => a - b)
}

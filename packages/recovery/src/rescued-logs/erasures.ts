/** Keeps erased data erased in a rescue: in groups that lag, and before the leaves that the rescue leaves out. */
import { kindOf } from '@cipherlog/audit/internal'
import { decode, fromHex, toHex } from '@cipherlog/core'
import {
  bundleIn,
  erasuresOf,
  leafKinds,
  successorStart,
  suites,
  unsignedLeaf,
  type CommandBundle,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { abortedIn } from '@cipherlog/format/decisions'
import { settledItemsMax } from '@cipherlog/format/rescue'
import type { Ledger } from '@cipherlog/machine'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { hasErasablePartitions, originOfGroup, rangeContains, routingKeyOf, type Registry } from '@cipherlog/registry'
import type { ClusterReplay } from './cluster-replay.ts'
import type { RebuiltLog, TrailSink } from './rebuilt-log.ts'
import { describeCopy, type CopiedLog, type Copy } from './repeats/copy.ts'
import type { Erasure } from './repeats/erasure.ts'
import { planRepeats, type Repeat } from './repeats/plan-repeats.ts'
import { unlessInvalid } from './trail-copy.ts'

/** The facts about erasures that a rescue has before it repeats any. */
export interface FoundInRescue {
  readonly copy: Copy
  /** The erasures in the leaves that the rescue leaves out. */
  readonly leftOut: readonly Erasure[]
  readonly root: Ledger
  /** The origins of the serving logs that get a tail in any case. */
  readonly tails: ReadonlySet<string>
  /** The length of the policy chain. */
  readonly chainBytes: number
}

/**
 * Adds to each serving log the erasures that it lacks, and closes its batch. Those of the sources always go into `settle`
 * leaves, because they explain the ciphertexts that the sources have overwritten.
 * @returns their number.
 */
export async function settleErasures(
  cluster: ClusterReplay,
  findFurther?: (found: FoundInRescue) => Promise<readonly Repeat[]>,
): Promise<number> {
  const { root, serving } = cluster
  const { erasures: leftOut, logs: unreached } = await findLeftOut(cluster)
  const replayed = copyOf(cluster)
  const copy = {
    ...replayed,
    logs: [...replayed.logs, ...unreached],
    erasures: [...replayed.erasures, ...cluster.erasedSubjects],
  }
  const { repeats } = planRepeats(copy, { found: leftOut })
  const tails = new Set([
    ...serving.flatMap(({ name, published, end }) => (published?.size === end.treeSize ? [] : name.origin)),
    ...repeats.flatMap((each) => (isApplicable(each.erasure, root.ledger.registry) ? each.logs : [])),
  ])
  const found = { copy, leftOut, root: root.ledger, tails, chainBytes: cluster.chains.get(root)!.length }
  const all = [...repeats, ...((await findFurther?.(found)) ?? [])]
  let count = 0
  for (const log of serving) {
    const lacking = all.flatMap(({ erasure, logs }) => (logs.includes(log.name.origin) ? erasure : []))
    count += await settle(log, lacking, root.ledger.registry)
    await log.close()
  }
  return count
}

/** The groups follow from the logs themselves, because the directory may be behind them, or ahead. */
function copyOf({ root, logs, skipped, starts, serving, options }: ClusterReplay): Copy {
  const groups = [
    ...[...starts].map(([log, start]) => ({ log, start })),
    ...[...skipped.values()].flatMap((log) => (log.entry ? { log, start: log.entry } : [])),
  ].map(({ log, start: { group, generation, from, to } }) => {
    const successors = log.successors.length === 0 ? undefined : log.successors.map(({ name }) => fromHex(name.group))
    return { group, generation, from, to, successors, recorded: log.end }
  })
  const ends = new Map([...logs].map(([origin, { held, ledger }]) => [origin, { held, logTime: ledger.logTime }]))
  return describeCopy(root.ledger, options.sources.policy, {
    ends,
    groups,
    serving: serving.map(({ name }) => name.origin),
  })
}

/** @returns also the groups that the replay has not reached. */
async function findLeftOut({ root, serving, logs, skipped, options }: ClusterReplay) {
  const { registry } = root.ledger
  const erasures: Erasure[] = []
  const unreached = new Map<string, CopiedLog>()
  for (const copy of options.sources.copies) {
    if ([...skipped.keys()].some((origin) => copy.isOf(origin))) continue
    const log = [...logs.values()].find((each) => each.copies.includes(copy))
    if (log === undefined ? !copy.of.isCurrent : log !== root && !serving.includes(log)) continue
    await copy.refresh()
    let origin = log?.name.origin
    const first = origin === undefined ? await copy.leaf(0) : undefined
    const start = first && unlessInvalid(() => decode(successorStart, decode(unsignedLeaf, first.signed)[0]))
    if (start !== undefined && !logs.has(originOfGroup(registry, start))) {
      origin = originOfGroup(registry, start)
      const predecessors = start.predecessors.map((each) => each.origin)
      unreached.set(origin, { origin, range: { from: start.from, to: start.to }, predecessors, held: 0 })
    }
    for await (const { index, verified } of copy.leavesFrom(log?.held ?? 0)) {
      const position = origin === undefined ? undefined : { origin, leaf: index }
      for (const erasure of unlessInvalid(() => erasedInLeaf(verified, position, registry)) ?? [])
        erasures.push(erasure)
    }
  }
  return { erasures, logs: [...unreached.values()] }
}

/** A namespace that was created later has no partition to erase, and must not raise the rules. */
export function isApplicable({ partition }: Erasure, registry: Pick<Registry, 'namespace'>): boolean {
  if (partition === undefined) return true
  const namespace = registry.namespace(partition.namespace)
  return namespace !== undefined && hasErasablePartitions(namespace)
}

async function settle(log: RebuiltLog, erasures: readonly Erasure[], registry: Registry): Promise<number> {
  const sealed = registry.namespaces().filter(({ suite, application }) => suite === suites.hpkeXwing && !application)
  const names = distinct(erasures.flatMap(({ name }) => (name ? [[name.namespace, name.key]] : [])))
  const subjects = distinct(
    erasures.flatMap(({ subject, scope }) =>
      subject ? (scope ? [scope] : sealed).map(({ keyset }): [Uint8Array, Uint8Array] => [keyset, subject]) : [],
    ),
  )
  const partitions = distinct(
    erasures
      .filter((each) => isApplicable(each, log.ledger.registry))
      .flatMap(({ partition }) => (partition ? [[partition.namespace, partition.partition]] : [])),
  )
  const { erasures: step } = settledItemsMax
  for (let at = 0; at < names.length; at += step) await log.settle({ names: names.slice(at, at + step) })
  for (let at = 0; at < subjects.length; at += step) await log.settle({ subjects: subjects.slice(at, at + step) })
  for (let at = 0; at < partitions.length; at += step) await log.settle({ partitions: partitions.slice(at, at + step) })
  return names.length + subjects.length + partitions.length
}

function distinct<T extends string | Uint8Array>(pairs: readonly [T, Uint8Array][]): [T, Uint8Array][] {
  const keyOf = ([first, second]: [T, Uint8Array]) =>
    `${typeof first === 'string' ? first : toHex(first)} ${toHex(second)}`
  return [...new Map(pairs.map((pair) => [keyOf(pair), pair])).values()]
}

export function erasedInLeaf(leaf: VerifiedLeaf, position: Erasure['position'], registry: Registry): Erasure[] {
  // The list in a group start concerns the logs before it.
  if (leaf.kind === leafKinds.groupStart) return []
  const { names, subjects, partitions, listed } = erasuresOf(
    leaf,
    (name) => registry.namespace(name)?.application !== undefined,
  )
  const carrier = listed !== undefined ? 'list' : leaf.kind === leafKinds.settle ? 'settle' : undefined
  const found = { position, logTime: leaf.logTime, carrier } as const
  return [
    ...names.map(({ namespace, key }) => ({ ...found, name: { namespace, key: key.slice() } })),
    ...partitions.map(({ namespace, key }) => ({ ...found, partition: { namespace, partition: key.slice() } })),
    ...subjects.map(({ subject, keyset, namespace = '*' }) => ({
      ...found,
      subject: subject.slice(),
      // A `settle` leaf keeps only the keyset of each command. No namespace and no client have these names.
      scope: keyset && { namespace, keyset: keyset.slice(), client: leaf.bundle?.client.slice() ?? new Uint8Array(16) },
    })),
  ]
}

/** Overwrites the bodies in the new trail of a log that the serving logs have erased or aborted. No node would do it for a `settle` leaf. */
export async function overwriteErased(trail: TrailSink, size: number, serving: readonly RebuiltLog[]): Promise<void> {
  const hasErasures = serving.some(({ ledger }) => ledger.erasures.newest !== undefined)
  if (!hasErasures && serving.every(({ ledger }) => ledger.role.kind !== 'group')) return
  for (let first = trail.trailFrom; first < size; first += tileWidthMax) {
    const bodies = []
    for (let leaf = first; leaf < Math.min(size, first + tileWidthMax); leaf++) {
      const entry = await trail.readEntry(leaf)
      for (const prepare of abortedIn(entry).filter((each) => each >= trail.trailFrom))
        bodies.push({ leaf: prepare, commands: [...bundleIn(await trail.readSigned(prepare)).heads.keys()] })
      if (!hasErasures || kindOf(entry) !== leafKinds.commandBundle) continue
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

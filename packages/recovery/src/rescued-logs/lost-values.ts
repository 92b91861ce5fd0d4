/**
 * The values whose ciphertext no source has, although no erasure or retention explains that. No state depends on a sealed body, so an
 * append or an old version stays as a hole. Every read of a name would fail at a lost live value, so the rescue erases that name.
 */
import { ErasedBodies, type Tables, type UnexplainedBody as Missing } from '@cipherlog/audit/internal'
import { decode, fromHex, toHex } from '@cipherlog/core'
import {
  appendOperation,
  bundleIn,
  isBodyGone,
  leafRecord,
  parsePosition,
  type ListedErasures,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { settledItemsMax } from '@cipherlog/format/rescue'
import { isNewestAt } from '@cipherlog/machine'
import { decodeKeyEvent, rangeContains, routingKeyOf } from '@cipherlog/registry'
import type { BaseChoice } from './bases/base-choice.ts'
import { judgeByStates, type StoredCommand } from './bases/state-verdicts.ts'
import type { ClusterReplay } from './cluster-replay.ts'
import type { RebuiltLog } from './rebuilt-log.ts'

export interface LostValue {
  /** The origin of the log that had its name. */
  readonly origin: string
  readonly namespace: string
  /** Blinded, in hex. */
  readonly name: string
  /** The position of the command. */
  readonly position: string
}

/** A lost value that the restored trail lacks too. */
export type Hole = Pick<LostValue, 'namespace' | 'position'>

export interface Losses {
  /** Those whose names are erased. */
  readonly lostValues: readonly LostValue[]
  readonly holes: readonly Hole[]
}

export interface LossOptions {
  readonly now?: number | undefined
  /** The positions that a backup says it lacks. That only spares a replay from the first leaf: the plan still names each. */
  readonly expectedLosses?: readonly string[] | undefined
  /** Set if a replay has begun at a base. */
  readonly bases: BaseChoice | undefined
}

export class LostValues {
  readonly bodies: ErasedBodies

  constructor(tables: Tables) {
    this.bodies = new ErasedBodies(tables)
  }

  /** Takes every leaf, as the first pass of an audit does. */
  see(log: RebuiltLog, index: number, leaf: VerifiedLeaf): void {
    this.bodies.origin = log.name.origin
    this.bodies.see(index, leaf)
  }

  /**
   * Erases the names of lost live values in the serving logs, whose batches must be closed.
   * @throws Restart if a base cannot be used.
   */
  async settle(
    { root, serving, logs, skipped }: ClusterReplay,
    { now = 0, bases, expectedLosses = [] }: LossOptions,
  ): Promise<Losses> {
    const { registry, directory } = root.ledger
    const { retention } = this.bodies
    retention.seeTime(Math.max(now, root.published?.time ?? 0))
    // The replay has not seen the key events before its base.
    for (let number = 1; number <= root.eventAtBase; number++) {
      const { signed, logTime } = registry.event(number)!
      retention.seeEvent(decodeKeyEvent(signed).event.operation, logTime)
    }
    const expected = new Set(expectedLosses)
    const isGoneByStates = (stored: StoredCommand): boolean =>
      isBodyGone(judgeByStates(stored, serving, { lifetime: undefined, retention }))
    const missing: Missing[] = []
    for (const each of this.bodies.unexplained(directory !== undefined)) {
      const { origin, leaf, command } = each
      const log = logs.get(origin)!
      if (bases !== undefined) {
        // An erasure may begin before a base. If the state does not show it, only a replay of everything can tell.
        const bundle = bundleIn(await log.trail.readSigned(leaf))
        const decided = decode(leafRecord, await log.trail.readEntry(leaf)).verdicts!
        if (isGoneByStates({ log, leaf, command, bundle, decided })) continue
        if (!log.damaged.has(leaf) && !expected.has(positionOf(each)))
          throw bases.allRejected(`no source has the ciphertext at ${positionOf(each)}`)
      }
      missing.push(each)
    }
    for (const position of expected) {
      const { origin, leaf, command = 0 } = parsePosition(position)
      const log = logs.get(origin) ?? skipped.get(origin)
      if (log?.before === undefined || leaf >= log.before.treeSize) continue
      const { bundle, bodies, decided } = (await log.before.leaf(leaf)).verified
      if (bodies[command] !== 'zeros' || isGoneByStates({ log, leaf, command, bundle: bundle!, decided })) continue
      const { namespace, op, key } = bundle!.heads[command]!
      const name = op === appendOperation ? undefined : key && `${namespace} ${toHex(key)}`
      missing.push({ origin, generation: bundle!.generation, leaf, command, namespace, key: name })
    }
    return settleMissing(missing, serving, now)
  }
}

async function settleMissing(
  missing: readonly Missing[],
  serving: readonly RebuiltLog[],
  now: number,
): Promise<Losses> {
  const names = new Map(serving.map((log) => [log, new Map<string, ListedErasures['names'][number]>()]))
  const named = missing.flatMap((each) => {
    const { namespace } = each
    if (each.key === undefined) return []
    const key = fromHex(each.key.slice(namespace.length + 1))
    const owner = serving.find(({ ledger }) => rangeContains(ledger.role.kept!, routingKeyOf(namespace, key)))!
    if (isNewestAt(owner.state, { namespace, key }, each, Math.max(now, owner.ledger.logTime)))
      names.get(owner)!.set(each.key, [namespace, key])
    return { each, owner, name: toHex(key) }
  })
  const erased = named.filter(({ each, owner }) => names.get(owner)!.has(each.key!))
  for (const [log, own] of names) {
    const all = [...own.values()]
    while (all.length > 0) await log.settle({ names: all.splice(0, settledItemsMax.erasures) })
    await log.close()
  }
  const explained = new Set(erased.map(({ each }) => each))
  return {
    lostValues: erased.map(({ each, owner, name }) => ({
      origin: owner.name.origin,
      namespace: each.namespace,
      name,
      position: positionOf(each),
    })),
    holes: missing
      .filter((each) => !explained.has(each))
      .map((each) => ({ namespace: each.namespace, position: positionOf(each) })),
  }
}

const positionOf = ({ origin, leaf, command }: Missing): string => `${origin}#${leaf}.${command}`

const namedMax = 20

function sentences<T>(items: readonly T[], describe: (item: T) => string): string[] {
  const named = items.slice(0, namedMax).map(describe)
  return items.length > namedMax ? [...named, `The same holds for ${items.length - namedMax} further values.`] : named
}

export const gapsOfValues = (lost: readonly LostValue[]): string[] =>
  sentences(
    lost,
    ({ namespace, name, position }) =>
      `No source has the ciphertext at ${position}, so its name in ${namespace} (blinded: ${name}) is erased, with all its values.`,
  )

export const gapsOfHoles = (holes: readonly Hole[]): string[] =>
  sentences(
    holes,
    ({ namespace, position }) =>
      `No source has the ciphertext at ${position}, so that one value in ${namespace} stays lost.`,
  )

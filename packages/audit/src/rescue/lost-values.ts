/**
 * The values whose ciphertext no source has, although no erasure or retention explains that. An audit accepts a missing ciphertext
 * only for such a reason, so the rescue erases the name of each. The rules offer no way to remove less.
 */
import { CipherlogError, fromHex } from '@cipherlog/core'
import { isBodyGone, type ListedErasures, type VerifiedLeaf } from '@cipherlog/format'
import { settledItemsMax } from '@cipherlog/format/rescue'
import { decodeKeyEvent, rangeContains, routingKeyOf } from '@cipherlog/registry'
import { ErasedBodies } from '../erased-bodies.ts'
import type { Tables } from '../store/tables.ts'
import type { BaseChoice } from './bases/base-choice.ts'
import { judgeByStates } from './bases/state-verdicts.ts'
import type { RebuiltLog } from './rebuilt-log.ts'
import { bundleIn } from './trail-copy.ts'

export interface LostValue {
  /** The origin of the log that had its name. */
  readonly origin: string
  readonly namespace: string
  /** Blinded, in hex. */
  readonly name: string
  /** The position of the command. */
  readonly position: string
}

export interface LossOptions {
  readonly now?: number | undefined
  readonly until?: number | undefined
  /** Set if a replay has begun at a base. */
  readonly bases: BaseChoice | undefined
}

export class LostValues {
  readonly bodies: ErasedBodies
  /** By generation. */
  readonly #logs = new Map<number, RebuiltLog>()

  constructor(tables: Tables) {
    this.bodies = new ErasedBodies(tables)
  }

  /** Takes every leaf, as the first pass of an audit does. */
  see(log: RebuiltLog, index: number, leaf: VerifiedLeaf): void {
    if (leaf.bundle !== undefined) this.#logs.set(leaf.bundle.generation, log)
    this.bodies.see(index, leaf)
  }

  /**
   * Erases the names in the serving logs, whose batches must be closed.
   * @throws Restart if a value has no name; CipherlogError `ERR_BACKUP_TIME`
   */
  async settle(
    root: RebuiltLog,
    serving: readonly RebuiltLog[],
    { now = 0, until, bases }: LossOptions,
  ): Promise<LostValue[]> {
    const { registry, directory } = root.ledger
    this.bodies.retention.seeTime(Math.max(now, root.published?.time ?? 0))
    // The replay has not seen the key events before its base.
    for (let number = 1; number <= root.eventAtBase; number++) {
      const { signed, logTime } = registry.event(number)!
      this.bodies.retention.seeEvent(decodeKeyEvent(signed).event.operation, logTime)
    }
    const lost: LostValue[] = []
    const names = new Map(serving.map((log) => [log, new Map<string, ListedErasures['names'][number]>()]))
    for (const { generation, leaf, command, namespace, key } of this.bodies.unexplained(directory !== undefined)) {
      const log = this.#logs.get(generation)!
      const isDamaged = log.damaged.has(leaf)
      if (bases !== undefined) {
        // An erasure may begin before a base. If the state does not show it, only a replay of everything can tell.
        const stored = { log, leaf, command, bundle: bundleIn(await log.trail.readSigned(leaf)) }
        if (isBodyGone(judgeByStates(stored, serving, { lifetime: undefined, retention: this.bodies.retention })))
          continue
        if (!isDamaged) throw bases.allRejected(`no source has the ciphertext at ${log.name.origin}#${leaf}.${command}`)
      }
      if (until !== undefined && !isDamaged && this.bodies.retention.hasLimit(namespace)) {
        const message = `The retention of ${namespace} has since dropped a value that this time needs. Add an older backup to the sources, or choose a later time.`
        throw new CipherlogError('ERR_BACKUP_TIME', message, { details: { namespace } })
      }
      const { machine, application } = registry.namespace(namespace) ?? {}
      if (key === undefined || machine !== 'kv' || application !== undefined)
        throw log.cut(leaf, `no source has its ciphertext, and the rules can leave out only a value that has a name`)
      const name = key.slice(namespace.length + 1)
      const owner = serving.find(({ ledger }) =>
        rangeContains(ledger.role.kept!, routingKeyOf(namespace, fromHex(name))),
      )!
      names.get(owner)!.set(key, [namespace, fromHex(name)])
      lost.push({ origin: owner.name.origin, namespace, name, position: `${log.name.origin}#${leaf}.${command}` })
    }
    for (const [log, own] of names) {
      const all = [...own.values()]
      while (all.length > 0) await log.settle({ names: all.splice(0, settledItemsMax.erasures) })
      await log.close()
    }
    return lost
  }
}

const namedMax = 20

export function gapsOfValues(lost: readonly LostValue[]): string[] {
  const named = lost
    .slice(0, namedMax)
    .map(
      ({ namespace, name, position }) =>
        `No source has the ciphertext at ${position}, so its name in ${namespace} (blinded: ${name}) is erased, with all its values.`,
    )
  return lost.length > namedMax ? [...named, `The same holds for ${lost.length - namedMax} further values.`] : named
}

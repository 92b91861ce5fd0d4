/**
 * An entry at which the software stops on every replica, and the operators who quarantine it. Each replica stops there
 * three times and pauses, while the log continues.
 */
import { decode, errorCode, fromHex, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { entryKinds, group0, logEntry } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import type { CommittedEntry, GroupMember } from '@cipherlog/server/pipeline'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import type { SimulatedClient, WorkloadWorld } from './workload.ts'

const pauseMs = 300

/** The software's error at the entry. */
export class PoisonError extends Error {}

export class Poison {
  #wanted: 'nowhere' | 'in the root log' | 'in a group' = 'nowhere'
  /** By hex of the group: highest index of the entries that any replica was given to apply. */
  readonly #highestIndex = new Map<string, number>()
  readonly #infected = new WeakSet<object>()
  #entry: { readonly group: string; readonly index: number; readonly digest: Uint8Array } | undefined

  /**
   * Called with entries that a replica is about to apply. The first new bundle after the faults began becomes the
   * poisoned entry.
   */
  handedOut(log: Uint8Array, entries: readonly CommittedEntry[]): void {
    const group = toHex(log)
    const highest = this.#highestIndex.get(group) ?? 0
    const found = entries.find(({ index, kind }) => index > highest && kind === entryKinds.commandBundle)
    this.#highestIndex.set(group, Math.max(highest, entries.at(-1)?.index ?? 0))
    const isWanted = this.#wanted === (group === toHex(group0) ? 'in the root log' : 'in a group')
    if (!isWanted || this.#entry !== undefined || found === undefined) return
    const [signed] = decode(logEntry, found.payload)
    this.#entry = { group, index: found.index, digest: sha256(signed) }
  }

  /** Makes a ledger throw {@link PoisonError} when it applies the poisoned entry, unless that is quarantined. */
  infect(ledger: GroupMember['ledger']): void {
    if (this.#infected.has(ledger)) return
    this.#infected.add(ledger)
    const apply = ledger.apply.bind(ledger)
    ledger.apply = (kind, plan, proofsGood, stamp) => {
      const entry = this.#entry
      const isPoisoned = entry?.index === stamp.logIndex && entry.group === toHex(ledger.group)
      if (isPoisoned && !ledger.isQuarantined(entry)) throw new PoisonError()
      return apply(kind, plan, proofsGood, stamp)
    }
  }

  /** Runs until the entry is quarantined, if needed after the faults have ended. */
  async setAside(world: WorkloadWorld, replicas: readonly SimulatedReplica[], client: SimulatedClient): Promise<void> {
    const { counts, blueprint, busy, manyLogs } = world
    this.#wanted = manyLogs ? 'in a group' : 'in the root log'
    while (busy() || this.#entry !== undefined) {
      await client.sleep(pauseMs)
      if (this.#entry === undefined) continue
      const { group, index } = this.#entry
      const members = replicas.flatMap(({ running }) => running?.groups.find(group) ?? [])
      // An earlier attempt may have succeeded although its outcome was unknown. Then no replica is paused any more.
      if (members.some(({ ledger }) => ledger.appliedIndex >= index)) return
      const paused = members.map(({ replica }) => replica.status().paused).find(Boolean)
      if (paused?.digest === undefined) continue
      try {
        const operator = new Operator(await client.log(), { signers: [blueprint.operator] })
        await operator.quarantine({ group, index: paused.index, digest: fromHex(paused.digest) })
        counts.add('entry set aside')
        return
      } catch (error) {
        const code = errorCode(error) ?? ''
        // After an earlier attempt has succeeded, the group can end during this one.
        if (code.startsWith('ERR_QUARANTINE_') || code === 'ERR_GROUP_ENDED') counts.add(`operator saw ${code}`)
        else client.expected(error)
      }
    }
    this.#wanted = 'nowhere'
  }
}

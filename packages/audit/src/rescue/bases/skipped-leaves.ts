/** Reads the few leaves before the bases that a rescue cannot do without. */
import { concatBytes, decode, emptyBytes, equalBytes, readU64, toHex, writeU64 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { batchRecord, leafKinds, leafRecord, splitBodies, verdicts, zeroedCommands } from '@cipherlog/format'
import { transactionMsMax } from '@cipherlog/format/transaction'
import { liveValues, neededEnvelopes, putPrepared } from '@cipherlog/machine'
import { kindOf } from '../../leaf-check.ts'
import type { Tables } from '../../store/tables.ts'
import type { ClusterReplay } from '../cluster-replay.ts'
import { descendantsOf, RebuiltLog, type Lineage } from '../rebuilt-log.ts'
import { bundleIn } from '../trail-copy.ts'
import type { BaseChoice } from './base-choice.ts'
import type { ProvenLeaves } from './proven-leaves.ts'
import type { BegunLog } from './skipped-logs.ts'

/** The rescue compares the erasures of the last ten minutes. The rest allows for transactions and for clocks that differ. */
const lookBackMs = 15 * 60_000

const timeOf = (record: Uint8Array): number =>
  (kindOf(record) === leafKinds.batchRecord ? decode(batchRecord, record) : decode(leafRecord, record)).logTime

/** A base lacks what has expired by its time, so a time in the future would drop live values unnoticed. @throws Restart */
export async function checkTimeOfBase({ base, held, trail, ledger }: RebuiltLog, now = 0): Promise<void> {
  const { treeSize, time, rejected } = base!
  const timeMax = held > treeSize ? timeOf(await trail.readEntry(treeSize)) : Math.max(now, ledger.logTime)
  if (time > timeMax) throw rejected('its time is later than that of the log')
}

/**
 * Shows the rescue the transactions and erasures shortly before the end of each group, as far as they lie before the bases. It then
 * finishes the logs as it would after a replay of everything.
 */
export async function lookBack(cluster: ClusterReplay, until = Infinity): Promise<void> {
  if (cluster.root.ledger.directory === undefined) return
  const since = cluster.serving.reduce(
    (time, { ledger }) =>
      Math.min(time, ledger.logTime, ...ledger.locks.all.map((lock) => lock.deadline - transactionMsMax)),
    until,
  )
  const start = cluster.options.sources.policy.groupStarts.at(-1)?.start.startedAt ?? 0
  for (const log of [...cluster.current, ...cluster.skipped.values()]) {
    if (log.before === undefined) continue
    const end = log instanceof RebuiltLog ? log.before.treeSize : log.end.treeSize
    // Logs from before the last restore were finished by it.
    const from = await firstSince(log.before, end, Math.max(start, since - lookBackMs))
    for (let index = from; index < end; index++) {
      const { verified } = await log.before.leaf(index)
      const { kind, signed, body, decided } = verified
      if (kind === leafKinds.batchRecord) continue
      cluster.note(log, index, verified)
      if (decided[0] === verdicts.prepared && log instanceof RebuiltLog && log.ledger.locks.of(sha256(signed)))
        putPrepared(log.state, sha256(signed), { signed, body: body! })
      await cluster.options.tables.settle()
    }
    log.before.release()
  }
}

/** The first of `end` leaves whose log time is not before a time. */
async function firstSince(leaves: ProvenLeaves, end: number, time: number): Promise<number> {
  const isEarlier = async (index: number): Promise<boolean> => timeOf(await leaves.readEntry(index)) < time
  // It steps back from the end, so that it reads no leaf that is far older than those it looks for.
  let [low, high] = [end - 1, end]
  for (let step = 1; low >= 0 && !(await isEarlier(low)); step *= 2) [low, high] = [low - step, low]
  for (low = Math.max(-1, low); high - low > 1;) {
    const middle = Math.floor((low + high) / 2)
    if (await isEarlier(middle)) low = middle
    else high = middle
  }
  return high
}

const keyOf = (...numbers: number[]): Uint8Array => {
  const key = new Uint8Array(8 * numbers.length)
  for (const [i, number] of numbers.entries()) writeU64(key, 8 * i, number)
  return key
}
const marked = Uint8Array.of(1)

async function leafOf(log: RebuiltLog | BegunLog, index: number) {
  if (index < (log.before?.treeSize ?? 0)) return log.before!.leaf(index)
  const { trail } = log
  return {
    record: await trail.readEntry(index),
    signed: await trail.readSigned(index),
    body: await trail.readBody(index),
  }
}

/** Proves that the sources have the ciphertext of every value that a read would return. @throws Restart */
export async function proveValues(cluster: ClusterReplay, choice: BaseChoice, tables: Tables, now = 0): Promise<void> {
  const logs = [...cluster.logs.values(), ...cluster.skipped.values()]
  const entries = cluster.root.ledger.directory?.entries ?? []
  const numbers = new Map<number, number>()
  for (const [i, { name }] of logs.entries()) {
    // A restored root log without data counts its own generations, so a group may have the same number.
    const holder = entries.find(({ generation }) => generation === name.generation)
    if (holder === undefined || toHex(holder.group) === name.group) numbers.set(name.generation, i)
  }
  const positions = tables.create()
  for (const log of cluster.serving) {
    for await (const { generation = 0, leaf, command } of liveValues(log, Math.max(now, log.ledger.logTime))) {
      positions.put(keyOf(numbers.get(generation)!, leaf, command), marked)
      await tables.settle()
    }
  }
  let last: { readonly key: Uint8Array; readonly zeroed: ReadonlySet<number> } | undefined
  for await (const [key] of positions.iterate(emptyBytes)) {
    const [log, index] = [logs[readU64(key, 0)]!, readU64(key, 8)]
    if (last === undefined || !equalBytes(last.key, key.subarray(0, 16))) {
      const { signed, body } = await leafOf(log, index)
      const { heads } = bundleIn(signed)
      last = {
        key: key.slice(0, 16),
        zeroed: new Set(zeroedCommands(heads, splitBodies(heads, body!, ['ciphertext', 'proof']))),
      }
    }
    if (last.zeroed.has(readU64(key, 16)))
      throw choice.allRejected(`no source has the value at ${log.name.origin}#${index}`)
  }
}

/** Finds the digests that writers have signed for the wraps of older envelopes. The state names their leaves, but not their logs. */
export async function findWrapDigests(cluster: ClusterReplay, tables: Tables): Promise<void> {
  const logs = [...cluster.logs.values(), ...cluster.skipped.values()].filter(({ before }) => before !== undefined)
  const reaches = (log: Lineage, other: Lineage): boolean => descendantsOf(log).has(other)
  for (const serving of cluster.serving) {
    const wanted = tables.create()
    for await (const { id, leaf } of neededEnvelopes(serving.state)) {
      wanted.put(concatBytes(keyOf(leaf), id), marked)
      await tables.settle()
    }
    const lineage = logs.filter((log) => log.name.group === cluster.root.name.group || reaches(log, serving))
    for (const { before } of lineage) {
      for await (const [key] of wanted.iterate(emptyBytes)) {
        const [index, id] = [readU64(key, 0), key.subarray(8)]
        if (index >= before!.treeSize) break
        if (cluster.wrapDigests.get(toHex(id)) !== undefined) continue
        const { record, signed } = await before!.leaf(index)
        if (kindOf(record) === leafKinds.commandBundle)
          cluster.noteWraps(bundleIn(signed), decode(leafRecord, record).verdicts!)
        await tables.settle()
      }
      before!.release()
    }
  }
}

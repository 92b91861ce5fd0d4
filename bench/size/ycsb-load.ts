/**
 * The workloads of YCSB (Cooper et al., "Benchmarking Cloud Serving Systems with YCSB", SoCC 2010) on Cipherlog.
 * etcd-ycsb/main.go is the same load on etcd. Every answer is checked: its fields, and that it is not older than a write that was
 * acknowledged before the read.
 */
import { randomUUID } from 'node:crypto'
import type { Kv } from '@cipherlog/client'
import { closedLoop, type CallFigures } from '../closed-loop.ts'
import { inNewProcess } from './new-process.ts'
import { below, checkRecord, largeNote, nameOf, recordOf, repeat, valueOf, type MixedRecord } from './records.ts'
import type { Deployment } from './software.ts'

export interface Workload {
  readonly title: string
  /** The share of calls that write. */
  readonly writes: number
  /** `cached` chooses among the first tenth that was written, after it has read all of those. */
  readonly keys: 'uniform' | 'zipfian' | 'cached'
  /** Reads are scans of 1 to 100 records in an ordered namespace, and writes insert. */
  readonly scans: boolean
  readonly callers: number
  /** Puts write 1,000 bytes instead of an object. */
  readonly raw: boolean
  /** Each record is its own subject. With `new`, every put has a new name, and so creates a key. */
  readonly subjects?: 'known' | 'new'
  /** Each window starts a new process. Only uniform gets can do that. */
  readonly isCold?: boolean
}

export interface Window extends Workload {
  readonly records: number
  readonly ms: number
}

export type WindowFigures = Pick<CallFigures, 'calls' | 'callsPerSecond' | 'p50Ms' | 'p99Ms'>

export function namespaceOf({ scans, subjects }: Workload): string {
  if (subjects !== undefined) return 'people'
  return scans ? 'ordered' : 'blinded'
}

const optionsOf = ({ subjects }: Workload, name: string) => subjects && { subject: name }

/** Two primes scatter the order of writing and the popular records over the names. */
const [writingStride, rankStride] = [1_000_003, 7_368_787]

export async function fill(deployment: Deployment, workload: Workload, records: number): Promise<void> {
  await deployment.createKv(namespaceOf(workload), workload.scans ? { ordered: true } : {})
  const kv = deployment.owner.kv<MixedRecord>(namespaceOf(workload))
  const put = (name: string) => kv.put(name, recordOf(name, largeNote), optionsOf(workload, name))
  await repeat(records, 256, (i) => put(nameOf((i * writingStride) % records)))
  await (await put(nameOf(0))).receipt()
}

/**
 * Connects a client to the leader, which gets the load on etcd too. A client that will read first meets every bundle, because its
 * rate would otherwise depend on how far it gets within a window.
 * @returns a function that runs one window.
 */
export async function prepareWindow(
  deployment: Deployment,
  window: Window,
  getOptions: Parameters<Kv['get']>[1],
): Promise<() => Promise<WindowFigures>> {
  const { writes, keys, scans, callers, raw, records, ms } = window
  const { replicas } = await deployment.owner.status()
  const leaderFirst = replicas.toSorted(
    (a, b) => Number(b.status?.role === 'leader') - Number(a.status?.role === 'leader'),
  )
  const endpoints = leaderFirst.map(({ endpoint }) => endpoint)
  if (window.isCold === true) {
    return async () =>
      (await inNewProcess(deployment, { namespace: namespaceOf(window), endpoints, records, callers, ms })).gets!
  }
  const log = await deployment.connect(endpoints)
  const [kv, ofBytes] = [log.kv<MixedRecord>(namespaceOf(window)), log.kv(namespaceOf(window))]
  if (keys === 'cached') await repeat(records / 10, 256, (i) => kv.get(nameOf((i * writingStride) % records)))
  else if (writes < 1) await kv.page({ limit: records })
  else if (window.subjects === 'known')
    await repeat(records, 256, (i) => kv.put(nameOf(i), recordOf(nameOf(i), largeNote), optionsOf(window, nameOf(i))))
  const choose = chooserOf(window)
  const acknowledged = new Map<string, number>()
  const orderOf = ({ leaf, command }: { leaf: number; command: number }): number => leaf * 256 + command
  const put = async (name: string): Promise<void> => {
    const order = orderOf(
      await (raw ? ofBytes.put(name, valueOf(name)) : kv.put(name, recordOf(name, largeNote), optionsOf(window, name))),
    )
    acknowledged.set(name, Math.max(acknowledged.get(name) ?? 0, order))
  }
  const get = async (name: string): Promise<void> => {
    const orderMin = acknowledged.get(name) ?? 0
    const read = await kv.get(name, getOptions)
    checkRecord(recordOf(name, largeNote), read?.value)
    if (orderOf(read!) < orderMin) throw new Error(`stale value of ${name}`)
  }
  const call = (): Promise<void> => {
    if (Math.random() < writes)
      return put(scans || window.subjects === 'new' ? `${nameOf(below(records))}+${randomUUID()}` : nameOf(choose()))
    return scans ? scan(kv, choose(), records) : get(nameOf(choose()))
  }
  return () => closedLoop({ callers, ms, callsMax: Infinity }, call)
}

async function scan(kv: Kv<MixedRecord>, first: number, records: number): Promise<void> {
  const limit = 1 + below(100)
  // etcd 3.4 visits every key of a range whatever the limit, so both sides name the end.
  const { entries } = await kv.page({ from: nameOf(first), to: nameOf(first + limit), limit })
  let next = first
  for (const { name, value } of entries) {
    checkRecord(recordOf(name, largeNote), value)
    if (!name.includes('+') && name !== nameOf(next++)) throw new Error(`wrong scan from ${nameOf(first)}`)
  }
  if (entries.length !== limit && next !== records) throw new Error(`short scan from ${nameOf(first)}`)
}

function chooserOf({ keys, records }: Window): () => number {
  if (keys === 'uniform') return () => below(records)
  if (keys === 'cached') return () => (below(records / 10) * writingStride) % records
  const sums = new Float64Array(records)
  for (let i = 0; i < records; i++) sums[i] = (sums[i - 1] ?? 0) + (i + 1) ** -0.99
  return () => {
    const wanted = Math.random() * sums[records - 1]!
    let [low, high] = [0, records - 1]
    while (low < high) {
      const middle = (low + high) >> 1
      if (sums[middle]! < wanted) low = middle + 1
      else high = middle
    }
    return (low * rankStride) % records
  }
}

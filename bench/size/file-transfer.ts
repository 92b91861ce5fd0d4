/** One transfer of the bench `files`. It has a process of its own, so that it cannot reuse the memory of earlier work. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { ReadableStream as NodeStream } from 'node:stream/web'
import { setTimeout as sleep } from 'node:timers/promises'
import type * as client from '@cipherlog/client'
import { percentile } from '../bench.ts'
import { cpuSecondsOf } from '../cpu.ts'

export interface Order {
  /** The module of an SDK and its cluster folder, or the address of a NATS server. */
  readonly store:
    | { readonly sdk: string; readonly folder: string; readonly passphrase: string }
    | { readonly nats: string }
  readonly direction: 'upload' | 'download'
  readonly namespace: string
  readonly name: string
  readonly megabytes: number
  /** The processes of the servers. */
  readonly pids: readonly number[]
}

export type Transfer = typeof result

interface Store {
  putSmall(value: number): Promise<unknown>
  upload(chunks: Iterable<Uint8Array>): Promise<{ readonly size: number }>
  download(): Promise<AsyncIterable<Uint8Array>>
  close(): Promise<void>
}

const { store: where, direction, namespace, name, megabytes, pids } = JSON.parse(process.argv[2]!) as Order
const store = await ('nats' in where ? openNats(where.nats) : openCipherlog(where.sdk, where.folder, where.passphrase))

async function openCipherlog(sdk: string, folder: string, passphrase: string): Promise<Store> {
  const { Cipherlog } = (await import(sdk)) as typeof client
  const log = await Cipherlog.open(folder, { passphrase })
  const files = log.files(namespace)
  return {
    putSmall: (value) => log.kv(namespace).put('small', value),
    upload: (chunks) => files.put(name, chunks),
    download: async () => (await files.get(name))!.stream(),
    close: () => log.close(),
  }
}

async function openNats(address: string): Promise<Store> {
  const { connect } = await import('@nats-io/transport-node')
  const { jetstream } = await import('@nats-io/jetstream')
  const { Objm } = await import('@nats-io/obj')
  const connection = await connect({ servers: address })
  const streams = jetstream(connection, { timeout: 60_000 })
  const objects = await new Objm(streams).open(namespace)
  return {
    putSmall: (value) => streams.publish('small', String(value)),
    upload: (chunks) =>
      objects.put(
        { name, options: { max_chunk_size: 500_000 } },
        NodeStream.from(chunks) as ReadableStream<Uint8Array>,
      ),
    download: async () => (await objects.get(name))!.data,
    close: () => connection.close(),
  }
}

/** @returns the delays in milliseconds, in ascending order. */
async function putWhile(continues: (count: number) => boolean): Promise<number[]> {
  const delays: number[] = []
  while (continues(delays.length)) {
    const start = performance.now()
    await store.putSmall(delays.length)
    delays.push(performance.now() - start)
    await sleep(50)
  }
  return delays.sort((a, b) => a - b)
}

/** Each chunk is a new buffer, as those of a file's stream are. */
function* source(): Generator<Uint8Array> {
  const chunk = randomBytes(62_500)
  for (let i = 0; i < 16 * megabytes; i++) yield Buffer.from(chunk)
}

async function transfer(): Promise<number> {
  if (direction === 'upload') return (await store.upload(source())).size
  let bytes = 0
  for await (const chunk of await store.download()) bytes += chunk.length
  return bytes
}

const alone = await putWhile((count) => count < 20)
const serverSecondsBefore = await cpuSecondsOf(pids)
const [rssBefore, cpuBefore, start] = [process.memoryUsage.rss(), process.cpuUsage(), performance.now()]
let rssMax = rssBefore
let end: number | undefined
const sampling = setInterval(() => (rssMax = Math.max(rssMax, process.memoryUsage.rss())), 20)
const [bytes, beside] = await Promise.all([
  transfer().finally(() => (end = performance.now())),
  putWhile(() => end === undefined),
])
clearInterval(sampling)
assert.equal(bytes, megabytes * 1e6)
const { user, system } = process.cpuUsage(cpuBefore)
const result = {
  megabytesPerSecond: (megabytes * 1000) / (end! - start),
  cpuMsPerMegabyte: (user + system) / 1000 / megabytes,
  serverCpuMsPerMegabyte: (((await cpuSecondsOf(pids)) - serverSecondsBefore) * 1000) / megabytes,
  furtherMegabytes: (rssMax - rssBefore) / 1e6,
  putAloneMs: percentile(alone, 0.5),
  putMs: percentile(beside, 0.5),
  putMsMax: beside.at(-1)!,
}
process.stdout.write(JSON.stringify(result))
await store.close()

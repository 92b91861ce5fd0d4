/** One transfer of the bench `files`. It has a process of its own, so that it cannot reuse the memory of earlier work. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { Cipherlog } from '@cipherlog/client'
import { percentile } from '../bench.ts'

export type Transfer = typeof result

const [direction, namespace, name, size] = process.argv.slice(2) as [string, string, string, string]
const megabytes = Number(size)
const log = await Cipherlog.open()
const files = log.files(namespace)

/** @returns the delays in milliseconds, in ascending order. */
async function putWhile(continues: (count: number) => boolean): Promise<number[]> {
  const delays: number[] = []
  while (continues(delays.length)) {
    const start = performance.now()
    await log.kv(namespace).put('small', delays.length)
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
  if (direction === 'upload') return (await files.put(name, source())).size
  let bytes = 0
  for await (const chunk of (await files.get(name))!.stream()) bytes += chunk.length
  return bytes
}

const alone = await putWhile((count) => count < 20)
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
  furtherMegabytes: (rssMax - rssBefore) / 1e6,
  putAloneMs: percentile(alone, 0.5),
  putMs: percentile(beside, 0.5),
  putMsMax: beside.at(-1)!,
}
process.stdout.write(JSON.stringify(result))
await log.close()

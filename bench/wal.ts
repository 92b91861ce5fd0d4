/**
 * Appends through the write-ahead log, in groups of several sizes, against a baseline: the same payload bytes written
 * with one `writev` and synced with one `fdatasync`, to a file whose length was set before, as the log does it.
 */
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { systemRandom } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { createFileWal, type WalEntry } from '@cipherlog/storage'
import { inTurns, type Bench, type BenchContext } from './bench.ts'
import { measured, ratio, type Cell } from './report.ts'

const payloadBytes = 512
const group = new Uint8Array(16)
const bundleKind = 3

export const wal: Bench = {
  name: 'wal',
  about: 'appends through the write-ahead log, against writev and fdatasync of the same bytes',
  async run(context) {
    const rows: Cell[][] = []
    for (const entries of context.quick ? [1, 16] : [1, 16, 256, 4_096]) rows.push(await measureGroup(entries, context))
    return [
      {
        title: `Appends of entries of ${payloadBytes} bytes, synced`,
        columns: [
          'entries per append',
          'log, ms per append',
          'writev and fdatasync, ms',
          'log / floor',
          'log, MB per second',
        ],
        rows,
        notes: [
          'One append after the other. The log also checks the SHA-256 of each payload and writes a header and checksums ' +
            'beside it. An append of up to 64 KiB is synced in two files at the same time. A longer one is synced first, ' +
            'and then a second copy of its headers.',
        ],
      },
    ]
  },
}

async function measureGroup(entries: number, { folder, scope, rounds, quick, say }: BenchContext): Promise<Cell[]> {
  const appends = quick ? 4 : Math.max(32, Math.min(512, 65_536 / entries))
  const payloads = Array.from({ length: entries }, () => systemRandom.bytes(payloadBytes))
  const digests = payloads.map(sha256)
  const log = await createFileWal(join(folder, `wal-${entries}`), {
    identity: { cluster: new Uint8Array(32), peerId: new Uint8Array(16) },
  })
  scope.defer(() => log.close())
  await log.open()
  const file = await open(join(folder, `raw-${entries}`), 'w')
  scope.defer(() => file.close())
  const bytes = entries * payloadBytes
  await file.truncate(bytes * appends * (rounds + 1))

  let index = 0
  const appendAll = async (): Promise<void> => {
    for (let n = 0; n < appends; n++) {
      const batch = payloads.map((payload, i): WalEntry => {
        const digest = digests[i]!
        return { ref: { term: 1, index: ++index, kind: bundleKind, time: 1, bytes: payloadBytes, digest }, payload }
      })
      await log.append({ group, entries: batch, fencingTerm: 1 })
    }
  }
  let position = 0
  const writeAll = async (): Promise<void> => {
    for (let n = 0; n < appends; n++) {
      // A copy of its own, because more buffers than IOV_MAX do not go in one call.
      await file.writev([Buffer.concat(payloads)], position)
      position += bytes
      await file.datasync()
    }
  }
  const times = { log: [] as number[], raw: [] as number[] }
  const timed = (side: keyof typeof times, run: () => Promise<void>) => async (): Promise<void> => {
    const start = performance.now()
    await run()
    times[side].push((performance.now() - start) / appends)
  }
  say(`${appends} appends of ${entries}`)
  await appendAll()
  await writeAll()
  for (let round = 0; round < rounds; round++) await inTurns(round, [timed('log', appendAll), timed('raw', writeAll)])
  const [ours, raw] = [measured(times.log), measured(times.raw)]
  return [String(entries), ours, raw, ratio(ours, raw), measured(times.log.map((ms) => bytes / 1_000 / ms))]
}

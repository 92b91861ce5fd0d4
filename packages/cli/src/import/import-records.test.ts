import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { importRecords, type ImportRecord } from './import-records.ts'

async function* records(count: number, size = 10): AsyncGenerator<ImportRecord[]> {
  const all = Array.from({ length: count }, (_, i) => ({ number: i + 1, size }))
  for (let at = 0; at < count; at += 1000) yield all.slice(at, at + 1000)
}

const complete = { duplicates: 0, failed: undefined, interrupted: false }

function journal() {
  const [before, after]: [number[], number[]] = [[], []]
  const onWritten = async ({ number }: ImportRecord, afterFailure: boolean): Promise<void> => {
    await nextTurn()
    ;(afterFailure ? after : before).push(number)
  }
  return { before, after, onWritten }
}

test('importRecords() submits records concurrently, in order, and within its limits', async () => {
  for (const [size, most] of [
    [10, 768],
    [16 * 1024 * 1024, 2],
  ] as const) {
    let [open, widest] = [0, 0]
    const handedIn: number[] = []
    const { before, onWritten } = journal()
    const write = async ({ number }: ImportRecord) => {
      handedIn.push(number)
      widest = Math.max(widest, ++open)
      await nextTurn()
      open--
      return { position: `log#${number}`, duplicate: false }
    }
    const outcome = await importRecords(records(2000, size), {
      write,
      onWritten,
      signal: new AbortController().signal,
    })
    expect(outcome).toEqual({ ...complete, written: 2000, last: 'log#2000' })
    expect(handedIn).toEqual(Array.from({ length: 2000 }, (_, i) => i + 1))
    expect(before).toEqual(handedIn)
    expect(widest).toBeGreaterThan(1)
    expect(widest).toBeLessThanOrEqual(most)
  }
})

test('importRecords() stops at a refusal, and reports which later records are on the log', async () => {
  const refusal = new Error('too large')
  const { before, after, onWritten } = journal()
  const write = async ({ number }: ImportRecord) => {
    await nextTurn()
    if (number === 4 || number === 6) throw refusal
    return { position: `log#${number}`, duplicate: false }
  }
  const outcome = await importRecords(records(7), { write, onWritten, signal: new AbortController().signal })
  expect(outcome).toMatchObject({ written: 5, failed: { record: { number: 4 }, error: refusal }, interrupted: false })
  expect([before, after]).toEqual([
    [1, 2, 3],
    [5, 7],
  ])
})

test('importRecords() waits for submitted records after a read error or an interruption', async () => {
  const unreadable = new Error('disk')
  async function* broken(): AsyncGenerator<ImportRecord[]> {
    yield* records(3)
    throw unreadable
  }
  const write = async ({ number }: ImportRecord) => (
    await nextTurn(),
    { position: `log#${number}`, duplicate: number === 1 }
  )
  const first = journal()
  const outcome = await importRecords(broken(), { write, ...first, signal: new AbortController().signal })
  expect(outcome).toMatchObject({ written: 2, duplicates: 1, failed: { record: undefined, error: unreadable } })

  const stop = new AbortController()
  async function* interrupted(): AsyncGenerator<ImportRecord[]> {
    yield* records(2)
    stop.abort()
    throw stop.signal.reason
  }
  const second = journal()
  expect(await importRecords(interrupted(), { write, ...second, signal: stop.signal })).toEqual({
    ...complete,
    written: 1,
    duplicates: 1,
    last: 'log#2',
    interrupted: true,
  })
  expect(second.before).toEqual([1, 2])
})

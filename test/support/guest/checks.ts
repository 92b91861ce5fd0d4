/** Uploads and concurrent reads in the `kv` namespace `scans`. They need no test runner and no timer, so any host can run them. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createReadStream, writeFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import type { Cipherlog, FileSource } from 'cipherlog'

const text = 'a line of the file\n'.repeat(32_000)
const path = 'source.txt'
writeFileSync(path, text)

async function* bytesOf(source: AsyncIterable<unknown>, end = ''): AsyncGenerator<Uint8Array> {
  for await (const each of source) yield Buffer.from(`${String(each)}${end}`)
}

async function requireStored(log: Cipherlog, expected: string): Promise<void> {
  const file = (await log.files('scans').get('file'))!
  assert.equal(file.size, expected.length)
  assert.ok((await new Response(file.stream()).text()) === expected, 'the file has other bytes')
}

async function upload(log: Cipherlog, source: FileSource, expected = text): Promise<void> {
  await log.files('scans').put('file', source)
  await requireStored(log, expected)
}

/** The first one meets the first import of the upload's code. */
export const checks: Record<string, (log: Cipherlog) => Promise<void>> = {
  'put stores the output of a child': (log) => upload(log, bytesOf(spawn('echo', ['brief']).stdout), 'brief\n'),
  'put stores all lines': (log) => upload(log, bytesOf(createInterface({ input: createReadStream(path) }), '\n')),
  async 'put stores streams and blobs'(log) {
    await upload(log, createReadStream(path))
    await upload(log, new Blob(['blob']), 'blob')
    await upload(log, new Blob(['stream']).stream(), 'stream')
    await upload(log, new Response('body').body!, 'body')
  },
  async 'put keeps the file if its source fails or has been read'(log) {
    const files = log.files('scans')
    await upload(log, Buffer.from('kept'), 'kept')
    await assert.rejects(files.put('file', bytesOf(createReadStream('missing'))), { code: 'ENOENT' })
    const [drained, peeked, begun] = [new Response(text).body!, new Blob([text]).stream(), createReadStream(path)]
    await once(begun, 'readable')
    begun.read(100)
    await drained.pipeTo(new WritableStream())
    const reader = peeked.getReader()
    await reader.read()
    reader.releaseLock()
    for (const source of [drained, peeked, begun]) await assert.rejects(files.put('file', source), /has been read/)
    begun.destroy()
    await requireStored(log, 'kept')
  },
  async 'concurrent gets and a long list return every value'(log) {
    const kv = log.kv<number>('scans', { partition: 'numbers' })
    const numbers = Array.from({ length: 600 }, (_, i) => i)
    await Promise.all(numbers.map((i) => kv.put(`${i}`, i)))
    for (const count of [2, 1, 7, 300, 1]) {
      const some = numbers.slice(0, count)
      assert.deepEqual(await Promise.all(some.map(async (i) => (await kv.get(`${i}`))?.value)), some)
    }
    const listed = new Set<number>()
    for await (const { value } of kv.list()) listed.add(value)
    assert.deepEqual(listed, new Set(numbers))
  },
}

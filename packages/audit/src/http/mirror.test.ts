import { toBase64, utf8ToString } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { mirroredTrails } from './mirror.ts'

const folder = `${'a'.repeat(16)}/${'b'.repeat(32)}/3`
const checkpoint = `test.example/${folder}\n2\n${toBase64(new Uint8Array(32))}\n\n— a ${toBase64(new Uint8Array(68))}\n`
const index = { version: 1, root: { checkpoint }, older: [], groups: [{ checkpoint }] }

/** A bucket that may not be listed answers 403 for a missing object. */
function open(objects: Readonly<Record<string, string>>, asked: string[] = []) {
  const fetchObject: typeof fetch = (url) => {
    const path = (url as string).replace('https://bucket.test/', '')
    asked.push(path)
    return Promise.resolve(new Response(objects[path], { status: path in objects ? 200 : 403 }))
  }
  const { signal } = new AbortController()
  const options = { fetch: fetchObject, signal, wait: () => Promise.resolve(), onSilence: () => {} }
  return mirroredTrails('https://bucket.test', options)
}

test('a mirror is read with the checkpoints of its index, and is not asked for bodies', async () => {
  const asked: string[] = []
  const objects = {
    'logs.json': JSON.stringify(index),
    [`${folder}/checkpoint`]: 'newer',
    [`${folder}/tile/0/000.p/2`]: 'abc',
  }
  const { trail, groups } = (await open(objects, asked))!
  expect(groups).toMatchObject([{ id: 'b'.repeat(32), generation: 3 }])
  const files = await trail.list()
  expect(utf8ToString(await trail.read('checkpoint', 0, files[0]!.bytes!))).toBe(checkpoint)
  expect(files.map(({ path }) => path).join()).not.toContain('body')
  expect([await trail.sizeOf!('tile/0/000'), await trail.sizeOf!('tile/0/000.p/2')]).toEqual([undefined, 3])
  expect(asked).not.toContain(`${folder}/checkpoint`)
})

test('a host without an index is not treated as a mirror', async () => {
  expect([await open({}), await open({ 'logs.json': '<html>' })]).toEqual([undefined, undefined])
})

test.each([
  '{"version":1',
  ...[
    { version: 2 },
    { root: null },
    { groups: 5 },
    { older: [{ checkpoint, witnessed: 5 }] },
    { root: { checkpoint: 'test.example/../../0\n' } },
  ].map((change) => JSON.stringify({ ...index, ...change })),
])('a malformed index is refused (%#)', async (text) => {
  await expect(open({ 'logs.json': text })).rejects.toMatchObject({ code: 'ERR_AUDIT_SOURCE' })
})

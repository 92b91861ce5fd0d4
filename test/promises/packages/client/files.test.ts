/** Files on a log in memory. The model test adds groups, key changes, retention and restores. */
import { hash, randomBytes } from 'node:crypto'
import { createReadStream, statSync } from 'node:fs'
import { EventEmitter, on, once } from 'node:events'
import { createInterface } from 'node:readline'
import { PassThrough, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { CipherlogError, ProposalOutcomeUnknownError } from '@cipherlog/core'
import { expect, onTestFinished, test, vi } from 'vitest'
import { ConfirmingReplicas } from '../../../../packages/client/src/fixtures/confirming.fixture.ts'
import { allOf } from '../../../../packages/client/src/fixtures/many-values.fixture.ts'
import { testGenesis } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { RejectedError } from '../../../../packages/client/src/model/errors.ts'
import { Reader } from '../../../../packages/client/src/read/reader.ts'
import type { FilePutOptions, Files } from '../../../../packages/client/src/files/files.ts'
import { fileBytesMax, partBytes } from '../../../../packages/value/src/file-manifest.ts'
import { Layout } from '../../../../packages/client/src/files/layout.ts'
import { leaseMs, smallBytesMax } from '../../../../packages/client/src/files/upload.ts'

const small = Buffer.from('a small file')
const onePart = randomBytes(partBytes)
async function started() {
  const world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  const { testLog } = world
  const connect = async () => {
    const { dial } = new ConfirmingReplicas(testLog)
    const log = await world.connect({ dial, readMsMax: 30_000, proposeMsMax: 30_000, registryMaxAgeMs: 100 * leaseMs })
    onTestFinished(() => log.close())
    return log
  }
  const log = await connect()
  /** The parts that are neither deleted nor erased. */
  const parts = async () => {
    const values = await allOf(log.kv('orders').list({ allPartitions: true }))
    return values.filter(({ value }) => value instanceof Uint8Array)
  }
  const wait = async (ms: number) => {
    testLog.clock.time += ms
    await log.log('audit').append('tick')
  }
  /** An upload whose source pauses after one part, until `finish` is called. */
  const paused = async (name: string, options: FilePutOptions = {}, by = log) => {
    const before = (await parts()).length
    const source = new Readable({ read: () => undefined })
    source.push(onePart)
    const outcome = by
      .files('orders')
      .put(name, source, options)
      .catch((error: unknown) => error)
    await expect.poll(async () => (await parts()).length).toBe(before + 1)
    const finish = () => (source.push(small), source.push(null), outcome)
    return { finish, outcome }
  }
  return { ...world, log, connect, files: log.files('orders'), parts, wait, paused }
}

const textOf = async (files: Files, name: string) => String(await buffer((await files.get(name))!.stream()))

test('a file comes back whole at each boundary of its parts, and replaces the parts of the one before', async () => {
  const { files, parts } = await started()
  for (const size of [8 * partBytes + 1, partBytes, partBytes - 1, 1, 0]) {
    const bytes = randomBytes(size)
    const progress = [0]
    const chunks = [bytes.subarray(0, 7), new Uint8Array(0), bytes.subarray(7)]
    const { position } = await files.put('a', chunks, { meta: { size }, onProgress: (done) => progress.push(done) })
    const file = (await files.get('a'))!
    expect(file).toMatchObject({ position, size, sha256: hash('sha256', bytes), meta: { size } })
    expect((await buffer(file.stream())).equals(bytes)).toBe(true)
    expect(progress.at(-1)).toBe(size)
    expect((await parts()).length).toBe(Math.ceil(size / partBytes))
  }
})

test('a small file at hand takes one leaf, as do its replacement and its deletion', async () => {
  const { log, testLog, parts } = await started()
  const files = log.files('orders', { partition: 'acme' })
  const leavesOf = async (call: () => Promise<unknown>) => {
    let leaves = 0
    testLog.intercept = (request, next) => (request.method === 'propose' && leaves++, next())
    await call()
    return leaves
  }
  // The first writes bring their envelopes.
  for (let i = 0; i < 2; i++) await files.put('first', small, { subject: 'ada' })
  await files.delete('first')
  const largest = onePart.subarray(0, smallBytesMax)
  for (const source of [small, new Blob([small]), new Uint8Array(0), Uint8Array.from(small).buffer, largest]) {
    const bytes = Buffer.from(await new Response(source).arrayBuffer())
    const put = () => files.put('a', source, { subject: 'ada', meta: 'x'.repeat(65_000) })
    expect(await leavesOf(put)).toBe(1)
    const { position, sha256 } = await put()
    const file = (await files.get('a'))!
    expect([file.position, file.sha256, sha256]).toEqual([position, sha256, hash('sha256', bytes)])
    expect((await buffer(file.stream())).equals(bytes)).toBe(true)
    expect(await parts()).toHaveLength(Math.sign(bytes.length))
  }
  expect(await leavesOf(() => files.delete('a'))).toBe(1)
  expect([await parts(), await files.sweep()]).toEqual([[], 0])
  expect(await leavesOf(() => files.put('a', onePart.subarray(0, smallBytesMax + 1), { subject: 'ada' }))).toBe(3)
})

test('a Blob that yields more than its size is stored whole', async () => {
  const { files } = await started()
  const chunks = [small, onePart, small]
  class Grown extends Blob {
    override stream = () => new Blob(chunks).stream()
  }
  await files.put('a', new Grown([small]))
  expect((await buffer((await files.get('a'))!.stream())).equals(Buffer.concat(chunks))).toBe(true)
})

test('the part of a small file has the subject and the expiry of the file', async () => {
  const { files, parts, testLog } = await started()
  for (const expiry of [{ expiresIn: leaseMs }, { expiresAt: testLog.clock.time + leaseMs }]) {
    await files.put('a', small, { subject: 'ada', ...expiry })
    const { subjectId, expiresAt } = (await files.get('a'))!
    expect([typeof subjectId, typeof expiresAt]).toEqual(['string', 'number'])
    expect(await parts()).toMatchObject([{ subjectId, expiresAt }])
  }
})

test.each(['name', 'subject'])('a small file is whole if the erasure of its %s overtakes its commit', async (what) => {
  const { connect, files, parts, testLog } = await started()
  const other = await connect()
  await files.put('a', Buffer.from('old'), { subject: 'ada' })
  let erasures = 0
  testLog.intercept = async ({ method }, next) => {
    if (method === 'propose' && erasures++ === 0)
      await (what === 'name' ? other.files('orders').erase('a') : other.eraseSubject('ada'))
    return next()
  }
  await files.put('a', small, { subject: 'ada' })
  expect([await textOf(files, 'a'), (await parts()).length]).toEqual([String(small), 1])
  await (what === 'name' ? files.erase('a') : other.eraseSubject('ada'))
  expect([await files.get('a'), await parts()]).toEqual([undefined, []])
})

test('each partition has its own files, apart from values, and a reader of a deleted file gets an error', async () => {
  const { log, files, parts } = await started()
  const ofTenant = log.files('orders', { partition: 'acme' })
  await log.kv('orders').put('é', 1)
  await files.put('é', small)
  await ofTenant.put('e\u0301', new Blob(['of acme']).stream())
  const listed = await allOf(files.list())
  expect(listed).toMatchObject([{ name: 'é', size: small.length }])
  expect([await files.delete('é'), await files.delete('é')]).toEqual([true, false])
  await expect(buffer(listed[0]!.stream())).rejects.toMatchObject({ code: 'ERR_FILE_GONE' })
  expect([await textOf(ofTenant, 'é'), (await log.kv('orders').get('é'))?.value]).toEqual(['of acme', 1])
  expect(await parts()).toHaveLength(1)
})

test.each(['leased', 'small'])(
  'of concurrent %s uploads under one condition, one wins and the others leave no parts',
  async (kind) => {
    const { files, parts } = await started()
    const { position: ifPosition } = await files.put('a', small, { ifAbsent: true })
    const texts = ['1', '2', '3', '4']
    const outcomes = await Promise.allSettled(
      texts.map((text) => files.put('a', kind === 'small' ? Buffer.from(text) : [Buffer.from(text)], { ifPosition })),
    )
    expect(texts.filter((_, i) => outcomes[i]!.status === 'fulfilled')).toEqual([await textOf(files, 'a')])
    await expect(files.put('a', small, { ifPosition: undefined })).rejects.toBeInstanceOf(RejectedError)
    await expect(files.delete('a', { ifPosition })).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
    expect(await parts()).toHaveLength(1)
  },
)

test('an upload that fails or is aborted keeps the old file, and deletes its parts', async () => {
  const { files, parts, paused } = await started()
  await files.put('a', small)
  await expect(files.put('a', createReadStream(`${import.meta.filename}.absent`))).rejects.toThrow('ENOENT')
  await expect(files.put('a', [onePart, onePart, 'text' as never])).rejects.toThrow('must be a Uint8Array')
  await expect(files.put('a', '' as never)).rejects.toThrow('must be a Uint8Array')
  const source = Readable.from([small, small])
  await expect(files.put('a', source, { meta: 'x'.repeat(70_000) })).rejects.toThrow('64 KiB')
  await expect.poll(() => source.destroyed).toBe(true)
  const stop = new AbortController()
  const { outcome } = await paused('a', { signal: stop.signal })
  stop.abort()
  expect(await outcome).toMatchObject({ code: 'ERR_ABORTED' })
  expect([await textOf(files, 'a'), (await parts()).length]).toEqual([String(small), 1])
})

test.each(['leased', 'small'])('a %s upload whose commit loses its answer keeps its parts', async (kind) => {
  const { files, testLog } = await started()
  const stop = new AbortController()
  const loseAnswer = () => {
    testLog.intercept = async ({ method }, next) => {
      const answer = await next()
      if (method !== 'propose' || stop.signal.aborted) return answer
      stop.abort()
      throw new ProposalOutcomeUnknownError()
    }
  }
  if (kind === 'small') await files.put('first', small).then(loseAnswer)
  const put = files.put('a', small, { signal: stop.signal, ...(kind === 'leased' && { onProgress: loseAnswer }) })
  await expect(put).rejects.toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN' })
  expect([await files.sweep(), await textOf(files, 'a')]).toEqual([0, String(small)])
})

test('a later upload deletes the parts of one whose lease has expired, which can then write nothing more', async () => {
  const { files, connect, parts, paused, wait } = await started()
  const { finish } = await paused('a')
  expect([await files.get('a'), await files.sweep(), (await parts()).length]).toEqual([undefined, 0, 1])
  await wait(leaseMs + 1000)
  await (await connect()).files('orders', { partition: 'other' }).put('b', [])
  expect((await parts()).length).toBe(0)
  expect(await finish()).toMatchObject({ code: 'ERR_FILE_ABANDONED' })
  expect([await files.get('a'), (await parts()).length]).toEqual([undefined, 0])
})

test('a slow upload renews its lease, and its parts expire with the file', async () => {
  const { files, parts, wait, testLog } = await started()
  const { clock } = testLog
  const start = clock.time
  clock.monotonic = () => performance.now() + clock.time - start
  async function* slowly() {
    for (let i = 0; i < 3; i++) yield (i > 0 && (await wait(0.6 * leaseMs)), onePart)
  }
  await files.put('a', slowly(), { expiresIn: 2 * leaseMs })
  const expiries = [(await files.get('a'))!, ...(await parts())].map(({ expiresAt }) => expiresAt)
  expect(expiries).toEqual(Array(4).fill(expiries[0]))
  expect((expiries[0]! - start) / leaseMs).toBeCloseTo(2)
})

test.each(['name', 'subject'])('the erasure of a %s covers replaced files, and ends a running upload', async (what) => {
  const { log, files, paused } = await started()
  await files.put('other', small, { subject: 'bob' })
  await files.put('a', small, { subject: 'ada' })
  await files.put('a', small, { subject: 'ada' })
  const { finish } = await paused('a', { subject: 'ada' })
  // The log in memory keeps serving the bodies of erased names.
  const unerased = async () => {
    const { entries } = await log.read({ namespace: 'orders', limit: 1000 })
    const erased = new Set(entries.flatMap(({ op, key }) => (op === 'erase' ? String(key) : [])))
    return entries.filter(({ value, key }) => value instanceof Uint8Array && !erased.has(String(key))).length
  }
  expect(await unerased()).toBe(4)
  await (what === 'name' ? files.erase('a') : log.eraseSubject('ada'))
  expect(await finish()).toMatchObject({ code: 'ERR_FILE_ABANDONED' })
  expect(await unerased()).toBe(1)
  expect([await files.get('a'), await textOf(files, 'other')]).toEqual([undefined, String(small)])
})

test('a part or a manifest that another writer has changed gives an error, and no wrong file', async () => {
  const { log, files, parts } = await started()
  await files.put('a', small)
  const ofParts = log.kv('orders', { partition: (await parts())[0]!.partition })
  for (const forged of [small.toReversed(), small.subarray(1), String(small)]) {
    await ofParts.put('0', forged)
    await expect((await files.get('a'))!.stream().next()).rejects.toMatchObject({ code: 'ERR_VERIFY_FILE' })
  }
  const { manifests } = new Layout(log, files)
  await Promise.all(['b', 'c', 'd', 'e'].map((name) => manifests.put(name, null)))
  await expect(files.get('b')).rejects.toMatchObject({ code: 'ERR_VERIFY_FILE' })
  await expect(allOf(files.list())).rejects.toMatchObject({ code: 'ERR_VERIFY_FILE' })
  expect(await allOf(files.list({ limit: 1, onProblem: () => undefined }))).toMatchObject([{ name: 'a' }])
  expect(await files.delete('b')).toBe(true)
})

test('an erasure reaches the parts of a file whose record of the upload is lost', async () => {
  const { log, parts } = await started()
  await log.files('orders').put('scan', onePart)
  const layout = new Layout(log, log.kv('orders'))
  const uploads = layout.uploadsOf(layout.fileOf('scan'))
  await uploads.delete((await allOf(uploads.list()))[0]!.name)
  await log.files('orders').erase('scan')
  expect(await parts()).toEqual([])
})

test('a stream that has been read does not replace a file', async () => {
  const files = (await started()).log.files('orders')
  for (const source of [Readable.from([small]), [small].values(), new Blob([small]).stream()]) {
    await files.put('scan', source)
    await expect(files.put('scan', source)).rejects.toThrow('has been read before')
  }
  const download = (await files.get('scan'))!.stream()
  await allOf(download)
  await expect(files.put('scan', download)).rejects.toThrow('has been read before')
  expect(await files.get('scan')).toMatchObject({ size: small.length })
})

test('a stream that the application has read, in whole or in part, is refused before anything is sent', async () => {
  const { files, testLog } = await started()
  const web = () => new Blob([small, small]).stream()
  const [peeked, locked, cancelled, flowing] = [web(), web(), web(), new Readable({ read: () => undefined })]
  const reader = peeked.getReader()
  await reader.read()
  reader.releaseLock()
  locked.getReader()
  await cancelled.cancel()
  flowing.push(small)
  await once(flowing, 'data')
  const { size } = testLog
  for (const source of [peeked, locked, cancelled, flowing])
    await expect(files.put('scan', source)).rejects.toThrow('has been read before')
  for (const source of [null, 7, new Response('body'), Promise.resolve(small)])
    await expect(files.put('scan', source as never)).rejects.toThrow('an ArrayBuffer, a Blob, or a stream')
  const huge = Object.defineProperty(new Blob([small]), 'size', { value: fileBytesMax + 1 })
  await expect(files.put('scan', huge)).rejects.toThrow('at most')
  expect(testLog.size).toBe(size)
})

test('a paused stream that lacks its first bytes is refused, as is one that may lack them', async () => {
  const { files } = await started()
  const ofFile = createReadStream(import.meta.filename)
  onTestFinished(() => void ofFile.destroy())
  await once(ofFile, 'readable')
  const head = ofFile.read(12) as Buffer
  const [emptied, uncounted] = [new PassThrough(), new PassThrough().end(small)]
  emptied.write(small)
  emptied.read()
  for (const source of [ofFile, emptied])
    await expect(files.put('scan', source)).rejects.toThrow('has been read before')
  ofFile.unshift(head)
  expect(await files.put('scan', ofFile)).toMatchObject({ size: statSync(import.meta.filename).size })
  const start = uncounted.read(2) as Buffer
  await expect(files.put('scan', uncounted)).rejects.toThrow('has been read before')
  uncounted.unshift(start)
  expect(await files.put('scan', Readable.from(uncounted))).toMatchObject({ size: small.length })
})

test('a used web stream is refused although the host has replaced Response', async () => {
  const { files } = await started()
  const [cancelled, locked] = [new Blob([small]).stream(), new Blob([small]).stream()]
  await cancelled.cancel()
  locked.getReader()
  vi.stubGlobal('Response', Object)
  onTestFinished(() => void vi.unstubAllGlobals())
  for (const source of [cancelled, locked])
    await expect(files.put('scan', source)).rejects.toThrow('has been read before')
})

test('an export refuses to become a text, as the Response of a browser would make it', async () => {
  const lines: unknown = (await started()).log.log('audit').exportWithProof({ allPartitions: true })
  expect(() => String(lines)).toThrow('new Blob')
})

test('put takes the types of browsers, and a stream of Node.js that has got its first bytes back', async () => {
  const { files } = await started()
  const withoutIterator = Object.defineProperty(new Blob([small]).stream(), Symbol.asyncIterator, { value: undefined })
  const sniffed = new Readable({ read: () => undefined })
  sniffed.push(small)
  sniffed.unshift(sniffed.read(4))
  sniffed.push(null)
  const sources = [
    new Blob([small]),
    new File([small], 'f'),
    Uint8Array.from(small).buffer,
    withoutIterator,
    Readable.from(sniffed),
  ]
  for (const [i, source] of sources.entries()) {
    await files.put(`${i}`, source)
    expect(await textOf(files, `${i}`)).toBe(String(small))
  }
  let isCancelled = false
  const endless = new ReadableStream({ pull: (to) => to.enqueue('text'), cancel: () => void (isCancelled = true) })
  await expect(files.put('0', endless)).rejects.toThrow('must be a Uint8Array')
  await expect.poll(() => isCancelled).toBe(true)
})

test('put takes hold of each kind of source before it returns, so that nothing is lost during an import', async () => {
  const { files } = await started()
  const input = new Readable({ read: () => undefined })
  const lines = createInterface({ input })
  const emitter = new EventEmitter()
  async function* bytesOf(open: () => AsyncIterable<unknown>) {
    for await (const each of open()) yield Buffer.from(String(each))
  }
  const web = new Blob(['body']).stream()
  const sources = {
    lines: bytesOf(() => lines),
    events: bytesOf(() => on(emitter, 'row', { close: ['end'] })),
    web,
  }
  const uploads = Object.entries(sources).map(([name, source]) => files.put(name, source))
  const wasLocked = web.locked
  input.emit('data', 'early\n')
  emitter.emit('row', 'early')
  await expect.poll(() => emitter.listenerCount('row') + lines.listenerCount('line')).toBe(2)
  input.push('late\n')
  input.push(null)
  emitter.emit('row', 'late')
  emitter.emit('end')
  await Promise.all(uploads)
  const stored = await Promise.all(Object.keys(sources).map((name) => textOf(files, name)))
  expect(stored).toEqual(['earlylate', 'earlylate', 'body'])
  expect(wasLocked).toBe(true)
})

test('put reports the error of a stream behind a generator, even if it comes at once', async () => {
  const { files } = await started()
  const stream = new Readable({ read: () => undefined })
  async function* wrapped() {
    yield* stream
  }
  const upload = files.put('scan', wrapped())
  // Without a listener, this throws.
  stream.emit('error', new Error('unplugged'))
  await expect(upload).rejects.toThrow('unplugged')
})

test('a sweep deletes only the blocks that have parts, however many parts their record names', async () => {
  const { log, files, parts } = await started()
  const layout = new Layout(log, files)
  const upload = { file: layout.fileOf('a'), id: 'c'.repeat(32), parts: 1_000_000 }
  for (const name of ['300', '301', '999999', '1000000', '07']) await layout.partsOf(upload).put(name, small)
  await layout.loose.put(upload.id, upload)
  expect([await files.sweep(), await files.sweep(), await parts()]).toEqual([1, 0, []])
  const { entries } = await log.read({ namespace: 'orders', limit: 1000 })
  // One whole block, the last block, two other names, the lease and the record.
  expect(entries.filter(({ op }) => op === 'delete')).toHaveLength(256 + 64 + 2 + 2)
})

test('a sweep also deletes the parts that its client cannot open', async () => {
  const { log, files } = await started()
  const layout = new Layout(log, files)
  const upload = { file: layout.fileOf('a'), id: 'd'.repeat(32), parts: 1000 }
  const stored = layout.partsOf(upload)
  await Promise.all(['0', '256'].map((name) => stored.put(name, small)))
  await layout.loose.put(upload.id, upload)
  const { open } = Reader.prototype
  const atOnce = vi.spyOn(Reader.prototype, 'openAtOnce').mockReturnValue(undefined)
  onTestFinished(() => atOnce.mockRestore())
  const spy = vi.spyOn(Reader.prototype, 'open').mockImplementation(async function (this: Reader, ...args) {
    const opened = await open.apply(this, args)
    if (opened?.name === '256') throw new CipherlogError('ERR_OPEN_FAILED', 'The part cannot be opened.')
    return opened
  })
  onTestFinished(() => spy.mockRestore())
  await expect(allOf(stored.list())).rejects.toMatchObject({ code: 'ERR_OPEN_FAILED' })
  expect([await files.sweep(), await allOf(stored.list())]).toEqual([1, []])
})

test('a client that may not delete is refused before it sends anything', async () => {
  const { operator, identity, connect, testLog } = await started()
  await operator.setGrants(identity.client, [{ namespaces: '*', operations: ['put', 'envelope'] }])
  const { size } = testLog
  await expect((await connect()).files('orders').put('a', small)).rejects.toMatchObject({ code: 'ERR_POLICY_GRANT' })
  expect(testLog.size).toBe(size)
})

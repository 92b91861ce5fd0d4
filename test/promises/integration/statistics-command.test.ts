/** Statistics through the command and the example, on a real node. */
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFile, realpath, stat, utimes, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Readable, Writable } from 'node:stream'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { run } from '../../../packages/cli/src/program.ts'
import { passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'

const flights = {
  machine: 'statistics',
  measures: {
    delay: { min: -120, max: 1440, unit: 'min', buckets: [0, 15] },
    fare: { min: 0, max: 5000, decimals: 2 },
  },
  groups: { origin: ['LAX', 'Zürich', '*', null], stops: [0, 1] },
  related: ['delay', 'fare'],
}

let cluster: ProcessCluster
let folder: string
let schema: string
let env: NodeJS.ProcessEnv

async function cipherlog(words: string[], input: Iterable<string> = [], more: NodeJS.ProcessEnv = env) {
  const printed = { stdout: '', stderr: '' }
  const stream = (name: keyof typeof printed) =>
    new Writable({ write: (chunk: Buffer, _encoding, done) => void ((printed[name] += chunk.toString()), done()) })
  const streams = { stdin: Readable.from(input), stdout: stream('stdout'), stderr: stream('stderr') }
  const code = await run(words, { ...streams, env: more, stopSignal: () => new AbortController().signal })
  return { code, ...printed }
}

async function fileOf(name: string, content: string | Uint8Array): Promise<string> {
  await writeFile(join(folder, name), content)
  return join(folder, name)
}

const importing = (file: string, cell: string, ...words: string[]) =>
  cipherlog(['import', 'flights', file, '--schema', schema, '--cell', cell, ...words])
const reading = (...words: string[]) => cipherlog(['read', 'flights', '--schema', schema, ...words])
const figures = async (...words: string[]) => JSON.parse((await reading('--json', ...words)).stdout)

beforeAll(async () => {
  cluster = await startInProcess({ nodes: 1 })
  folder = dirname(cluster.directory)
  env = { ...process.env, CIPHERLOG_DIR: cluster.directory, CIPHERLOG_PASSPHRASE: passphrase }
  const declared = { namespaces: { flights, notes: { machine: 'log' } }, clients: { site: { write: ['flights'] } } }
  schema = await fileOf('schema.mjs', `export default ${JSON.stringify(declared)}`)
  expect(await cipherlog(['apply', schema])).toMatchObject({ code: 0 })
})
afterAll(() => cluster.close())

const january = 'delay,fare,origin,stops\n-5,100.50,LAX,0\n10,200,LAX,1\n25,299.5,Zürich,0\n,80,SFO,0\n'

test('import adds a file, and read prints a table and a histogram', async () => {
  expect((await importing(await fileOf('january.csv', january), 'january')).stdout).toMatch(/^4 rows added, at /)
  const { stdout, stderr } = await reading('--cell', 'january', '--by', 'Origin')
  expect(stdout).toMatch(/^LAX +delay \(min\) +2 +0 +5 +2\.5 +112\.5 +-120 to -1 +0 to 14$/m)
  expect(stdout).toMatch(/^\(others\) +delay \(min\) +0 +1 +0 +– +– +– +–$/m)
  expect(stdout).toMatch(/^fare +4 +0 +680\.00 +170 /m)
  expect(stdout).toMatch(/^15 to 1440 +1 +█{40}$/m)
  expect(stdout).toMatch(/^delay, fare +3 +1492\.5$/m)
  expect(stderr).toContain('4 rows from 1 contribution, in the cell "january". The table leaves out 1 empty group.')
  const { groups } = await figures('--cell', 'january', '--by', 'origin', '--by', 'stops')
  expect(groups).toHaveLength(8)
  expect(groups[1]).toMatchObject({
    group: { origin: 'LAX', stops: 1 },
    rows: 1,
    measures: { fare: { sum: '200.00' } },
  })
})

test('the same rows in other forms give the same figures', async () => {
  const excel =
    '\ufeffFlights\r\nDelay;FARE;Origin;Stops\r\n-5;100,50 €;LAX;0\r\n10;200;LAX;1\r\n25;299,5;Zu\u0308rich;0\r\nNA;80;SFO;0\r\n'
  const lines = [[-5, 100.5, 'LAX', 0], [10, '200', 'LAX', '1'], [25, 299.5, 'Zürich', 0], [null, 80, 'SFO', 0]] // prettier-ignore
    .map(([delay, fare, origin, stops]) => JSON.stringify({ delay, fare, origin, stops, other: true }))
  const results = [
    await importing(await fileOf('plain.csv', january), 'plain'),
    await importing(await fileOf('excel.csv', Buffer.from(excel, 'utf16le')), 'excel', '--null', 'NA'),
    await importing(await fileOf('rows.jsonl', lines.join('\n')), 'lines'),
  ]
  expect(results).toMatchObject([{ code: 0 }, { code: 0 }, { code: 0 }])
  const { cells: _, ...expected } = await figures('--cell', 'plain', '--by', 'origin')
  for (const cell of ['excel', 'lines']) expect(await figures('--cell', cell, '--by', 'origin')).toMatchObject(expected)
})

test('a repeated import counts once, with a key or as an unchanged file', async () => {
  const file = await fileOf('twice.csv', january)
  for (const words of [[], ['--idempotency-key', 'twice']]) {
    expect(JSON.parse((await importing(file, 'twice', '--json', ...words)).stdout)).toMatchObject({ records: 4 })
    expect(JSON.parse((await importing(file, 'twice', '--json', ...words)).stdout)).toEqual({
      records: 0,
      duplicates: 4,
    })
    await utimes(file, 1, 1)
  }
  const other = await importing(await fileOf('other.csv', `${january}1,1,LAX,0`), 'twice', '--idempotency-key', 'twice')
  expect(other).toMatchObject({ code: 3, stderr: expect.stringContaining('already used for other rows') })
  expect(await figures('--cell', 'twice')).toMatchObject({ rows: 8, contributions: 2 })
})

test('a copy or a new download is refused, and counts in another cell or with a key', async () => {
  const file = await fileOf('march.csv', january)
  expect(await importing(file, 'march')).toMatchObject({ code: 0 })
  await utimes(file, 1, 1)
  for (const again of [file, await fileOf('march (1).csv', january)])
    expect(await importing(again, 'march')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('--idempotency-key'),
    })
  expect(await figures('--cell', 'march')).toMatchObject({ rows: 4 })
  expect(await importing(file, 'april')).toMatchObject({ code: 0 })
  expect(await importing(file, 'march', '--idempotency-key', 'second batch')).toMatchObject({ code: 0 })
  expect(await figures('--cell', 'march', '--cell', 'april')).toMatchObject({ rows: 12 })
})

test('a file counts once although its first import had the key of release 0.6.0', async () => {
  const file = await fileOf('may.csv', january)
  const { size, mtimeNs } = await stat(file, { bigint: true })
  const key = createHash('sha256')
    .update([size, mtimeNs, await realpath(file), 'may'].join('\0'))
    .digest('hex')
  expect(await importing(file, 'may', '--idempotency-key', key)).toMatchObject({ code: 0 })
  expect(JSON.parse((await importing(file, 'may', '--json')).stdout)).toEqual({ records: 0, duplicates: 4 })
})

test('a file counts once although its client has changed its key since', async () => {
  const file = await fileOf('june.csv', january)
  expect(await importing(file, 'june')).toMatchObject({ code: 0 })
  expect(await cipherlog(['clients', 'change-key'])).toMatchObject({ code: 0 })
  expect(JSON.parse((await importing(file, 'june', '--json')).stdout)).toEqual({ records: 0, duplicates: 4 })
  expect(await importing(await fileOf('june (1).csv', january), 'june')).toMatchObject({ code: 3 })
  expect(await figures('--cell', 'june')).toMatchObject({ rows: 4 })
})

test('a counter takes the amounts of a file once, and its totals only if they are confirmed', async () => {
  expect(await cipherlog(['namespaces', 'create', 'minutes', '--machine', 'counter'])).toMatchObject({ code: 0 })
  const adding = async (name: string, text: string, ...words: string[]) =>
    cipherlog(['import', 'minutes', await fileOf(name, text), '--amount-field', 'n', ...words])
  const sum = async () => JSON.parse((await cipherlog(['read', 'minutes', '--json'])).stdout).sum
  const text = 'n\n1\n2\n4\n'
  expect(await adding('a.csv', text)).toMatchObject({ code: 0 })
  for (const name of ['a.csv', 'b.csv'])
    expect(await adding(name, text)).toMatchObject({ code: 3, stderr: expect.stringContaining('--idempotency-key') })
  expect(await adding('a.csv', `${text}7`)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('--keep-last-row'),
  })
  expect(await sum()).toBe('7')
  expect(await adding('b.csv', text, '--idempotency-key', 'b')).toMatchObject({ code: 0 })
  expect(await adding('a.csv', `${text}7`, '--keep-last-row')).toMatchObject({ code: 0 })
  expect(await sum()).toBe('28')
})

test.for([
  [`${january}1441,1,LAX,0`, 'line 6: the field "delay" is outside its range of -120 to 1440. Nothing was added.'],
  [`${january}1,1,lax,0`, 'line 6: the field "origin" may be another spelling of one of its categories'],
  [`${january}1,1.234,LAX,0`, 'line 6, field "fare": "1.234" may be 1.234 or 1234; give --decimal-mark'],
  [`${january}1,1,LAX,2`, 'line 6: the field "stops" is not one of its categories'],
  [`${january}30,680,,0`, 'line 6: the last row equals the sum of the rows above it'],
  ['delay,fare,origin\n1,1,LAX', 'stops'],
  ['delay,fare,origin,stops\n', 'has no rows'],
])('a wrong file adds nothing, and the error says why: %#', async ([text, message]) => {
  expect(await importing(await fileOf('wrong.csv', text!), 'wrong')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(message!),
  })
  expect(await reading('--cell', 'wrong')).toMatchObject({ code: 1, stderr: expect.stringContaining('ERR_NOT_FOUND') })
})

test('a site imports from a pipe with only its secret, and cannot read', async () => {
  const secret = (await cipherlog(['apply', schema, '--secret', 'site'])).stdout.trim()
  const site = { CIPHERLOG_SECRET: secret }
  const words = ['flights', '--schema', schema, '--cell', 'piped']
  expect(await cipherlog(['import', ...words, '-'], [january], site)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('would count its rows twice'),
  })
  expect((await cipherlog(['read', ...words], [], site)).stderr).toContain('ERR_KEY_MISSING')
  expect(await figures('--cell', 'piped', '--cell', 'pipd')).toMatchObject({
    rows: 4,
    emptyCells: ['pipd'],
    warnings: [expect.stringContaining('"pipd"')],
  })
})

test('a successor does not import a file that its predecessor may have imported', async () => {
  const [file, out] = [await fileOf('replaced.csv', january), `${schema}.secret`]
  const words = ['import', 'flights', file, '--schema', schema, '--cell', 'replaced']
  const first = (await cipherlog(['clients', 'add', 'lab', '--grant', 'flights', '--secret'])).stdout.trim()
  expect(await cipherlog(words, [], { CIPHERLOG_SECRET: first })).toMatchObject({ code: 0 })
  expect(await cipherlog(['clients', 'replace', 'lab', '--out', out])).toMatchObject({ code: 0 })
  const again = await cipherlog(words, [], { CIPHERLOG_SECRET: await readFile(out, 'utf8') })
  expect(again.stderr).toContain('ERR_POLICY_OTHER_SECRET')
  expect(await figures('--cell', 'replaced')).toMatchObject({ rows: 4 })
})

test('no argument is ignored, and a command without the schema says that it needs one', async () => {
  const file = await fileOf('any.csv', january)
  const refusals: [words: string[], message: string][] = [
    [['import', 'flights', file, '--schema', schema, '--partition', 'a'], '--partition has no effect on statistics'],
    [['import', 'flights', file, '--schema', schema, '--cell', ''], '--cell is empty'],
    [['import', 'notes', file, '--schema', schema, '--cell', 'a'], '--cell is for statistics'],
    [['import', 'notes', file, '--schema', schema, '--decimal-mark', 'comma'], '--decimal-mark has no effect'],
    [['read', 'notes', '--schema', schema], '--schema is for statistics'],
    [['read', 'flights', '--schema', schema, '--by', 'delay'], 'declared groups (origin, stops)'],
    [['read', 'notes', '--cell', 'a', '--cell', 'b'], 'Give it once'],
    [['import', 'flights', file], '--schema FILE'],
    [['read', 'flights'], '--schema'],
    [['list', 'flights'], '--schema'],
  ]
  for (const [words, message] of refusals) {
    const { code, stderr } = await cipherlog(words)
    expect([code === 0, stderr], words.join(' ')).toEqual([false, expect.stringContaining(message)])
  }
})

test('examples/statistics.ts gets exact results from three sites, through a rotation and a revocation', async () => {
  const example = join(import.meta.dirname, '../../../examples/statistics.ts')
  const { stdout } = await promisify(execFile)(process.execPath, [example], { env })
  const sizes = Array.from({ length: 10_000 }, (_, i) => (i % 100 === 0 ? 0 : (i * i) % 1999))
  const ofDay = (delay: number) => 9900 * delay + sizes.reduce((a, b) => a + b) / 2
  expect(stdout.split('\n')).toEqual(
    expect.arrayContaining([
      'oslo reads: ERR_KEY_MISSING',
      'oslo repeats monday, as a duplicate: true',
      'lisbon reports tuesday: success',
      expect.stringMatching(/^vienna reports tuesday: ERR_(POLICY|REJECTED)_REVOKED$/),
      '50000 rows from 5 contributions',
      expect.stringContaining(`oslo: 19800 latencies and 200 failures, ${(2 * ofDay(20)).toFixed(1)} ms in all`),
      expect.stringContaining(`vienna: 9900 latencies and 100 failures, ${ofDay(60).toFixed(1)} ms in all`),
      '  latency = 60 + 0.5 × size',
      'the audit finds the log valid: true',
    ]),
  )
})

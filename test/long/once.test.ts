/** A command counts once: what `cipherlog` offers a job that runs again, and a person whose command got no answer. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { run } from '@cipherlog/cli'
import { connectAs, readProfile } from '@cipherlog/cluster'
import { Cipherlog, openKeyringFile } from '@cipherlog/client'
import { encode } from '@cipherlog/core'
import { sentCommand } from '@cipherlog/format'
import { decodeTrustPolicy } from '@cipherlog/registry'
import { Readable, Writable } from 'node:stream'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'

const bin = fileURLToPath(new URL('../../packages/cli/bin/cipherlog.js', import.meta.url))
const env = { CIPHERLOG_PASSPHRASE: 'of the tests' }
let folder: string
let cluster: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-once-'))
  cluster = join(folder, '.cipherlog')
  expect((await cipherlog('up', '-n', '1', '--base-port', '0', '--detach')).code).toBe(0)
  for (const [name, machine] of [
    ['usage', 'log'],
    ['accounts', 'kv'],
  ] as const) {
    expect((await cipherlog('namespaces', 'create', name, '--machine', machine)).code).toBe(0)
  }
}, 60_000)
afterAll(async () => {
  await cipherlog('down')
  await rm(folder, { recursive: true, force: true })
})

interface Outcome {
  readonly code: number
  readonly out: string
  readonly err: string
}

async function cipherlog(...args: string[]): Promise<Outcome> {
  const text = { out: '', err: '' }
  const to = (name: 'out' | 'err') =>
    new Writable({
      write(chunk: Buffer, _encoding, done) {
        text[name] += chunk.toString()
        done()
      },
    })
  const stopSignal = (): AbortSignal => new AbortController().signal
  const io = { stdin: Readable.from([]), stdout: to('out'), stderr: to('err'), env, stopSignal }
  return { code: await run(['--dir', cluster, ...args], io), ...text }
}

async function json<T>(...args: string[]): Promise<T> {
  const { code, out, err } = await cipherlog(...args, '--json')
  expect([code, err]).toEqual([0, ''])
  return JSON.parse(out) as T
}

interface Written {
  readonly position: string
  readonly duplicate: boolean
}

test('append, put and delete take an idempotency key, and a repetition prints the first position', async () => {
  const commands = [
    ['append', 'usage', '{"units":3}', '--idempotency-key', 'evt-1'],
    ['put', 'accounts', 'fjord', '12', '--idempotency-key', 'evt-1'],
    ['delete', 'accounts', 'fjord', '--idempotency-key', 'close fjord'],
  ]
  for (const command of commands) {
    const first = await json<Written>(...command)
    expect(first.duplicate).toBe(false)
    expect(await json<Written>(...command)).toEqual({ ...first, duplicate: true })
  }
  const other = await cipherlog('append', 'usage', '{"units":4}', '--idempotency-key', 'evt-1')
  expect([other.code, other.err.split(':')[0]]).toEqual([3, 'ERR_REJECTED_REPEATED'])
})

test('put and delete take a condition, and put takes an expiry', async () => {
  const put = (...options: string[]) => cipherlog('put', 'accounts', 'elm', '"x"', ...options)
  const codeOf = ({ code, err }: Outcome) => [code, err.split(':')[0]]
  expect((await put('--if-absent')).code).toBe(0)
  expect(codeOf(await put('--if-absent'))).toEqual([3, 'ERR_REJECTED_CHANGED'])
  const { position } = await json<Written>('get', 'accounts', 'elm')
  expect((await put('--if-position', position, '--expires-in', '12s')).code).toBe(0)
  expect(codeOf(await cipherlog('delete', 'accounts', 'elm', '--if-position', position))).toEqual([
    3,
    'ERR_REJECTED_CHANGED',
  ])
  const { expiresAt } = await json<{ expiresAt: number }>('get', 'accounts', 'elm')
  for (const wrong of [
    ['--if-absent', '--if-position', position],
    ['--if-position', '17'],
    ['--expires-in', 'soon'],
  ]) {
    expect((await put(...wrong)).code, wrong.join(' ')).toBe(2)
  }
  // Nobody writes meanwhile: the replica's clock decides.
  await sleep(expiresAt - Date.now())
  expect(codeOf(await cipherlog('get', 'accounts', 'elm'))).toEqual([1, 'ERR_NOT_FOUND'])
  expect((await put('--if-absent')).code).toBe(0)
})

test('--partition keeps names apart', async () => {
  const of = (tenant: string) => ['--partition', tenant]
  for (const tenant of ['a', 'b']) await json('put', 'accounts', 'oak', `"of ${tenant}"`, ...of(tenant))
  expect(await json('get', 'accounts', 'oak', ...of('b'))).toMatchObject({ value: 'of b' })
  expect(await json('list', 'accounts', ...of('a'))).toMatchObject({ name: 'oak', value: 'of a' })
  await json('delete', 'accounts', 'oak', ...of('a'))
  expect((await cipherlog('get', 'accounts', 'oak', ...of('a'))).code).toBe(1)
  expect((await cipherlog('get', 'accounts', 'oak')).code).toBe(1)
})

describe('append --lines', () => {
  const recordsOf = (name: string, count: number) =>
    Array.from({ length: count }, (_, i) => ({ source: name, id: i, note: 'ø'.repeat(i % 5) }))

  async function fileOf(name: string, records: readonly unknown[]): Promise<string> {
    const file = join(folder, `${name}.jsonl`)
    await writeFile(file, records.map((record) => `${JSON.stringify(record)}\n`).join(''))
    return file
  }

  /** The records of one source, in log order, up to a command of ours that comes after them. */
  async function onLog(source: string, enough = Infinity): Promise<unknown[]> {
    const end = enough === Infinity ? (await json<Written>('append', 'usage', '"end"')).position : undefined
    const log = await connectAs(await readProfile(cluster), env.CIPHERLOG_PASSPHRASE, { readOnly: true })
    const found: unknown[] = []
    try {
      for await (const { value, verdict, position } of log.watch({ namespace: 'usage' })) {
        if (position === end) break
        if (verdict === 0 && (value as { source?: string }).source === source) found.push(value)
        if (found.length >= enough) break
      }
    } finally {
      await log.close()
    }
    return found
  }

  // Reported elsewhere: messages that a producer resent after a crash counted twice.
  // https://github.com/IBM/sarama/issues/1965 https://github.com/polarsource/polar-ingestion/issues/2
  test.each([
    ['with --key-field', ['--key-field', 'source', '--key-field', 'id']],
    ['without keys of its own', []],
  ])('%s appends each record once, though its process is killed again and again', async (name, options) => {
    const records = recordsOf(name, 3000)
    const file = await fileOf(name, records)
    for (const enough of [1, 700, 1800]) {
      const child = spawn(process.execPath, [bin, '--dir', cluster, 'append', 'usage', '--lines', file, ...options], {
        env: { ...process.env, ...env },
        stdio: 'ignore',
      })
      const closed = once(child, 'close')
      await onLog(name, enough)
      child.kill('SIGKILL')
      expect(await closed).toEqual([null, 'SIGKILL'])
    }
    const rest = await json<{ records: number }>('append', 'usage', '--lines', file, ...options)
    expect(rest.records).toBeGreaterThan(0)
    expect(await onLog(name)).toEqual(records)
  })

  test('a second run adds only new records with a key field, and all records without one', async () => {
    const records = recordsOf('again', 5)
    const file = await fileOf('again', records.slice(0, 3))
    const append = (...options: string[]) => json('append', 'usage', '--lines', file, ...options)
    expect(await append('--key-field', 'id')).toMatchObject({ records: 3, duplicates: 0 })
    // Some lines stand twice in the file, as in exports that overlap.
    await fileOf('again', [...records, ...records.slice(2)])
    expect(await append('--key-field', 'id')).toMatchObject({ records: 2, duplicates: 6 })
    expect(await onLog('again')).toEqual(records)
    expect(await append()).toMatchObject({ records: 8, duplicates: 0 })
    expect(await onLog('again')).toHaveLength(13)
  })

  test('names the line whose key belongs to another record, and continues once it is corrected', async () => {
    const [first, second, third] = recordsOf('corrected', 3)
    const file = await fileOf('corrected', [first, second, { ...third, id: 1 }])
    const { code, err } = await cipherlog(
      'append',
      'usage',
      '--lines',
      file,
      '--key-field',
      'source',
      '--key-field',
      'id',
    )
    expect([code, err]).toEqual([3, expect.stringMatching(/^ERR_REJECTED_REPEATED: .*corrected.jsonl, line 3: /)])
    await fileOf('corrected', [first, second, third])
    await json('append', 'usage', '--lines', file, '--key-field', 'source', '--key-field', 'id')
    expect(await onLog('corrected')).toEqual([first, second, third])
  })

  test('sends nothing if a record lacks its key, or if one key is given for all', async () => {
    const file = await fileOf('nameless', [{ source: 'nameless', id: 1 }, { source: 'nameless' }])
    const lacking = await cipherlog('append', 'usage', '--lines', file, '--key-field', 'id')
    expect([lacking.code, lacking.err]).toEqual([2, expect.stringContaining('nameless.jsonl, line 2 has no text')])
    const forAll = await cipherlog('append', 'usage', '--lines', file, '--idempotency-key', 'all')
    expect([forAll.code, forAll.err]).toEqual([2, expect.stringContaining('--key-field')])
    expect(await onLog('nameless')).toEqual([])
  })
})

test('resume sends a command that got no answer, and look-up only checks its outcome', async () => {
  const endpoints = (await json<{ replicas: { endpoint: string }[] }>('status')).replicas.map(
    ({ endpoint }) => endpoint,
  )
  const log = await Cipherlog.connect({
    endpoints,
    trustPolicy: decodeTrustPolicy(await readFile(join(cluster, 'trust-policy.cbor'))),
    keyring: await openKeyringFile(join(cluster, 'me.keyring'), { passphrase: env.CIPHERLOG_PASSPHRASE }),
  })
  const { signed, body, heads } = await log.lowLevel.sealBundle(await log.lowLevel.sealAppend('usage', 'late'))
  await log.close()
  const file = join(folder, 'late.command')
  await writeFile(file, encode(sentCommand, { version: 1, signed, body, command: heads.length - 1 }))
  expect(await json('resume', file, '--look-up')).toEqual({ applied: false })
  const done = await json<Written>('resume', file)
  expect(done.duplicate).toBe(false)
  expect(await json('resume', file, '--look-up')).toEqual({ applied: true, position: done.position })
  expect(await json<Written>('resume', file)).toEqual({ ...done, duplicate: true })
})

test('a new cluster follows the newest rules, and they are not raised twice', async () => {
  const { rulesVersion, rulesVersionMax } = await json<{ rulesVersion: number; rulesVersionMax: number }>(
    'cluster',
    'rules',
  )
  expect(rulesVersion).toBe(rulesVersionMax)
  expect(await json('cluster', 'rules', `${rulesVersionMax}`, '--yes')).toMatchObject({ raised: false })
})

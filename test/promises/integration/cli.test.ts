/**
 * The `cipherlog` command as a person uses it, from `up` to `down`, on real nodes. What is about processes (starting,
 * standard input, turns, Ctrl-C) runs as processes; the rest runs the same command in this one.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { cp, mkdtemp, readFile, rm, rmdir, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable, Writable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { run } from '@cipherlog/cli'
import { connectAs, readProfile } from '@cipherlog/cluster'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { quickenKeyring } from '../../support/quick-keyring.ts'

const bin = fileURLToPath(new URL('../../../packages/cli/bin/cipherlog.js', import.meta.url))
const env = { CIPHERLOG_PASSPHRASE: 'of the tests', CIPHERLOG_NEW_PASSPHRASE: 'of bob' }

interface Outcome {
  readonly code: number | null
  readonly out: string
  readonly err: string
}

let folder: string
let cluster: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-cli-'))
  cluster = join(folder, '.cipherlog')
})
afterAll(async () => {
  await cipherlog('down')
  await rm(folder, { recursive: true, force: true })
})

/** In this process. */
async function cipherlog(...args: string[]): Promise<Outcome> {
  return runHere(['--dir', cluster, ...args], env)
}

async function runHere(args: readonly string[], env: Record<string, string>, to?: Writable): Promise<Outcome> {
  const [collected, out] = collector()
  const stdout = to ?? collected
  const [stderr, err] = collector()
  const stopSignal = (): AbortSignal => new AbortController().signal
  const code = await run(args, { stdin: Readable.from([]), stdout, stderr, env, stopSignal })
  return { code, out: out(), err: err() }
}

function collector(): [Writable, () => string] {
  const chunks: Buffer[] = []
  const stream = new Writable({
    write(chunk: Buffer, _encoding, done) {
      chunks.push(chunk)
      done()
    },
  })
  return [stream, () => Buffer.concat(chunks).toString()]
}

/** As a process of its own, in the folder above the cluster's. */
function start(...args: string[]): ChildProcess {
  return spawn(process.execPath, [bin, ...args], { cwd: folder, env: { ...process.env, ...env } })
}

function outcomeOf(child: ChildProcess): Promise<Outcome> {
  let [out, err] = ['', '']
  child.stdout!.on('data', (chunk: Buffer) => (out += chunk.toString()))
  child.stderr!.on('data', (chunk: Buffer) => (err += chunk.toString()))
  return new Promise((resolve) => child.once('close', (code) => resolve({ code, out, err })))
}

/** Runs a command that must succeed. */
async function json<T = unknown>(...args: string[]): Promise<T> {
  const { code, out, err } = await cipherlog(...args, '--json')
  expect([code, err]).toEqual([0, ''])
  return JSON.parse(out) as T
}

/** What a refused command ends with. */
async function refusal(...args: string[]): Promise<[number | null, string]> {
  const { code, out, err } = await cipherlog(...args)
  expect(out).toBe('')
  return [code, err.split(':')[0]!]
}

describe('cipherlog', () => {
  test('`up` creates a cluster if there is none, starts its nodes and registers the client', async () => {
    const { code, out, err } = await outcomeOf(
      start('up', '-n', '3', '--base-port', '0', '--mode', 'development', '--detach'),
    )
    expect(out + err).not.toMatch(/proving|Groth16|production/i)
    expect(err).toContain('No outside witness')
    expect(err).toContain('Registered your client')
    expect(code).toBe(0)
    expect(out.match(/https:\/\/127\.0\.0\.1:\d+/g)).toHaveLength(3)
    expect(await refusal('up', '--detach')).toEqual([78, 'ERR_ALREADY_RUNNING'])
    expect(await refusal('up', '--if-stopped', '--mode', 'production')).toEqual([78, 'ERR_DIRECTORY'])
    await quickenKeyring(cluster, env.CIPHERLOG_PASSPHRASE)
  })

  test('status shows one leader among three replicas', async () => {
    const { replicas } = await json<{ replicas: { status?: { role: string } }[] }>('status')
    expect(replicas.map(({ status }) => status?.role).sort()).toEqual(['follower', 'follower', 'leader'])
  })

  test('`put` and `get` work in a namespace with its own keyset', async () => {
    // A circuit of counters is no rule, and is ignored.
    await json('namespaces', 'create', 'orders', '--machine', 'kv', '--circuit', 'sealed-amount-32')
    await json('put', 'orders', 'order-42', '{"total":1999}')
    const keyring = await readFile(join(cluster, 'me.keyring'))
    expect(await cipherlog('get', 'orders', 'order-42')).toMatchObject({ code: 0, out: '{"total":1999}\n' })
    expect(await refusal('get', 'orders', 'order-43')).toEqual([1, 'ERR_NOT_FOUND'])
    // Sealing it anew takes as long as all the rest.
    expect(await readFile(join(cluster, 'me.keyring'))).toEqual(keyring)
  })

  test('a namespace that cannot be created leaves no keyset behind', async () => {
    const { keysets } = await json<{ keysets: unknown[] }>('keys', 'list')
    expect(await refusal('namespaces', 'create', 'orders', '--machine', 'kv')).toEqual([1, 'ERR_REGISTRY_ID_USED'])
    const mistyped = ['namespaces', 'create', 'stock', '--machine', 'kv', '--circuit', 'stokc']
    expect(await refusal(...mistyped)).toEqual([1, 'ERR_REGISTRY_UNKNOWN'])
    const limits = ['--length', '3', '--max-abs', '2000000', '--max-count', '1000000']
    const vector = ['namespaces', 'create', 'wide', '--machine', 'vector', ...limits]
    expect(await refusal(...vector)).toEqual([1, 'ERR_REGISTRY_NAMESPACE'])
    expect(await refusal('namespaces', 'create', 'b\u00fccher', '--machine', 'kv')).toEqual([2, 'ERR_USAGE'])
    expect(await json('keys', 'list')).toMatchObject({ keysets: { length: keysets.length } })
  })

  test('a schema can be applied twice, but not with another definition', async () => {
    const namespace = ['namespaces', 'create', 'people', '--machine', 'kv', '--keep', '30d', '--if-not-exists']
    const index = ['indexes', 'create', 'people', 'email', '--field', 'email', '--unique']
    expect(await json(...namespace)).toMatchObject({ name: 'people', created: true })
    await json(...index)
    const { keysets } = await json<{ keysets: unknown[] }>('keys', 'list')
    expect(await json(...namespace)).toMatchObject({ name: 'people', created: false })
    expect(await json(...namespace, '--request', join(cluster, 'unneeded'))).toMatchObject({ created: false })
    expect(await json(...index)).toMatchObject({ wasReady: true })
    expect(await refusal(...namespace, '--ordered')).toEqual([1, 'ERR_REGISTRY_ID_USED'])
    expect(await json('keys', 'list')).toMatchObject({ keysets: { length: keysets.length } })
  })

  test('development keys are reported once a namespace uses them', async () => {
    expect((await cipherlog('doctor')).out).not.toContain('proving')
    const { code, err } = await cipherlog(
      'namespaces',
      'create',
      'forged',
      '--machine',
      'counter',
      '--circuit',
      'sealed-amount-32',
    )
    expect([code, err]).toEqual([0, expect.stringContaining('forged uses development proving keys')])
    expect((await cipherlog('doctor')).out).toContain('forged uses development proving keys')
  })

  test('concurrent puts all succeed, and one reads its value from standard input, byte for byte', async () => {
    const children = [
      start('put', 'orders', 'a', '1'),
      start('put', 'orders', 'b', '2'),
      start('put', 'orders', 'c', '-'),
    ]
    children[2]!.stdin!.end(new Uint8Array([0xff, 0x00, 0xfe]))
    const outcomes = await Promise.all(children.map(outcomeOf))
    expect(outcomes.map(({ code, err }) => [code, err])).toEqual([
      [0, 'Sealed as JSON (a number).\n'],
      [0, 'Sealed as JSON (a number).\n'],
      [0, 'Sealed as 3 bytes: the content is not UTF-8 text.\n'],
    ])
    expect(await cipherlog('get', 'orders', 'c')).toMatchObject({ out: 'ff00fe\n' })
  })

  // Reported elsewhere: a file with a byte order mark came back altered.
  // https://github.com/mattosaurus/PgpCore/issues/262 https://github.com/joshuaswarren/remnic/issues/1144
  test('a file comes back byte for byte, as text and as bytes', async () => {
    const invoice = join(folder, 'invoice.csv')
    const content = Buffer.from('\ufeffitem;price\r\nbolt;0.10\r\n')
    await writeFile(invoice, content)
    for (const form of ['--text', '--bytes']) {
      await json('put', 'orders', `invoice ${form}`, `@${invoice}`, form)
      const copy = join(folder, `copy${form}`)
      expect(await json('get', 'orders', `invoice ${form}`, '--out', copy)).toMatchObject({ file: copy })
      expect(await readFile(copy)).toEqual(content)
      expect(await refusal('get', 'orders', `invoice ${form}`, '--out', copy)).toEqual([78, 'ERR_FILE'])
    }
  })

  test('append --lines seals one record a line, and resumes after an interruption without duplicates', async () => {
    await json('namespaces', 'create', 'usage', '--machine', 'log')
    const file = join(folder, 'usage.jsonl')
    const records = Array.from({ length: 600 }, (_, i) => ({ id: `evt-${i}`, note: 'ü'.repeat(i % 7) }))
    const lines = records.map((record) => `${JSON.stringify(record)}\n`)
    const onLog = async () => {
      const [found, stop] = [[] as unknown[], new AbortController()]
      const log = await connectAs(await readProfile(cluster), env.CIPHERLOG_PASSPHRASE, { readOnly: true })
      for await (const { value } of log.watch({ namespace: 'usage', signal: stop.signal })) {
        found.push(value)
        if (found.length >= 600) setTimeout(() => stop.abort(), 500)
      }
      await log.close()
      return found
    }

    await writeFile(file, [...lines, '{"id": }'].join(''))
    const { code, err } = await cipherlog('append', 'usage', '--lines', file)
    expect([code, err]).toEqual([2, expect.stringContaining('usage.jsonl, line 601, column 8: a value belongs here')])

    // Standard input ends in the middle of a record: what stands before it is on the log.
    await writeFile(file, lines.join(''))
    const child = start('append', 'usage', '--lines', '-', '--json')
    const outcome = outcomeOf(child)
    child.stdin!.end(`${lines.slice(0, 300).join('')}{"id":"evt-3`)
    const { error } = JSON.parse((await outcome).err) as { error: { message: string; details: { line: number } } }
    expect(error).toMatchObject({
      message: expect.stringContaining('continue with --from-line 301') as string,
      details: { line: 300 },
    })

    // One record fits no bundle. Once it is mended, the same command appends what is missing.
    const tooLarge = JSON.stringify({ id: 'x'.repeat(9_000_000) })
    await writeFile(file, lines.with(449, `${tooLarge}\n`).join(''))
    const refused = await cipherlog('append', 'usage', '--lines', file, '--from-line', '301')
    expect([refused.code, refused.err]).toEqual([2, expect.stringContaining('usage.jsonl, line 450: ')])
    expect(refused.err).toContain('The records up to line 449 are on the log')
    await writeFile(file, lines.join(''))
    const rest = await cipherlog('append', 'usage', '--lines', file)
    expect(rest.err).toContain('Resuming after line 449')
    const found = (await onLog()) as typeof records
    const number = ({ id }: { id: string }) => Number(id.slice(4))
    expect(found.toSorted((a, b) => number(a) - number(b))).toEqual(records)
    expect(found.slice(0, 449)).toEqual(records.slice(0, 449))
  })

  test('a receipt verifies offline, and a modified receipt does not', async () => {
    const receipt = join(folder, 'order.receipt')
    await json('put', 'orders', 'order-44', '"kept"', '--receipt', receipt)
    const verified = await json('receipt', 'verify', receipt, '--bundle', `${receipt}.bundle`, '--command', '0')
    expect(verified).toMatchObject({ verdict: 'applied', namespace: 'orders' })
    expect(await refusal('put', 'orders', 'x', '1', '--receipt', receipt)).toEqual([78, 'ERR_FILE'])

    const bytes = await readFile(receipt)
    bytes[20]! ^= 1
    await writeFile(`${receipt}.changed`, bytes)
    const [code, error] = await refusal('receipt', 'verify', `${receipt}.changed`)
    expect(code).toBe(1)
    expect(error).toMatch(/^ERR_(VERIFY|DECODE)_/)
  })

  test('amounts are summed correctly', async () => {
    await json('namespaces', 'create', 'revenue', '--machine', 'counter')
    await json('add', 'revenue', '1999', '--cell', 'eu')
    expect(await json('read', 'revenue', '--cell', 'eu')).toMatchObject({ sum: '1999', count: 1 })
    await json('add', 'revenue', '7')
    expect(await cipherlog('read', 'revenue')).toMatchObject({ code: 0, out: '7\n' })
    expect(await refusal('add', 'revenue', '4294967296')).toEqual([2, 'ERR_USAGE'])
    expect(await refusal('read', 'orders')).toEqual([2, 'ERR_USAGE'])
  })

  test('an applied command succeeds even if nothing can be saved afterwards', async () => {
    const inTheWay = join(cluster, 'me.memory.new')
    for (const command of [
      ['put', 'orders', 'full', '1'],
      ['add', 'revenue', '1'],
    ]) {
      // The disk is full from the moment on at which the outcome is printed.
      const stdout = new Writable({
        write(_chunk, _encoding, done) {
          mkdirSync(inTheWay)
          done()
        },
      })
      const { code, err } = await runHere(['--dir', cluster, ...command], env, stdout)
      await rmdir(inTheWay)
      expect([code, err]).toEqual([0, expect.stringContaining('could not be saved')])
    }
  })

  test('vectors are summed correctly', async () => {
    const limits = ['--length', '3', '--max-abs', '100', '--max-count', '100']
    await json('namespaces', 'create', 'latency', '--machine', 'vector', ...limits)
    await json('add', 'latency', '[1,-2,3]')
    await json('add', 'latency', '[1,2]')
    expect(await cipherlog('read', 'latency')).toMatchObject({ code: 0, out: '[2, 0, 3]\n' })
  })

  test('another client writes within its grant, until it is revoked', async () => {
    const bob = join(folder, 'bob')
    const added = ['clients', 'add', '--label', 'bob', '--grant', 'orders:put', '--out', bob]
    // What failed can be repeated.
    expect((await cipherlog(...added.with(3, 'b'.repeat(1000)))).code).not.toBe(0)
    const { client } = await json<{ client: string }>(...added)
    const asBob = (...args: string[]) => runHere(['--dir', bob, ...args], { CIPHERLOG_PASSPHRASE: 'of bob' })
    expect(await asBob('put', 'orders', 'from-bob', '"hello"')).toMatchObject({ code: 0 })
    expect((await asBob('add', 'revenue', '1')).err).toContain('ERR_POLICY_GRANT')
    expect(await cipherlog('get', 'orders', 'from-bob')).toMatchObject({ out: 'hello\n' })
    expect(await refusal('clients', 'grant', client, '--grant', 'orders:putt')).toEqual([2, 'ERR_USAGE'])
    await json('clients', 'grant', client, '--grant', 'revenue:add', '--grant', 'orders:delete')
    expect((await asBob('put', 'orders', 'from-bob', '"again"')).err).toContain('ERR_POLICY_GRANT')
    expect(await asBob('delete', 'orders', 'from-bob')).toMatchObject({ code: 0 })
    expect((await cipherlog('clients', 'revoke', client, '--reason', 'left')).err).toContain('`cipherlog keys rotate')
    expect((await asBob('put', 'orders', 'from-bob', '"again"')).err).toContain('ERR_POLICY_REVOKED')
  })

  test('a private namespace is readable by its creator and by clients with a grant', async () => {
    await json('namespaces', 'create', 'staff/pay', '--machine', 'kv', '--read', 'granted')
    await json('put', 'staff/pay', 'ada', '4200')
    expect(await cipherlog('get', 'staff/pay', 'ada')).toMatchObject({ code: 0, out: '4200\n' })
    const carol = join(folder, 'carol')
    const { client } = await json<{ client: string }>('clients', 'add', '--grant', 'staff/pay:put', '--out', carol)
    const asCarol = (...args: string[]) => runHere(['--dir', carol, ...args], { CIPHERLOG_PASSPHRASE: 'of bob' })
    expect((await asCarol('get', 'staff/pay', 'ada')).err).toContain('ERR_POLICY_READ')
    await json('clients', 'grant', client, '--grant', 'staff/*:read')
    // She is given it, and has no key to open it.
    expect((await asCarol('get', 'staff/pay', 'ada')).err).toContain('ERR_KEY_MISSING')
  })

  test('a client that was given the keys of a sum reads it', async () => {
    const dora = join(folder, 'dora')
    await json('clients', 'add', '--read', '--grant', 'revenue:add', '--out', dora)
    const asDora = () => runHere(['--dir', dora, 'read', 'revenue'], { CIPHERLOG_PASSPHRASE: 'of bob' })
    expect((await asDora()).out).toBe((await cipherlog('read', 'revenue')).out)
  })

  test('keys can be rotated and revoked, and earlier values stay readable', async () => {
    const { namespaces } = await json<{ namespaces: { name: string; keyset: string }[] }>('namespaces', 'list')
    const { keyset } = namespaces.find(({ name }) => name === 'orders')!
    const listed = async () => {
      const { keysets } = await json<{ keysets: { keyset: string; versions: object[] }[] }>('keys', 'list')
      return keysets.find((entry) => entry.keyset === keyset)!.versions
    }
    expect(await json('keys', 'rotate', keyset, '--grace', '0s')).toMatchObject({ keyEpoch: 2 })
    expect(await listed()).toMatchObject([{ state: 'decrypt-only' }, { state: 'active' }])
    expect(await cipherlog('get', 'orders', 'order-42')).toMatchObject({ out: '{"total":1999}\n' })
    expect(await cipherlog('keys', 'revoke', 'orders', '9', '--reason', 'lost laptop')).toMatchObject({
      code: 1,
      err: expect.stringMatching(
        /^ERR_REGISTRY_UNKNOWN: The key of orders has no version 9, .* version is 2;/,
      ) as string,
    })
    expect(await cipherlog('keys', 'destroy', 'orders', '2', '--yes')).toMatchObject({
      code: 1,
      err: expect.stringContaining('Version 2 is the active key of orders, so it was not destroyed.') as string,
    })
    await json('keys', 'revoke', keyset, '2', '--reason', 'lost laptop')
    expect(await refusal('put', 'orders', 'x', '1')).toEqual([1, 'ERR_POLICY_KEYSET'])
    await json('keys', 'rotate', keyset)
    await json('keys', 'rotate', keyset, '--grace', '5m')
    expect(await listed()).toEqual([
      { keyEpoch: 1, state: 'decrypt-only' },
      { keyEpoch: 2, state: 'compromised' },
      { keyEpoch: 3, state: 'grace or decrypt-only', graceUntilMax: expect.stringMatching(/^\d{4}-.*Z$/) as string },
      { keyEpoch: 4, state: 'active', written: { entries: 0, bytes: 0, hasEnded: false } },
    ])
  })

  test('sums move to the active key, and keep their values', async () => {
    const { namespaces } = await json<{ namespaces: { name: string; keyset: string }[] }>('namespaces', 'list')
    const { keyset } = namespaces.find(({ name }) => name === 'revenue')!
    const before = await cipherlog('read', 'revenue')
    const { keyEpoch } = await json<{ keyEpoch: number }>('keys', 'rotate', 'revenue', '--grace', '0s')
    expect(await json('keys', 'rekey', 'revenue')).toMatchObject({ keyset, keyEpoch, left: [] })
    expect(await json('keys', 'rekey', 'revenue')).toEqual({ keyset, keyEpoch, moved: 0, left: [] })
    expect((await cipherlog('read', 'revenue')).out).toBe(before.out)
    expect(await refusal('keys', 'rekey', keyset, '--out', 'a', '--with', 'b')).toEqual([2, 'ERR_USAGE'])
    const file = join(folder, 'no-vectors.rekey')
    expect(await refusal('keys', 'rekey', keyset, '--out', file)).toEqual([1, 'ERR_POLICY_KEYSET'])
  })

  test('watch prints one object per command and ends with Ctrl-C', async () => {
    const child = start('watch', '--namespace', 'orders', '--json')
    const ended = outcomeOf(child)
    await new Promise<void>((resolve) => child.stdout!.once('data', () => resolve()))
    child.kill('SIGINT')
    const { code, out } = await ended
    expect(code).toBe(0)
    const first = JSON.parse(out.split('\n')[0]!) as unknown
    const expected = { namespace: 'orders', name: 'order-42', value: { total: 1999 }, verdictName: 'applied' }
    expect(first).toMatchObject(expected)
  })

  test('audit verifies a copy of the trail, and names what was changed in it', async () => {
    const copy = join(folder, 'copy')
    await cp(join(cluster, 'nodes', '1', 'data', 'trail'), copy, { recursive: true })
    const earlier = ['--earlier', join(copy, 'checkpoint')]
    expect(await json('audit', 'verify', copy, ...earlier)).toMatchObject({ valid: true, complete: true, problems: [] })

    const pack = join(copy, 'tile', 'bundle', '000')
    const bytes = await readFile(pack)
    bytes[3000]! ^= 1
    await writeFile(pack, bytes)
    const { code, out, err } = await cipherlog('audit', 'verify', copy)
    expect(code).toBe(1)
    expect(out).toContain('PROBLEM')
    expect(err).toMatch(/^ERR_AUDIT_INVALID/)
  })

  test('`demo tamper` shows four attacks, each refused with its own code', async () => {
    const { refused, attacks } = await json<{
      refused: boolean
      attacks: { attack: string; noticedBy: string; code: string }[]
    }>('demo', 'tamper')
    expect(refused).toBe(true)
    expect(attacks.map(({ attack, noticedBy, code }) => [attack, noticedBy, code])).toEqual([
      ['edit a stored byte', 'auditor', 'ERR_AUDIT_BODY'],
      ['reorder two commands', 'auditor', expect.stringMatching(/^ERR_AUDIT_(ROOT|FORK)$/)],
      ['sign the forgery', 'auditor', 'ERR_POLICY_QUORUM'],
      ['swap a reader key', 'writer', 'ERR_KEY_UNPROVEN'],
    ])
  })

  test('`down` stops the nodes, after which commands get no answer', async () => {
    expect(await json('down')).toEqual({ stopped: [1, 2, 3] })
    expect(await refusal('status')).toEqual([69, 'ERR_UNAVAILABLE'])
  })

  test('up in the foreground reports a node that dies, keeps the others running, and stops them on Ctrl-C', async () => {
    const child = start('up', '--json')
    const ended = outcomeOf(child)
    let printed = ''
    child.stdout!.on('data', (chunk: Buffer) => (printed += chunk.toString()))
    const line = async (number: number): Promise<unknown> => {
      await expect.poll(() => printed.split('\n').length, { timeout: 60_000 }).toBeGreaterThan(number + 1)
      return JSON.parse(printed.split('\n')[number]!)
    }
    const { nodes } = (await line(0)) as { nodes: { node: number; pid: number }[] }
    process.kill(nodes[2]!.pid, 'SIGKILL')
    expect(await line(1)).toMatchObject({ event: 'down', node: 3, exit: 'SIGKILL' })
    expect(await cipherlog('get', 'orders', 'order-42')).toMatchObject({ code: 0, out: '{"total":1999}\n' })

    // The dead one is started again by a second `up`, which leaves the others alone.
    const again = await json<{ nodes: { node: number }[] }>('up', '--detach')
    expect(again.nodes.map(({ node }) => node)).toEqual([3])
    child.kill('SIGINT')
    expect((await ended).code).toBe(0)
    expect(await json('down')).toEqual({ stopped: [3] })
  })
})

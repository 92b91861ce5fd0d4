/**
 * Records of other programs go in by the commands that docs/coding/import-export.md shows, and an import that was
 * interrupted goes on.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable, Writable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { run } from '@cipherlog/cli'
import { connectAs, readProfile } from '@cipherlog/cluster'
import type { Value } from '@cipherlog/client'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { quickenKeyring } from '../../support/quick-keyring.ts'
import { toExactJson } from '../../../packages/common/src/exact-json.ts'

const bin = fileURLToPath(new URL('../../../packages/cli/bin/cipherlog.js', import.meta.url))
const env = { CIPHERLOG_PASSPHRASE: 'of the tests' }

let folder: string
let cluster: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-import-'))
  cluster = join(folder, '.cipherlog')
  await done('up', '-n', '1', '--base-port', '0', '--mode', 'development', '--detach')
  await quickenKeyring(cluster, env.CIPHERLOG_PASSPHRASE)
  for (const name of ['audit', 'usage', 'orders', 'notes', 'copies'])
    await done('namespaces', 'create', name, '--machine', 'log')
  for (const name of ['meters', 'costs']) await done('namespaces', 'create', name, '--machine', 'counter')
  // Groth16 is slow enough for an import of a few amounts to be interrupted.
  await done('namespaces', 'create', 'refunds', '--machine', 'counter', '--circuit', 'sealed-amount-32')
  for (const name of ['customers', 'bills']) await done('namespaces', 'create', name, '--machine', 'kv')
})
afterAll(async () => {
  await done('down')
  await rm(folder, { recursive: true, force: true })
})

async function cipherlog(args: readonly string[], input = ''): Promise<{ code: number; out: string; err: string }> {
  const [out, err] = [[] as string[], [] as string[]]
  const to = (texts: string[]) =>
    new Writable({
      write(chunk: Buffer, _encoding, written) {
        texts.push(chunk.toString())
        written()
      },
    })
  const stopSignal = (): AbortSignal => new AbortController().signal
  const streams = { stdin: Readable.from([Buffer.from(input)]), stdout: to(out), stderr: to(err) }
  const code = await run(['--dir', cluster, ...args], { ...streams, env, stopSignal })
  return { code, out: out.join(''), err: err.join('') }
}

/** The result of a command that must succeed. */
async function done(...args: string[]): Promise<unknown> {
  const { code, out, err } = await cipherlog([...args, '--json'])
  expect([code, err]).toEqual([0, ''])
  return out === '' ? undefined : JSON.parse(out.split('\n')[0]!)
}

const file = async (name: string, content: string | Uint8Array): Promise<string> => {
  await writeFile(join(folder, name), content)
  return join(folder, name)
}

/** Everything that was appended to a namespace. */
async function recordsOf(namespace: string, count: number): Promise<unknown[]> {
  const log = await connectAs(await readProfile(cluster), env.CIPHERLOG_PASSPHRASE, { readOnly: true })
  const [found, stop] = [[] as unknown[], new AbortController()]
  for await (const { value } of log.watch({ namespace, signal: stop.signal })) {
    // One too many would come soon.
    if (found.push(value) >= count) setTimeout(() => stop.abort(), 300)
  }
  await log.close()
  return found
}

const trailEvent = (id: string) => ({ eventVersion: '1.08', eventID: id, resources: [{ ARN: 'arn:aws:s3:::a' }] })
const auditEvent = (stage: string) => ({ kind: 'Event', auditID: 'a-1', stage, sourceIPs: ['10.0.0.7'] })
const cloudEvent = (id: string, source: string) => ({ specversion: '1.0', id, source, data: { tokens: 7 } })

test('each command of the manual imports the files of the program that it names', async () => {
  await file('cloudtrail.json', JSON.stringify({ Records: [trailEvent('e-1'), trailEvent('e-2')] }))
  const stages = ['RequestReceived', 'ResponseComplete'].map((stage) => JSON.stringify(auditEvent(stage)))
  await file('kubernetes-audit.log', stages.join('\n'))
  await file('github-audit.json', '[{"_document_id":"d-1","action":"repo.create","actor_id":9007199254740993}]')
  const events = [cloudEvent('1', 'a'), cloudEvent('1', 'b'), cloudEvent('1', 'a')]
  await file('openmeter.jsonl', events.map((event) => `${JSON.stringify(event)}\r\n`).join(''))
  await file('customers.csv', Buffer.from('\ufeffid;name;zip\r\n007;"Łódź; Ltd";01067\r\n', 'utf16le'))
  await file('bills.csv', 'id;total;due\nb-1;1.250 €;02.11.2026\n')
  await file('stripe.csv', 'customer_id,value,idempotency_key\ncus_1,156,k-1\ncus_1,-56,k-2\ncus_1,156,k-1\n')
  const bill = [
    ['identity/LineItemId', 'lineItem/UsageAccountId', 'lineItem/UnblendedCost', 'lineItem/LineItemDescription'],
    ['i-1', '210987654321', '12000000000.0049999999', '"$0.107 per hour, EU"'],
    ['i-2', '210987654321', '-11999999990.0000000000', 'Credit'],
  ]
  await file('aws-cur.csv', bill.map((row) => row.join()).join('\n'))

  const page = await readFile(new URL('../../../docs/coding/import-export.md', import.meta.url), 'utf8')
  const shown = /<!-- import -->\n```sh\n([\s\S]*?)```\n<!-- \/import -->/.exec(page)![1]!
  const commands = shown.split('\n').filter((line) => line.startsWith('cipherlog '))
  const outcomeOf = async (command: string): Promise<unknown> => {
    const [, , namespace, source, ...options] = command.split(' ')
    const outcome = await done('import', namespace!, join(folder, source!), ...options)
    const { records, duplicates } = outcome as { readonly records: number; readonly duplicates: number }
    return [source, records, duplicates]
  }
  const outcomes: unknown[] = []
  for (const command of commands) outcomes.push(await outcomeOf(command))
  expect(outcomes).toEqual([
    ['cloudtrail.json', 2, 0],
    ['kubernetes-audit.log', 2, 0],
    ['github-audit.json', 1, 0],
    ['openmeter.jsonl', 2, 1],
    ['customers.csv', 1, 0],
    ['bills.csv', 1, 0],
    ['stripe.csv', 2, 1],
    ['aws-cur.csv', 1, 0],
  ])
  // Once more, by the keys of records and by the name of the import.
  expect(await outcomeOf(commands[3]!)).toEqual(['openmeter.jsonl', 0, 3])
  expect(await outcomeOf(commands[7]!)).toEqual(['aws-cur.csv', 0, 1])

  expect(await recordsOf('audit', 5)).toEqual([
    trailEvent('e-1'),
    trailEvent('e-2'),
    auditEvent('RequestReceived'),
    auditEvent('ResponseComplete'),
    { _document_id: 'd-1', action: 'repo.create', actor_id: 2n ** 53n + 1n },
  ])
  expect(await recordsOf('usage', 2)).toEqual([cloudEvent('1', 'a'), cloudEvent('1', 'b')])
  expect(await done('get', 'customers', '007')).toMatchObject({ value: { name: 'Łódź; Ltd', zip: '01067' } })
  expect(await done('get', 'bills', 'b-1')).toMatchObject({ value: { total: 1250, due: '2026-11-02T00:00:00.000Z' } })
  expect(await done('read', 'meters', '--cell', 'cus_1')).toMatchObject({ sum: '100', count: 2 })
  expect(await done('read', 'costs', '--cell', '210987654321')).toMatchObject({ sum: '1000', count: 1 })
})

test('an import that does not fit its namespace says what is missing, and writes nothing', async () => {
  const path = await file('few.csv', 'id,amount\n1,2\n')
  const refusal = async (...args: string[]) => (await cipherlog(['import', ...args])).err
  expect(await refusal('customers', path)).toContain('customers is a kv. It needs the field that holds the names')
  expect(await refusal('meters', path)).toContain('meters is a counter. It needs the field that holds the amounts')
  expect(await refusal('audit', path, '--name-field', 'id')).toContain('audit is a log. It takes each record as it is')
  expect(await refusal('nowhere', path)).toContain('The log has no namespace nowhere')
  expect(await refusal('audit', path, '--decimals', '2')).toContain('require --amount-field')
})

const texts = [
  '=1+1',
  '-5',
  '+49 30',
  '\t@a',
  "'=1",
  ' a ',
  '',
  '007',
  '1e3',
  'a;=b',
  '"',
  ',',
  'a\r\nb\n',
  '\ufeffü 🦊\0',
  '[1',
]

test('text comes back byte for byte from an export in each format, and other values from JSON', async () => {
  // Fields differ from record to record.
  const records = texts.map((text, i) => ({ [`field ${i % 3}`]: text, '=name': text, id: `${i}` }))
  const more = [
    { id: 2n ** 60n, none: null, list: [0.1, { a: true }] },
    { 'cipherlog.time': 'own' },
    'a text',
    7,
    ['b'],
  ]
  await done('import', 'notes', await file('given.jsonl', records.map((one) => `${JSON.stringify(one)}\n`).join('')))
  const out = (name: string): string => join(folder, name)
  const expected: unknown[] = [...records]
  const roundTrip = async (name: string, ...options: string[]): Promise<string> => {
    const { records, last } = (await done('export', 'notes', '--out', out(name), ...options)) as Record<string, unknown>
    expect(await done('import', 'copies', out(name))).toMatchObject({ records })
    return last as string
  }
  const last = await roundTrip('notes.csv')
  const [head, first] = (await readFile(out('notes.csv'), 'utf8')).split('\r\n')
  expect(head).toMatch(/^\ufeffcipherlog\.position,cipherlog\.time,/)
  expect(first).toContain(',"\t=1+1"')
  await done('append', 'notes', '"a text"')
  await file('more.json', toExactJson(more as Value))
  await done('import', 'notes', out('more.json'))
  await roundTrip('notes.json', '--after', last)
  await roundTrip('notes.jsonl', '--after', last)
  expected.push('a text', ...more, 'a text', ...more)
  expect(await recordsOf('copies', expected.length)).toEqual(expected)
})

test('names come back with their values', async () => {
  const people = [
    { id: '=1+1', name: '-x', zip: '01067' },
    { id: ' a ', note: '', zip: '7' },
  ]
  for (const name of ['people', 'others']) await done('namespaces', 'create', name, '--machine', 'kv')
  await done('import', 'people', await file('people.json', JSON.stringify(people)), '--name-field', 'id')
  const path = join(folder, 'people.csv')
  expect(await done('export', 'people', '--out', path)).toEqual({ file: path, records: 2, unreadable: 0 })
  await done('import', 'others', path, '--name-field', 'cipherlog.name', '--partition', 'north')
  for (const { id, ...value } of people) {
    expect(await done('get', 'others', id, '--partition', 'north')).toMatchObject({ value })
  }
  expect((await cipherlog(['export', 'others'])).out.match(/"cipherlog.partition":"north"/g)).toHaveLength(2)
  expect((await cipherlog(['export', 'others', '--partition', 'north'])).out.split('\n')).toHaveLength(3)
})

test('sums are exported with the names of their cells, all or those that are asked for', async () => {
  await done('namespaces', 'create', 'tolls', '--machine', 'counter')
  for (const cell of ['cus_1', 'cus_2']) await done('add', 'tolls', '1250', '--cell', cell)
  const names = await file('cells.txt', 'cus_1\n\nnobody\n')
  const exported = async (...options: string[]) => {
    const { out } = await cipherlog(['export', 'tolls', '--decimals', '2', '--format', 'json', ...options])
    return JSON.parse(out) as { readonly cell: string }[]
  }
  expect(await exported('--cells', names)).toMatchObject([{ cell: 'cus_1', sum: '12.50', count: 1 }])
  expect((await exported()).map(({ cell }) => cell).sort()).toEqual(['cus_1', 'cus_2'])
})

/** Waits until an import has saved that records are on the log, and sends a signal. */
async function interrupted(signal: NodeJS.Signals, ...args: string[]): Promise<number | null> {
  const child: ChildProcess = spawn(process.execPath, [bin, '--dir', cluster, ...args], {
    env: { ...process.env, ...env },
    stdio: 'ignore',
  })
  const ended = new Promise<number | null>((resolve) => child.once('close', resolve))
  const source = args[2]!
  const saved = async (): Promise<number> => {
    const names = await readdir(join(cluster, 'imports')).catch(() => [])
    const states = names.filter((name) => name.endsWith('.json')).map((name) => join(cluster, 'imports', name))
    // The import may end, and take its file away, at any moment.
    const texts = await Promise.all(states.map((state) => readFile(state, 'utf8').catch(() => '{}')))
    const found = texts.map((text) => JSON.parse(text) as { readonly file?: string; readonly line?: number })
    return found.find(({ file }) => file === source)?.line ?? 0
  }
  await expect.poll(saved, { interval: 5, timeout: 60_000 }).toBeGreaterThan(0)
  child.kill(signal)
  return ended
}

test('rerunning a killed import writes the remaining records, without duplicates', async () => {
  const rows = Array.from({ length: 30_000 }, (_, i) => ({ order: `${i}`, note: 'same' }))
  const path = await file('orders.csv', `order,note\n${rows.map(({ order, note }) => `${order},${note}\n`).join('')}`)
  expect(await interrupted('SIGKILL', 'import', 'orders', path)).toBeNull()
  const { code, err } = await cipherlog(['import', 'orders', path])
  expect([code, err]).toEqual([0, expect.stringMatching(/\nResuming after record \d+, where an import of /)])
  expect(await recordsOf('orders', rows.length)).toEqual(rows)
})

test('an import resumes only with the types that it began with, and can begin again with others', async () => {
  const importBills = async (note: string, ...more: string[]) => {
    const path = await file('typed.jsonl', `{"id":"t-1","total":"5"}\n{"id":"t-2","total":"6","note":"${note}"}\n`)
    return cipherlog(['import', 'bills', path, '--name-field', 'id', ...more])
  }
  expect((await importBills('x'.repeat(2 ** 23 - 100))).err).toContain('up to record 1 are on the log')
  const typed = ['--number-field', 'total']
  expect(await importBills('', ...typed)).toMatchObject({ code: 2, err: expect.stringMatching(/began with neither/) })
  expect(await importBills('', ...typed, '--from-record', '1')).toMatchObject({ code: 0 })
  expect(await done('get', 'bills', 't-1')).toMatchObject({ value: { total: 5 } })
})

test('Ctrl-C stops an import of amounts promptly, and rerunning it adds the rest', async () => {
  const path = await file('refunds.csv', `amount\n${'-0.5\n'.repeat(5)}`)
  const options = ['import', 'refunds', path, '--amount-field', 'amount', '--decimals', '1']
  expect(await interrupted('SIGINT', ...options)).toBe(69)
  expect(await done(...options)).toMatchObject({ duplicates: 0 })
  expect(await done('read', 'refunds')).toMatchObject({ sum: '-25', count: 5 })
})

test.each([[['put', 'passes', 'ida', '1']], [['files', 'put', 'passes', 'ida', import.meta.filename]]])(
  '%j is refused if it drops the subject or the expiry of the value that it replaces',
  async (put) => {
    if (put[0] === 'put') await done('namespaces', 'create', 'passes', '--machine', 'kv')
    const omittedBy = async (...flags: string[]) => {
      const { code, err } = await cipherlog([...put, ...flags])
      const omitted = /omits the (.+?) of the value/.exec(err)?.[1]
      expect(code === 0).toBe(omitted === undefined)
      return omitted
    }
    const [subject, expiry] = [
      ['--subject', 'ida'],
      ['--expires-in', '1d'],
    ]
    expect(await omittedBy(...subject, ...expiry)).toBeUndefined()
    expect(await omittedBy(...subject)).toBe('expiry')
    expect(await omittedBy(...expiry)).toBe('subject')
    // The log's verdict does not say which of the two.
    expect(await omittedBy()).toBe(put[0] === 'put' ? 'subject or the expiry' : 'subject and the expiry')
    expect(await omittedBy('--without-subject', '--without-expiry')).toBeUndefined()
    if (put[0] !== 'put') return
    const once = [...expiry, '--idempotency-key', 'once']
    expect(await omittedBy(...once)).toBeUndefined()
    expect(await omittedBy(...subject, ...expiry)).toBeUndefined()
    expect(await omittedBy(...once)).toBeUndefined()
  },
)

test('export and log print the instants that they use', async () => {
  const range = ['--since', '2020-01-01', '--until', '2020-01-01T12:00+02:00']
  for (const words of [['export', 'audit'], ['export', 'audit', '--proof'], ['log']]) {
    const { err } = await cipherlog([...words, ...range])
    expect(err).toContain('--since is 2020-01-01T00:00:00.000Z.\n--until is 2020-01-01T10:00:00.000Z.')
  }
})

// It comes last, because an erasure adds an entry to the namespaces of other tests.
test('values come back from each format with their partition, expiry and subject', async () => {
  const formats = ['csv', 'json', 'jsonl']
  for (const name of ['tickets', ...formats]) await done('namespaces', 'create', name, '--machine', 'kv')
  const rows = await file('tickets.txt', 'no:owner:2030\na:ida:@door\nb:jo:gate\n')
  await done('import', 'tickets', rows, '--separator', ':', '--name-field', 'no', '--subject-field', 'owner')
  await done('put', 'tickets', 'a', '{"":"=day pass"}', '--partition', 'west', '--expires-in', '1d', '--subject', 'ida')
  const exported = async (namespace: string) => {
    const rows = JSON.parse((await cipherlog(['export', namespace, '--format', 'json'])).out) as object[]
    return new Set(rows.map((row) => ({ ...row, 'cipherlog.position': undefined })))
  }
  const original = await exported('tickets')
  expect([...original].filter((row) => 'cipherlog.expiresAt' in row)).toMatchObject([{ 'cipherlog.partition': 'west' }])
  for (const format of formats) {
    const path = join(folder, `tickets.${format}`)
    await done('export', 'tickets', '--out', path)
    await done('import', format, path, '--name-field', 'cipherlog.name')
    expect(await exported(format), format).toEqual(original)
  }

  const text = await readFile(join(folder, 'tickets.jsonl'), 'utf8')
  const foreign = await file('foreign.jsonl', text.replaceAll('subjectId":"', '$&00'))
  const refused = await cipherlog(['import', 'csv', foreign, '--name-field', 'cipherlog.name'])
  expect(refused).toMatchObject({ code: 2, err: expect.stringContaining('subjects of another cluster') as string })

  await done('namespaces', 'create', 'visits', '--machine', 'log')
  const visits = await file('visits.jsonl', '{"by":"ida"}\n{"by":"jo"}\n')
  await done('append', 'visits', '--lines', visits, '--subject-field', 'by')
  await done('delete', 'tickets', 'ida@example.com', '--subject', 'ida')
  const logged = async () => (await cipherlog(['log', '--namespace', 'tickets', '--json'])).out
  expect(await logged()).toContain('ida@example.com')
  await done('erase', '--subject', 'ida', '--yes')
  expect(await logged()).not.toContain('ida@example.com')
  for (const format of formats) expect([...(await exported(format))], format).toMatchObject([{ owner: 'jo' }])
  expect([...(await exported('visits'))]).toMatchObject([{ by: 'jo' }])
})

test('an export fails if the client cannot open a record, but not for an erased one', async () => {
  const passphrase = await file('passphrase', env.CIPHERLOG_PASSPHRASE)
  const asJob = ['--dir', join(folder, 'job')]
  await done(
    'clients',
    'add',
    'job',
    '--grant',
    'orders:append',
    '--out',
    asJob[1]!,
    '--new-passphrase-file',
    passphrase,
  )
  for (const read of ['public', 'granted']) {
    const namespace = `visits-${read}`
    await done('namespaces', 'create', namespace, '--machine', 'log', '--read', read)
    for (const who of ['ada', 'cy', 'bob']) await done('append', namespace, `{"by":"${who}"}`, '--subject', who)
  }
  await done('erase', '--subject', 'bob', '--yes')
  for (const [read, format] of [
    ['public', 'csv'],
    ['granted', 'csv'],
    ['granted', 'json'],
  ]) {
    const path = join(folder, `${read}.${format}`)
    const words = ['export', `visits-${read}`, '--out', path]
    const { code, out, err } = await cipherlog([...words, ...asJob, '--json'])
    expect([code, out + err]).toEqual([1, expect.stringContaining('ERR_EXPORT_INCOMPLETE')])
    expect((await readdir(folder)).filter((name) => name.startsWith(`${read}.${format}`))).toEqual([])
    const skipped = await done(...words, ...asJob, '--skip-unreadable')
    expect(skipped).toMatchObject({ records: 0, unreadable: read === 'public' ? 2 : 3 })
    await rm(path)
    expect(await done(...words)).toMatchObject({ records: 2, unreadable: 0, erased: 1 })
  }

  const exported = async (...options: string[]) =>
    JSON.parse((await cipherlog(['export', 'visits-public', '--format', 'json', ...options])).out) as Record<
      string,
      string
    >[]
  const [ada, cy] = await exported()
  expect(await exported('--since', cy!['cipherlog.time']!)).toEqual([cy])
  expect(await exported('--until', cy!['cipherlog.time']!)).toEqual([ada])
  expect(await exported('--until', ada!['cipherlog.position']!)).toEqual([ada])
  expect(await cipherlog(['export', 'customers', '--since', '2h'])).toMatchObject({ code: 2 })
})

test('the receipt of a rejected write says so, with or without its bundle', async () => {
  const log = await connectAs(await readProfile(cluster), env.CIPHERLOG_PASSPHRASE)
  const { position } = await log.kv('customers').put('di', 1)
  await log.kv('customers').put('di', 2)
  await expect(log.kv('customers').delete('di', { ifPosition: position })).rejects.toThrow()
  const [entry] = (await log.read({ backwards: true, limit: 1 })).entries
  const { bytes, bundle } = await entry!.receipt()
  await log.close()
  const verify = ['receipt', 'verify', await file('rejected.receipt', bytes)]
  const named = ['--bundle', await file('rejected.bundle', bundle), '--command', String(entry!.command)]
  for (const words of [verify, [...verify, ...named]]) {
    const { code, out } = await cipherlog(words)
    expect([code, out]).toEqual([
      1,
      expect.stringMatching(/did not match its condition[^]*\nNOT ACCEPTED: .* rejected\n$/),
    ])
    expect(await done(...words, '--allow-rejected')).toMatchObject({ applied: false })
  }
})

test('--read is refused with a pattern that does not list read', async () => {
  const add = ['clients', 'add', '--secret', '--read', '--grant', 'customers']
  expect(await done(...add)).not.toHaveProperty('warnings')
  expect(await cipherlog([...add, '--grant', '*:erase'])).toMatchObject({
    code: 2,
    out: '',
    err: expect.stringContaining('*:erase,read') as string,
  })
})

test('after a restore, an import that had stopped refuses to resume, and starts again without writing a record twice', async () => {
  await done('namespaces', 'create', 'restored', '--machine', 'log')
  const appendLines = async (lines: readonly string[], ...more: string[]) =>
    cipherlog(['append', 'restored', '--lines', await file('restored.txt', lines.join('\n')), ...more])
  const tooLarge = 'x'.repeat(2 ** 23)
  expect((await appendLines(['kept', tooLarge])).err).toContain('up to line 1 are on the log')
  await done('backup', join(folder, 'backup'))
  expect((await appendLines(['kept', 'lost', tooLarge])).err).toContain('up to line 2 are on the log')
  await done('down')
  expect(await cipherlog(['restore', join(folder, 'backup'), '--nodes', '1'])).toMatchObject({ code: 0 })
  await done('up', '--detach')

  const lines = ['kept', 'lost', 'corrected']
  // The refusal leaves the state as it is.
  for (let i = 0; i < 2; i++)
    expect(await appendLines(lines)).toMatchObject({ code: 1, err: expect.stringMatching(/restore.*--from-line 1;/s) })
  expect(await appendLines(lines, '--from-line', '1')).toMatchObject({ code: 0 })
  expect(await recordsOf('restored', 3)).toEqual(lines)
})

test('append --lines refuses a file whose partitions it would store as data, and writes none of it', async () => {
  await done('namespaces', 'create', 'exported', '--machine', 'log')
  const lines = await file('exported.jsonl', '{"n":1}\n{"n":2,"cipherlog.partition":"acme"}\n')
  const { code, err } = await cipherlog(['append', 'exported', '--lines', lines])
  expect([code === 0, err]).toEqual([false, expect.stringMatching(/line 2 .*cipherlog import/)])
  expect(await cipherlog(['append', 'exported', '3'])).toMatchObject({ code: 0 })
  expect(await recordsOf('exported', 1)).toEqual([3])
})

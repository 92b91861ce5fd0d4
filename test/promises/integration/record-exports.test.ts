/** The history of a record and the records of a person, through the library and the command. */
import { randomBytes } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { run } from '@cipherlog/cli'
import { matchExportedEvents, type OpenedRecord } from '@cipherlog/verify'
import { ExportedFiles } from '@cipherlog/verify/export/exported-files'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { auditExport, type ExportAuditOptions } from '../../../packages/auditor/src/audit-export.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'
import { asWithheld, resigned, withoutRecord } from '../../support/forged-export.ts'

let cluster: ProcessCluster
const scan = randomBytes(700_000)

const file = (name: string) => join(dirname(cluster.directory), name)
const trail = () => cluster.profile.endpoints[0]!
const patients = () => cluster.log.kv('patients', { partition: 'berlin' })
const historyOf = (name: string, kv = patients()) => Array.fromAsync(kv.exportHistory(name))
const recordsOf = (subject: string, options = {}) => Array.fromAsync(cluster.log.exportSubject(subject, options))
const signed = (lines: readonly string[], changes = {}) =>
  resigned(lines, cluster.log.identity!, cluster.log.cluster, changes)

async function cipherlog(line: string, exitCode = 0): Promise<string> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  expect(await run(['--dir', cluster.directory, ...line.split(' ')], io), io.err()).toBe(exitCode)
  return io.out() + io.err()
}

async function opened(lines: readonly string[], allowUnproven = false): Promise<OpenedRecord[]> {
  const records: OpenedRecord[] = []
  const { trustPolicy } = cluster.log
  await matchExportedEvents(lines, { trustPolicy, allowUnproven, onEvent: (record) => records.push(record) })
  return records
}

async function audit(lines: readonly string[], options: Partial<ExportAuditOptions> = {}) {
  await writeFile(file('audited'), lines)
  return auditExport(file('audited'), trail(), { trustPolicy: cluster.log.trustPolicy, ...options })
}

/** The text of a file, and all bytes that it has in base64. */
const everythingIn = (lines: readonly string[]): string =>
  lines
    .map(
      (line) =>
        line +
        Object.values(JSON.parse(line))
          .map((each) => Buffer.from(String(each), 'base64').toString('latin1'))
          .join(),
    )
    .join()

beforeAll(async () => {
  cluster = await startInProcess({ nodes: 1 })
  for (const line of [
    'patients --machine kv',
    'scans --machine kv',
    'visits --machine log',
    'wards --machine kv --ordered',
    'brief --machine kv',
  ])
    await cipherlog(`namespaces create ${line}`)
  const { log } = cluster
  await patients().put('p1', { weight: 70 }, { subject: 'ada', by: 'staff-1' })
  await patients().put('p2', 'of bob', { subject: 'bob' })
  await patients().put('rota', 'of nobody')
  await cipherlog('keys rotate-names')
  await patients().update('p1', () => ({ weight: 71 }), { by: 'staff-7', reason: 'typing error' })
  await patients().delete('p1')
  await patients().put('bed', 'held by ada', { subject: 'ada' })
  await patients().put('bed', 'held by bob', { subject: 'bob' })
  await log.log('visits').append('of ada', { subject: 'ada' })
  await log.files('scans').put('scan.bin', scan, { subject: 'ada' })
})
afterAll(() => cluster.close())

describe('the history of a record', () => {
  test('has every version under each name key, with who and why', async () => {
    const lines = await historyOf('p1')
    expect(await opened(lines)).toMatchObject([
      { op: 'put', name: 'p1', partition: 'berlin', value: { weight: 70 }, by: 'staff-1' },
      { op: 'put', value: { weight: 71 }, by: 'staff-7', reason: 'typing error' },
      { op: 'delete', value: null },
    ])
    expect(await audit(lines)).toMatchObject({ scope: 'history', name: 'p1', records: 3, keys: { length: 2 } })
  })

  test.each([0, 1, 2])('without version %i is refused against the trail', async (cut) => {
    const lines = await historyOf('p1')
    let index = 0
    const hidden = lines.map((line) => (line.startsWith('{"position"') && index++ === cut ? asWithheld(line) : line))
    for (const forged of [withoutRecord(lines, (_, each) => each === cut), hidden])
      await expect(audit(signed(forged))).rejects.toMatchObject({ code: 'ERR_EXPORT_INCOMPLETE' })
  })

  test.each([
    ['"staff-7"', '"staff-8"'],
    ['"op":"delete"', '"op":"put"'],
    ['"name":"p1"', '"name":"p3"'],
  ])('is refused offline with %s changed', async (text, changed) => {
    const lines = (await historyOf('p1')).map((line) => line.replace(text, changed))
    await expect(opened(signed(lines))).rejects.toMatchObject({ code: 'ERR_EXPORT_RECORD' })
  })

  test('cannot take the version of another name', async () => {
    const [own, other] = [await historyOf('p2'), await historyOf('rota')]
    const keys = /"keys":\[(.*?)\]/.exec(other[0]!)![1]!
    const spliced = [...own.slice(1, -2), ...other.slice(1)]
    await expect(opened(signed([own[0]!, ...spliced]))).rejects.toThrow('belongs to another partition, name')
    const both = other[0]!.replace(keys, `${keys},${/"keys":\[(.*?)\]/.exec(own[0]!)![1]!}`)
    await expect(opened(signed([both, ...spliced]))).rejects.toThrow('sealed for another name')
  })

  test('lists erased versions, which the trail excuses', async () => {
    await patients().put('gone', 1)
    await patients().erase('gone')
    await patients().put('gone', 2, { subject: 'cy' })
    await cluster.log.eraseSubject('cy')
    await patients().put('gone', 3, { subject: null })
    const omissions = [{ because: 'name erased' }, { because: 'subject erased' }]
    expect(await audit(await historyOf('gone'))).toMatchObject({ records: 1, erased: 2, omissions })
  })

  test('lets retention excuse a replaced version, but never the present one', async () => {
    const brief = cluster.log.kv('brief')
    for (const value of [1, 2]) await brief.put('n', value, { subject: `owner-${value}` })
    await cipherlog('namespaces keep brief 1s --yes')
    const hiding = (value: number) => (lines: string[]) =>
      signed(lines.map((line) => (line.includes(`"value":${value},`) ? asWithheld(line) : line)))
    // A node drops a version only after an hour, so these are the files that an exporter would write then.
    await eventually(async () => {
      expect(await audit(hiding(1)(await historyOf('n', brief)))).toMatchObject({ records: 1, expired: 1 })
      expect(await audit(hiding(1)(await recordsOf('owner-1')))).toMatchObject({ records: 0, expired: 1 })
    })
    for (const lines of [await historyOf('n', brief), await recordsOf('owner-2')])
      await expect(audit(hiding(2)(lines))).rejects.toMatchObject({ code: 'ERR_EXPORT_INCOMPLETE' })
  })
})

describe('the records of a person', () => {
  test("are her versions, events and files, and none of a later owner's", async () => {
    const lines = await recordsOf('ada')
    const files = new ExportedFiles()
    const records = (await opened(lines)).filter((record) => !files.add(record))
    expect(records.map(({ namespace, op, value }) => [namespace, op, value])).toEqual([
      ['patients', 'put', { weight: 70 }],
      ['patients', 'put', { weight: 71 }],
      ['patients', 'delete', null],
      ['patients', 'put', 'held by ada'],
      ['visits', 'append', 'of ada'],
    ])
    const [joined] = files.list()
    expect([joined!.name, Buffer.concat(joined!.parts).equals(scan)]).toEqual(['scan.bin', true])
    expect(everythingIn(lines)).not.toContain('by bob')
    expect(lines.join('').length).toBeLessThan(1.6 * scan.length)
    expect(await audit(lines)).toMatchObject({ scope: 'subject', withoutSubject: ['patients', 'scans'] })
    await expect(audit(lines, { namespace: 'visits' })).rejects.toMatchObject({ code: 'ERR_EXPORT_SCOPE' })
  })

  test('are refused against the trail without any one of them', async () => {
    const lines = await recordsOf('ada', { namespaces: ['patients', 'visits'] })
    expect(await audit(lines)).toMatchObject({ records: 5, namespaces: ['patients', 'visits'] })
    expect(await cipherlog(`audit export ${file('audited')} ${trail()}`)).toContain('but only in patients, visits')
    for (const cut of [0, 2, 4]) {
      const forged = signed(withoutRecord(lines, (_, index) => index === cut))
      await expect(audit(forged)).rejects.toMatchObject({ code: 'ERR_EXPORT_INCOMPLETE' })
    }
  })

  test("cannot take another person's record", async () => {
    const [header, bob] = [(await recordsOf('ada'))[0]!, await recordsOf('bob')]
    const forged = [header.replace(/"until":.*/, /"until":.*/.exec(bob[0]!)![0]), ...bob.slice(1)]
    await expect(opened(signed(forged))).rejects.toThrow('Its envelope has another subject')
    const without = forged.filter((line) => !line.startsWith('{"envelope"'))
    await expect(opened(signed(without))).rejects.toThrow('belongs to another subject')
  })

  test('omit a bundle with the readable name of another, which a trail then proves', async () => {
    const wards = cluster.log.kv('wards')
    await wards.put('dora alone', 1, { subject: 'dora' })
    await cluster.log.transaction((tx) => {
      tx.put(wards, 'dora shared', 2, { subject: 'dora' })
      tx.put(wards, 'emil', 3, { subject: 'emil' })
    })
    const lines = await recordsOf('dora')
    expect(everythingIn(lines)).not.toContain('emil')
    await expect(opened(lines)).rejects.toMatchObject({ code: 'ERR_EXPORT_UNPROVEN' })
    expect(await opened(lines, true)).toMatchObject([{ name: 'dora alone' }])
    expect(await audit(lines)).toMatchObject({ records: 2, unproven: 0 })
    const changed = lines.map((line) => line.replace('"value":2', '"value":5'))
    await expect(audit(signed(changed))).rejects.toMatchObject({ code: 'ERR_EXPORT_RECORD' })
  })

  test('have no byte of a withheld file, and no name of a withheld record in an ordered namespace', async () => {
    const { position } = await cluster.log
      .files('scans')
      .put('letter.txt', Buffer.from('a secret of bob'), { subject: 'hal' })
    const name = await cluster.log.kv('wards').put('ida@example.org', 1, { subject: 'hal' })
    const without = (...positions: unknown[]) =>
      recordsOf('hal', {
        decide: (record: OpenedRecord) => (positions.includes(record.position) ? 'withhold' : undefined),
      })
    const refusal = await without(position).catch((error) => error)
    expect(refusal).toMatchObject({ code: 'ERR_EXPORT_OWNER' })
    const lines = await without(refusal.details.position, name.position)
    expect((await opened(lines, true)).filter(({ op }) => op === 'put')).toEqual([])
    expect(everythingIn(lines)).not.toContain('ida@')
    expect(await audit(lines, { allowUnproven: true })).toMatchObject({ unproven: 0 })
  })

  test('are never none', async () => {
    const empty = signed(withoutRecord(await recordsOf('bob'), () => true))
    await expect(opened(empty)).rejects.toThrow('lists no record')
  })

  test.each([
    [() => recordsOf('adda'), 'ERR_NOT_FOUND'],
    [() => historyOf('P1'), 'ERR_NOT_FOUND'],
    [() => recordsOf('ada', { namespaces: ['patient'] }), 'ERR_POLICY_NAMESPACE'],
  ])('are not exported after a misspelling, case %$', (call, code) => expect(call()).rejects.toMatchObject({ code }))
})

describe('the command', () => {
  test('writes a history, which passes both checks', async () => {
    await cipherlog(`export patients --partition berlin --name p1 --out ${file('p1.jsonl')}`)
    expect(await cipherlog(`audit export ${file('p1.jsonl')} --events-only`)).toContain(
      'These 3 versions are authentic.',
    )
    expect(await cipherlog(`audit export ${file('p1.jsonl')}`, 1)).toContain('Only a trail shows')
    expect(await cipherlog(`audit export ${file('p1.jsonl')} ${trail()}`)).toContain(
      'complete against this trail for these stored keys',
    )
  })

  test('stops at a value that the schema gives to another person, until the user decides', async () => {
    const { position } = await patients().put('order', { owner: 'gus' }, { subject: 'fay' })
    const subject = '({ value }) => value.owner'
    await writeFile(
      file('schema.mjs'),
      `export default { namespaces: { patients: { machine: 'kv', partitioned: true, subject: ${subject} } } }`,
    )
    const line = (name: string) => `export --subject fay --schema ${file('schema.mjs')} --out ${file(name)}`
    expect(await cipherlog(line('no.jsonl'), 1)).toContain('ERR_EXPORT_OWNER')
    expect(await cipherlog(`${line('no.jsonl')} --include ${position} --withhold ${position}9`, 2)).toContain(
      'check the position',
    )
    await expect(readFile(file('no.jsonl'))).rejects.toMatchObject({ code: 'ENOENT' })
    await cipherlog(`${line('with.jsonl')} --include ${position}`)
    expect(await readFile(file('with.jsonl'), 'utf8')).toContain('"gus"')
    await cipherlog(`${line('without.jsonl')} --withhold ${position}`)
    expect(await readFile(file('without.jsonl'), 'utf8')).not.toContain('"gus"')
    const check = `audit export ${file('without.jsonl')} ${trail()}`
    expect(await cipherlog(check, 1)).toContain('ERR_EXPORT_UNPROVEN')
    expect(await cipherlog(`${check} --allow-unproven`)).toContain('1 record that the exporter has withheld')
  })
})

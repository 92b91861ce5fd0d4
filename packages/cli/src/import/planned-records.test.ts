import { Readable } from 'node:stream'
import { toStrictJson } from '@cipherlog/common/exact-json'
import { exportedFields, withTypes } from '@cipherlog/value/fields/output'
import { expect, test } from 'vitest'
import { plannedRecords, type ImportPlan, type PlannedRecord } from './planned-records.ts'

async function planned(
  text: string,
  plan: ImportPlan,
  name = 'bills.csv',
  onNote?: (note: string) => void,
): Promise<PlannedRecord[]> {
  const found: PlannedRecord[] = []
  for await (const records of plannedRecords(Readable.from([Buffer.from(text)]), name, plan, onNote))
    found.push(...records)
  return found
}

const bills = 'id,customer,amount\n1,fjord,12.50\n2,lake,0.005\n3,fjord,-2.5\n4,lake,0.01\n'

test('a log import keeps each record whole, and derives its idempotency key from its fields', async () => {
  const text = '{"id":9007199254740993,"at":"x"}\n{"id":"007","at":"x"}'
  const records = await planned(text, { keyField: ['id', 'at'] }, 'events.jsonl')
  expect(records).toMatchObject([
    { number: 1, location: 'line 1', value: { id: 2n ** 53n + 1n, at: 'x' }, key: '["9007199254740993","x"]' },
    { number: 2, location: 'line 2', value: { id: '007', at: 'x' }, key: '["007","x"]' },
  ])
})

test('a kv import uses one field as the name, and the other fields as the value', async () => {
  const [first] = await planned(bills, { nameField: 'ID' })
  expect(first).toMatchObject({ name: '1', value: { customer: 'fjord', amount: '12.50' } })
  await expect(planned('id,a\n1,x\n,y\n', { nameField: 'id' })).rejects.toThrow(
    'bills.csv, line 3 has no text or number',
  )
  await expect(planned(`id\n${'é'.repeat(513)}\n`, { nameField: 'id' })).rejects.toThrow('more than 1024 bytes')
})

test('a counter import adds one amount per record, or one sum per cell', async () => {
  const each = await planned(bills, { amountField: 'amount', cellField: 'customer', decimals: 3 })
  expect(each.map(({ cell, amount }) => [cell, amount])).toEqual([
    ['fjord', 12500n],
    ['lake', 5n],
    ['fjord', -2500n],
    ['lake', 10n],
  ])
  const plan = { amountField: 'amount', cellField: 'customer', isSummed: true, decimals: 2 }
  await expect(planned(bills, plan)).rejects.toThrow('line 3, field "amount": "0.005" has more than 2 decimals')
  const sums = await planned(bills, { ...plan, round: true })
  expect(sums.map(({ number, cell, amount }) => [number, cell, amount])).toEqual([
    [1, 'fjord', 1000n],
    [2, 'lake', 2n],
  ])
})

test('sums are rounded half away from zero, kept if they are 0, and split if they are large', async () => {
  const sumOf = async (...amounts: string[]): Promise<bigint[]> => {
    const text = `amount,cell\n${amounts.map((amount) => `${amount},a\n`).join('')}`
    const plan = { amountField: 'amount', cellField: 'cell', isSummed: true, decimals: 0, round: true }
    return (await planned(text, plan)).map(({ amount }) => amount)
  }
  expect(await sumOf('0.25', '0.25')).toEqual([1n])
  expect(await sumOf('-0.25', '-0.25')).toEqual([-1n])
  expect(await sumOf('0.25', '0.2499999')).toEqual([0n])
  expect(await sumOf('5000000000')).toEqual([2n ** 31n - 1n, 2n ** 31n - 1n, 5000000000n - 2n ** 32n + 2n])
  expect((await sumOf('-5000000000')).reduce((a, b) => a + b)).toBe(-5000000000n)
  const tooLarge = planned('amount\n4294967296\n', { amountField: 'amount' })
  await expect(tooLarge).rejects.toThrow('line 2: 4294967296 does not fit one contribution')
})

test('the hash chain changes with the plan or an earlier record, so that only the same import can resume', async () => {
  const chains = async (text: string, plan: ImportPlan) => (await planned(text, plan)).map(({ chain }) => chain)
  const given = await chains(bills, { nameField: 'id' })
  expect(await chains(bills, { nameField: 'id' })).toEqual(given)
  const others = [
    ...(await chains(bills, {})),
    ...(await chains(bills, { nameField: 'customer' })),
    ...(await chains(bills.replace('12.50', '12.51'), { nameField: 'id' })),
  ]
  expect(others.filter((chain) => given.includes(chain))).toEqual([])
})

test('the format is detected from the file extension, or else from the content', async () => {
  const order = '{"id":1,"items":[{"id":2}]}'
  expect(await planned(order, {}, 'orders.NDJSON')).toMatchObject([{ value: { id: 1 } }])
  expect(await planned(order, {}, 'orders.json')).toMatchObject([{ value: { id: 2 } }])
  expect(await planned(`\n${order}\n${order}`, {}, 'Standard input')).toMatchObject([{ value: { id: 1 } }, {}])
  await expect(planned(order, {}, 'Standard input')).rejects.toThrow('Give --format json if')
  expect(await planned('\ufeffid;a\n1;b', {}, 'Standard input')).toMatchObject([{ value: { id: '1', a: 'b' } }])
  await expect(planned('[{"id":1},{"id":}]', {}, 'a.json')).rejects.toThrow(
    'a.json, line 1, column 17: a value belongs',
  )
})

async function notesOf(text: string, plan: ImportPlan, name: string): Promise<string[]> {
  const notes: string[] = []
  await planned(text, plan, name, (note) => void notes.push(note))
  return notes
}

test('a duplicate name is reported with both lines, in any Unicode normalization', async () => {
  const text = `sku,n\ncaf\u00e9,1\ntea,2\ncafe\u0301,3\n${'tea,4\n'.repeat(6)}`
  const notes = await notesOf(text, { nameField: 'sku' }, 'stock.csv')
  expect(notes[0]).toContain('stock.csv, line 4 has the same name as line 2')
  expect(notes.slice(5)).toEqual([
    'In all, 7 records replace an earlier one of the same name.',
    expect.stringContaining('stay text'),
  ])
})

test('fields outside the list of records are reported', async () => {
  expect(await notesOf('{"order":7,"items":[{"n":1}]}', {}, 'a.json')).toEqual([
    expect.stringContaining('left out: "order"'),
  ])
  expect(await notesOf('{"Records":[{"n":1}]}', {}, 'a.json')).toEqual([])
})

test('records get their subject from the command line or from a field', async () => {
  const abouts = async (plan: ImportPlan) => (await planned(bills, plan)).slice(0, 2).map(({ about }) => about)
  expect(await abouts({ subjectField: 'Customer' })).toEqual([{ subject: 'fjord' }, { subject: 'lake' }])
  expect(await abouts({ subject: 'all' })).toEqual([{ subject: 'all' }, { subject: 'all' }])
  await expect(planned('id,who\n1,\n', { subjectField: 'who' })).rejects.toThrow('line 2 has no text or number')
})

test('an exported record is imported with its partition, expiry and subject', async () => {
  const attributes = { partition: 'north', expiresAt: Date.UTC(2031, 0, 2), subjectId: 'ab.cd' }
  const text = [attributes, {}]
    .map((each) => toStrictJson(exportedFields({ position: 'o#1.0', name: 'a', ...each }, new Date(5))))
    .join('\n')
  const plan = { nameField: 'cipherlog.name' }
  const value = '1970-01-01T00:00:00.005Z'
  expect(await planned(text, plan, 'a.jsonl')).toMatchObject([
    { value, partition: 'north', expiresAt: attributes.expiresAt, about: { subjectId: 'ab.cd' } },
    { value, partition: undefined, expiresAt: undefined },
  ])
  expect((await planned(text, { ...plan, dropSubjects: true }, 'a.jsonl'))[0]!.about).toEqual({})
  await expect(planned(text.replace(/2031[^"]*/, '1/2/2031'), plan, 'a.jsonl')).rejects.toThrow('a time with its zone')
})

test('an export that another program has saved again keeps its attributes', async () => {
  const text =
    '"cipherlog.position","cipherlog.partition","cipherlog.expiresAt"\n"o#1.0","",""\n"o#2.0","p","2031-01-02 01:00:00+0100"\n'
  expect(await planned(text, { yes: true })).toMatchObject([
    { partition: undefined, expiresAt: undefined },
    { partition: 'p', expiresAt: Date.UTC(2031, 0, 2) },
  ])
})

test('reserved columns count without cipherlog.position, and are not stored as data', async () => {
  const text = 'id,cipherlog.expiresAt,size,cipherlog.partition\na,2031-01-02T00:00:00Z,7,east\nb,,8,\n'
  const records = await planned(text, { nameField: 'id' })
  expect(records.map(({ value, partition, expiresAt }) => [value, partition, expiresAt])).toEqual([
    [{ size: '7' }, 'east', Date.UTC(2031, 0, 2)],
    [{ size: '8' }, undefined, undefined],
  ])
  const line = '{"cipherlog.tags":{"by":"eve"},"cipherlog.subjectId":"ab.cd","cipherlog.value":5}'
  expect(await planned(line, {}, 'a.jsonl')).toMatchObject([
    { value: 5, tags: { by: 'eve' }, about: { subjectId: 'ab.cd' } },
  ])
})

test.each<[object, ImportPlan, string]>([
  [{ 'Cipherlog.Partiton': 'east' }, {}, 'Call it cipherlog.partition'],
  [{ 'cipherlog.subject': 'eve' }, {}, '--subject-field'],
  [{ 'cipherlog.position': 'o#1.0', 'cipherlog.colour': 'red' }, {}, 'Rename it'],
  [{ 'cipherlog.position': 'o#1.0', 'cipherlog.value': 1, note: 'x' }, {}, '"note" would be lost'],
  [{ 'cipherlog.expiresAt': '2031-01-02T00:00:00Z' }, {}, 'no effect in a log'],
  [{ id: 1, 'cipherlog.tags': { by: 'eve' } }, { nameField: 'id' }, 'no effect in a kv'],
  [{ n: 1, 'cipherlog.partition': 'east' }, { amountField: 'n' }, 'no effect in a counter'],
  [{ 'cipherlog.position': 'o#1.0', 'cipherlog.name': 'a', 'cipherlog.partition': 'east' }, {}, 'or add --yes'],
  [{ 'cipherlog.expiresAt': '2031-01-02T00:00:00Z' }, { yes: true }, 'no effect in a log'],
  [{ 'cipherlog.partition': 'east' }, { partition: 'west', yes: true }, '"east", but --partition names "west"'],
  [
    { 'cipherlog.position': 'o#1.0', at: 'soon', 'cipherlog.types': { '/at': 'date' } },
    {},
    '/at does not have the type',
  ],
  [
    { 'cipherlog.position': 'o#1.0', n: '9'.repeat(1001), 'cipherlog.types': { '/n': 'bigint' } },
    {},
    '/n does not have the type',
  ],
  [
    { 'cipherlog.position': 'o#1.0', at: '1', 'cipherlog.types': { '/at': 'money' } },
    {},
    'as the export has written it',
  ],
])('the record %j is refused with the plan %j', async (record, plan, says) => {
  await expect(planned(JSON.stringify(record), plan, 'a.jsonl')).rejects.toThrow(says)
})

test.each<[object, ImportPlan, string[]]>([
  [{ 'cipherlog.position': 'o#1.0', 'cipherlog.name': 'a', 'cipherlog.partition': 'east' }, { yes: true }, []],
  [{ 'cipherlog.partition': 'east' }, { partition: 'east' }, []],
  [{ n: 1, 'cipherlog.partition': 'east' }, { amountField: 'n', cellField: 'cipherlog.partition' }, []],
  [{ 'cipherlog.subject': 'eve', 'cipherlog.colour': 'red' }, { subjectField: 'cipherlog.subject' }, []],
])('the record %j is taken with the plan %j and the warnings %j', async (record, plan, warnings) => {
  expect(await notesOf(JSON.stringify(record), plan, 'a.jsonl')).toEqual(
    warnings.map((each) => expect.stringContaining(each) as string),
  )
})

const [at, bytes] = [new Date('2026-11-02T08:00:00Z'), Uint8Array.of(1, 2, 255)]

test.each([
  [{ at, text: at.toISOString(), 'a/b~': [{ bytes, hex: '0102ff' }, Number.NaN, -Infinity], a: { 'b~': ['NaN'] } }, {}],
  [{ at, later: new Date(8.64e15), none: new Uint8Array(0) }, { dateField: ['at'] }],
  [{ 'cipherlog.types': { '/at': 'bytes' }, at }, {}],
  [bytes, {}],
  [{ small: 5n, plain: 5, large: [2n ** 63n, 1e21, 2 ** 60] }, {}],
])('an exported value comes back with its types (%#)', async (value, plan) => {
  const line = toStrictJson(withTypes(exportedFields({ position: 'o#1.0' }, value)))
  expect((await planned(line, plan, 'a.jsonl')).map((record) => record.value)).toStrictEqual([value])
})

test.each([{}, { cellField: 'desk', isSummed: true }])(
  'no amount of a last row of totals is taken: %j',
  async (more) => {
    const taken: bigint[] = []
    const take = async (last: string, keepLastRow?: boolean) => {
      const chunks = Readable.from([
        '{"desk":"a","n":1}\n{"desk":"a","n":2}\n{"desk":"a","n":4}\n{"desk":"a","n":7}\n',
        last,
      ])
      for await (const records of plannedRecords(chunks, 'calls', { amountField: 'n', keepLastRow, ...more }))
        taken.push(...records.map(({ amount }) => amount))
      return taken.splice(0).reduce((a, b) => a + b)
    }
    expect(await take('', true)).toBe(14n)
    expect(await take('{"desk":"a","n":1}')).toBe(15n)
    await expect(take('')).rejects.toThrow('calls, line 4: the last row equals the sum')
    expect(taken).not.toContain(7n)
  },
)

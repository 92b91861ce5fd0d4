/** Counters with range proofs on three real nodes: the example, itemised statements, and invalid proofs. */
import { execFile } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { Cipherlog, Keyring, type Connection } from '@cipherlog/client'
import { tlsOf } from '@cipherlog/client/profile'
import { errorCode } from '@cipherlog/core'
import { entryKinds, suites } from '@cipherlog/format'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'

const root = join(import.meta.dirname, '../..')

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startProcesses()
})
afterAll(() => cluster.close())

async function node(program: string, ...words: string[]): Promise<string> {
  const env = { ...process.env, CIPHERLOG_DIR: cluster.directory, CIPHERLOG_PASSPHRASE: passphrase }
  return (await promisify(execFile)(process.execPath, [join(root, program), ...words], { env })).stdout
}
const cipherlog = (...words: string[]) => node('packages/cli/bin/cipherlog.js', ...words)

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = []
  for await (const item of items) all.push(item)
  return all
}

async function createCounter(name: string): Promise<Uint8Array> {
  const suite = suites.elgamalBjj
  const { keyset } = await cluster.operator.createKeyset({ suite, readers: [cluster.log.keyring] })
  await cluster.operator.createNamespace({ name, machine: 'counter', suite, keyset })
  return keyset
}

async function connect(options: Partial<Parameters<typeof Cipherlog.connect>[0]>): Promise<Cipherlog> {
  const { profile, log } = cluster
  const { trustPolicy, keyring } = log
  const other = await Cipherlog.connect({
    endpoints: profile.endpoints,
    trustPolicy,
    keyring,
    tls: await tlsOf(profile),
    ...options,
  })
  onTestFinished(() => other.close())
  return other
}

test('examples/billing.ts prints an itemised statement, in which a file that was imported twice counts once', async () => {
  const printed = await node('examples/billing.ts')
  const items = (...amounts: string[]) => amounts.map((amount) => `  \\S+Z  by [0-9a-f]{8} +${amount}\n`).join('')
  expect(printed).toMatch(
    new RegExp(`^fjord-foods\n${items('-5.00', '3.25', '12.50')}  due 10.75, from 3 amounts`, 'm'),
  )
  expect(printed).toMatch(new RegExp(`^alpine-bikes\n${items('99.99')}  due 99.99, from 1 amounts`, 'm'))
  expect(printed).toContain('total: 110.74\nfjord-foods before the refund: 15.75\n')
})

test('the command imports amounts in threads, lists them, and sums them up to a position', async () => {
  await createCounter('meter')
  const amounts = Array.from({ length: 70 }, (_, i) => (i % 9 === 0 ? -i - 1 : i * 1000))
  const file = join(cluster.directory, 'meter.csv')
  await writeFile(file, ['amount', ...amounts].join('\n'))
  expect(await cipherlog('import', 'meter', file, '--amount-field', 'amount')).toContain('70 records applied')
  const lines = (await cipherlog('history', 'meter', ''))
    .trim()
    .split('\n')
    .reverse()
    .map((line) => line.split('  '))
  const listed = lines.map((line) => Number(line[3]))
  // Refunds are another operation, whose grant may have to be looked up first.
  const bySign = (all: readonly number[]) => all.toSorted((a, b) => Number(a < 0) - Number(b < 0))
  expect(bySign(listed)).toEqual(bySign(amounts))
  const sum = listed.slice(0, 41).reduce((all, amount) => all + amount)
  expect(await cipherlog('read', 'meter', '--at', lines[40]![1]!)).toBe(`${sum}\n`)
})

test('after a rekey, a reader without the old key gets sums at later positions, and is told which amounts it lacks', async () => {
  const keyset = await createCounter('fees')
  const fees = cluster.log.counter('fees')
  const before = await cluster.log.counter('fees').add(1n, { cell: 'other' })
  const first = await fees.add(40n)
  await cluster.operator.rotateKey({ keyset, readers: [cluster.log.keyring], graceMs: 0 })
  await fees.add(-7n)
  await cluster.log.rekey(keyset)
  await fees.add(100n)
  const { entries } = cluster.log.keyring
  const keyring = new Keyring(
    entries.filter((each) => each.type === 'nameKey' || (each.type === 'keyVersion' && each.keyEpoch === 2)),
  )
  const reader = (await connect({ keyring })).counter('fees')
  const listed = await collect(reader.contributions())
  expect(listed.map(({ amount, problem }) => amount ?? problem)).toEqual([100n, -7n, 'ERR_KEY_MISSING'])
  expect(listed[2]).toMatchObject({ position: first.position, client: cluster.log.identity!.client })
  expect(await collect(reader.contributions({ until: listed[1]!.position, limit: 1 }))).toMatchObject([{ amount: -7n }])
  expect(await reader.read({ at: first.position })).toMatchObject({ value: 40n, count: 1 })
  expect(await reader.read({ at: before.position })).toBeUndefined()
})

test('a replica that omits a contribution is detected', async () => {
  await createCounter('tolls')
  const tolls = cluster.log.counter('tolls')
  const [, hidden] = [await tolls.add(1n), await tolls.add(2n), await tolls.add(3n)]
  const log = await connect({})
  for (const address of log.replicas.addresses) {
    const connection = log.replicas.connection(address)
    const history = connection.history.bind(connection)
    const omitting: Connection['history'] = async (query) => {
      const answer = await history(query)
      return { ...answer, values: answer.values.filter(({ leaf }) => leaf.leaf !== hidden.leaf) }
    }
    Object.assign(connection, { history: omitting })
  }
  const failure = { code: 'ERR_VERIFY_CONTRIBUTIONS', details: { proven: 3, returned: 2 } }
  await expect(collect(log.counter('tolls').contributions())).rejects.toMatchObject(failure)
  await expect(log.counter('tolls').read({ at: hidden.position })).rejects.toMatchObject(failure)
})

test('invalid proofs are refused, then their sender is throttled, and an honest writer and the leader are not disturbed', async () => {
  await createCounter('flooded')
  const identity = await cluster.operator.addClient({ grants: [{ namespaces: 'flooded', operations: ['add'] }] })
  const flooder = await connect({ identity })
  const { lowLevel, replicas } = flooder
  const terms = async () => (await cluster.log.status()).replicas.map(({ status }) => status?.term)
  const termsBefore = await terms()
  const good = await flooder.counter('flooded').sealAdd(1n)
  const send = async (n: number): Promise<string | undefined> => {
    const proof = good.bodies.proof!.slice()
    proof[proof.length - 1 - (n % 16)]! ^= 1 + (n >> 4)
    const { signed, body } = await lowLevel.sealBundle([lowLevel.replaceBodies(good, { ...good.bodies, proof })])
    return replicas
      .propose(replicas.preferred, { kind: entryKinds.commandBundle, signed, body, receipt: false })
      .then(() => 'applied', errorCode)
  }
  expect(await send(0)).toBe('ERR_PROOF')
  const flood = Promise.all(Array.from({ length: 90 }, (_, n) => send(1 + n)))
  for (let i = 0; i < 5; i++) await cluster.log.counter('flooded').add(1n)
  expect(new Set([...(await flood), 'ERR_PROOF'])).toEqual(new Set(['ERR_PROOF', 'ERR_BUSY']))
  expect(await cluster.log.counter('flooded').read()).toMatchObject({ value: 5n, count: 5 })
  expect(await terms()).toEqual(termsBefore)
})

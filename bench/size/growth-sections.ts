/** The ways in which a log grows, and the calls that growth.ts measures for each. Every answer is checked. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { generateSigningKey } from '@cipherlog/crypto/signature'
import { roles, type KeyOperation } from '@cipherlog/format'
import { possessionOf } from '@cipherlog/registry'
import { submitKeyEvents } from '../key-events.ts'
import { runCommand } from './command.ts'
import type { Figure } from './meter.ts'
import { below, checkValue, nameOf, repeat, valueOf } from './records.ts'
import type { Deployment } from './software.ts'

/** One node with the empty namespaces `records` and `flags`. */
export interface Scene {
  readonly deployment: Deployment
  readonly note: (row: string, value: number) => void
  /** Notes some costs of `work`, divided by `count`. */
  readonly measure: (
    row: string,
    shown: readonly Figure[],
    count: number,
    work: () => Promise<unknown>,
  ) => Promise<void>
}

export interface Section {
  readonly title: string
  /** The smaller size. */
  readonly size: number
  readonly run: (scene: Scene, size: number) => Promise<void>
}

const ofValues: Figure[] = ['KB that the node reads', 'node CPU, ms', 'KB received']
const ofSearches: Figure[] = ['KB that the node reads', 'read calls of the node']
const ofClient: Figure[] = ['requests', 'client CPU, ms']

export const sections: Readonly<Record<string, Section>> = {
  imported: {
    title: 'Records of 1 KB in full bundles',
    size: 20_000,
    run: (scene, size) => measureReads(scene, size, () => repeat(size, 512, (i) => put(scene.deployment.owner, i))),
  },
  aged: {
    title: 'Records of 1 KB in bundles of one',
    size: 3000,
    run: (scene, size) =>
      measureReads(scene, size, async () => {
        // A client has 16 sessions, and the owner uses one.
        const logs: Cipherlog[] = []
        await repeat(15, 1, async (i) => put((logs[i] = await scene.deployment.connect()), i))
        await repeat(size - logs.length, logs.length, (i, caller) => put(logs[caller]!, i + logs.length))
      }),
  },
  large: {
    title: 'Bytes of a value',
    size: 100_000,
    async run({ deployment, measure }, bytes) {
      const count = Math.min(1000, 100_000_000 / bytes)
      await repeat(count, 32, (i) => put(deployment.owner, i, bytes))
      await deployment.restart()
      const log = await deployment.connect()
      await measure('get', ofValues, 100, () => repeat(100, 1, () => get(log, below(count), bytes)))
      await measure('listed value', ofValues, 100, () => list(log, 100, bytes))
    },
  },
  writers: {
    title: 'Records of one short-lived writer each',
    size: 100,
    async run({ deployment, measure }, size) {
      await repeat(size, 1, async (i) => put(await deployment.connect(), i).then(() => deployment.disconnect()))
      const log = await deployment.connect()
      await measure('listed value', ofClient, size, () => list(log, size))
    },
  },
  subjects: {
    title: 'Records of one subject each',
    size: 100,
    async run({ deployment, measure }, size) {
      const putAbout = (name: string) => deployment.owner.kv('records').put(name, valueOf(name), { subject: name })
      await measure('put', ['client CPU, ms'], size, () => repeat(size, 64, (i) => putAbout(nameOf(i))))
      const log = await deployment.connect()
      for (const row of ['listed value', 'listed again']) await measure(row, ofClient, size, () => list(log, size))
    },
  },
  clients: { title: 'Registered clients', size: 500, run: measureClients },
  watchers: { title: 'Watchers of a quiet namespace', size: 10, run: measureWatchers },
  export: { title: 'An export of values of 20 bytes', size: 60_000, run: measureExport },
}

const put = (log: Cipherlog, i: number, bytes?: number) => log.kv('records').put(nameOf(i), valueOf(nameOf(i), bytes))

async function get(log: Cipherlog, i: number, bytes?: number): Promise<void> {
  checkValue(nameOf(i), (await log.kv('records').get(nameOf(i)))?.value, bytes)
}

async function list(log: Cipherlog, limit: number, bytes?: number): Promise<void> {
  const names = new Set<string>()
  for await (const { name, value } of log.kv('records').list({ limit })) {
    checkValue(name, value, bytes)
    names.add(name)
  }
  assert.equal(names.size, limit)
}

/** The records lie between the two versions of a flag. */
async function measureReads({ deployment, measure }: Scene, size: number, fill: () => Promise<void>): Promise<void> {
  await repeat(10, 1, (i) => deployment.owner.kv('flags').put(`flag-${i}`, i))
  await fill()
  const last = await deployment.owner.kv('flags').put('flag-0', 'last')
  await last.receipt()
  await deployment.restart()
  const count = Math.min(size, 10_000)
  const [getter, log] = [await deployment.connect(), await deployment.connect()]
  await measure('uniform get', ofValues, count, () => repeat(count, 16, () => get(getter, below(size))))
  await measure('listed value', ofValues, count, () => list(log, count))
  const [flags, at] = [log.kv('flags'), `${log.origin}#${last.leaf - 1}.0`]
  await flags.get('flag-0')
  await measure('history of 2 versions', ofSearches, 1, async () => {
    const values = []
    for await (const { value } of flags.history('flag-0')) values.push(value)
    assert.deepEqual(values, ['last', 0])
  })
  await measure('get with at', ofSearches, 1, async () => assert.equal((await flags.get('flag-0', { at }))?.value, 0))
  await measure('a namespace of 11 commands', ofSearches, 1, async () =>
    assert.equal((await log.read({ namespace: 'flags' })).entries.length, 11),
  )
}

const grants = [{ namespaces: 'polls/*', operations: ['vote'] }]

/** The cluster must have the namespace `flags`. */
export async function registerClients({ owner }: Deployment, count: number, areReaders = false): Promise<void> {
  const newReader = () => {
    const { secretKey, publicKey: signingKey } = generateSigningKey(owner.random)
    // Nothing is sealed to these readers, so any bytes serve as their X-Wing keys.
    const kemKey = owner.random.bytes(1216)
    return { signingKey, possession: possessionOf(secretKey, roles.reader, owner.cluster), kemKey }
  }
  const addClient = (): KeyOperation => {
    const { secretKey, publicKey } = generateSigningKey(owner.random)
    const possession = possessionOf(secretKey, roles.client, owner.cluster)
    return {
      type: 'addClient',
      client: owner.random.bytes(16),
      publicKey,
      possession,
      grants,
      ...(areReaders && { reader: newReader() }),
    }
  }
  await submitKeyEvents(owner, 'flags', Array.from({ length: count }, addClient))
}

async function measureClients({ deployment, measure, note }: Scene, size: number): Promise<void> {
  const commandMs = async () => (await runCommand(deployment, 'namespaces', 'list')).cpuMs
  const withoutClientsMs = await commandMs()
  await registerClients(deployment, size)
  // A process remembers the signatures that it has verified, so this needs a new one.
  note('added to a command: client CPU, ms', (await commandMs()) - withoutClientsMs)
  let log!: Cipherlog
  await measure('connect', ['requests', 'KB received'], 1, async () => (log = await deployment.connect()))
  await measure('add one client', ofClient, 1, () => deployment.operator.addClient({ grants }))
  await measure('a connected program learns of it', ofClient, 1, () => log.view.refresh())
}

async function measureWatchers({ deployment, measure }: Scene, size: number): Promise<void> {
  const [flags, count] = [deployment.owner.kv('flags'), 2000]
  const puts = () => repeat(count, 16, (i) => put(deployment.owner, i))
  await puts()
  await measure('put without watchers', ['node CPU, ms'], count, puts)
  const { position: after } = await flags.put('flag', 0)
  const logs = await Promise.all(Array.from({ length: size }, () => deployment.connect()))
  const watches = logs.map((log) => log.watch({ namespace: 'flags', after })[Symbol.asyncIterator]())
  const deliver = async (value: number, before?: () => Promise<void>): Promise<void> => {
    const next = Promise.all(watches.map((watch) => watch.next()))
    await before?.()
    await flags.put('flag', value)
    for (const each of await next) assert.equal(each.done !== true && each.value.value, value)
  }
  await deliver(1)
  await measure('put to another namespace', ['node CPU, ms'], count, () => deliver(2, puts))
  await measure('delivery', ['node CPU, ms', 'KB received'], 10 * size, () => repeat(10, 1, (i) => deliver(i)))
}

async function measureExport({ deployment, measure, note }: Scene, size: number): Promise<void> {
  await repeat(size, 512, (i) => put(deployment.owner, i, 20))
  await measure('value', ['KB that the node reads', 'node CPU, ms'], size, async () => {
    const out = join(deployment.directory, 'records.jsonl')
    const { stdout, cpuMs, receivedBytes, peakBytes } = await runCommand(deployment, 'export', 'records', '--out', out)
    assert.equal((JSON.parse(stdout) as { records: number }).records, size)
    note('value: KB received', receivedBytes / 1000 / size)
    note('value: client CPU, ms', cpuMs / size)
    note('peak memory of the command, MB', peakBytes / 1e6)
  })
}

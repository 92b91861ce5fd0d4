/** Appends with partitions and tags against a real node: the SDK, the command and the agent. */
import { readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog, Keyring, type ConnectOptions, type Value, type WatchEntry } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { encode, fromHex, systemRandom } from '@cipherlog/core'
import { commandArguments } from '@cipherlog/format'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { sealContent } from '../../../packages/client/src/keys/seal-command.ts'
import { encodeContent } from '../../../packages/value/src/content.ts'
import { startAgent } from '../../support/agent.ts'
import { interceptedDial } from '../../support/intercept.ts'
import { passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'

let cluster: ProcessCluster
let log: Cipherlog

async function cipherlog(line: string, exitCode = 0): Promise<string> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  expect(await run(['--dir', cluster.directory, ...line.split(' ')], io), io.err()).toBe(exitCode)
  return exitCode === 0 ? io.out() : io.err()
}

/** A reader that has opened no envelope yet. */
async function connect(options: Partial<ConnectOptions> = {}): Promise<Cipherlog> {
  const keyring = new Keyring(log.keyring.entries.filter(({ type }) => type !== 'contentKey'))
  const other = await Cipherlog.connect({
    endpoints: cluster.profile.endpoints,
    trustPolicy: log.trustPolicy,
    keyring,
    ...options,
  })
  onTestFinished(() => other.close())
  return other
}

const valuesOf = ({ entries }: { readonly entries: readonly WatchEntry[] }) => entries.map(({ value }) => value)
const fileOf = (name: string): string => join(dirname(cluster.directory), name)
const tenant = (partition: string | undefined, namespace = 'audit', of = log) => of.log(namespace, { partition })

beforeAll(async () => {
  cluster = await startInProcess({ nodes: 1 })
  await cipherlog('namespaces create audit --machine log')
  log = await Cipherlog.open(cluster.directory, { passphrase })
  const id = Buffer.from(log.view.current.registry.namespace('audit')!.keyset).toString('hex')
  for (const name of ['few', 'jsonl', 'csv', 'later'])
    await cipherlog(`namespaces create ${name} --machine log --keyset ${id}`)
  const events = Array.from({ length: 120 }, (_, i) => i)
  await Promise.all(
    events.map((i) =>
      tenant(`t${i % 4}`).append(i, { tags: { third: `${i % 3}`, half: `${i % 8 < 4}` }, subject: `user-${i}` }),
    ),
  )
}, 120_000)
afterAll(async () => {
  await log?.close()
  await cluster.close()
})

describe('a page', () => {
  test.each([
    [true, [117, 113, 109, 105, 101, 97]],
    [false, [1, 5, 9, 13, 17, 21]],
  ])('is all that the client decrypts and fetches envelopes for (backwards: %s)', async (backwards, expected) => {
    let decrypted = 0
    const reader = await connect({ admitValue: () => void decrypted++ })
    const fetched: unknown[] = []
    const counting = await connect({
      dial: interceptedDial(({ method, args }, send) => {
        if (method.startsWith('envelope')) fetched.push(args[0])
        return send()
      }),
    })
    const first = await tenant('t1', 'audit', reader).read({ backwards, limit: 3 })
    const second = await tenant('t1', 'audit', reader).read({ backwards, limit: 3, cursor: first.cursor })
    expect([...valuesOf(first), ...valuesOf(second)]).toEqual(expected)
    expect(decrypted).toBe(6)
    await tenant('t1', 'audit', counting).read({ backwards, limit: 3 })
    const ids = fetched.flatMap((asked) =>
      asked instanceof Uint8Array ? [asked] : (asked as { ids: Uint8Array[] }).ids,
    )
    expect(new Set(ids.map(String)).size).toBe(3)
  })

  test.each([false, true])(
    'has the records with all tags, also if the replica ignores the selection (%s)',
    async (ignores) => {
      const dial = interceptedDial(({ method, args: [query, ...others] }, send) =>
        ignores && ['watch', 'readLeaves'].includes(method)
          ? send([{ ...(query as object), selection: undefined }, ...others])
          : send(),
      )
      const events = tenant('t1', 'audit', await connect({ dial }))
      const tags = { third: '0', half: 'true' }
      const page = await events.read({ tags })
      expect(valuesOf(page)).toEqual([9, 33, 57, 81, 105])
      expect(page.entries[0]).toMatchObject({ partition: 't1', tags })
      expect(page.entries[0]).not.toHaveProperty('open')
      expect(valuesOf(await events.read({ tags, backwards: true }))).toEqual([105, 81, 57, 33, 9])
      const watched: Value[] = []
      for await (const entry of events.watch({ tags, caughtUp: true })) {
        if (entry.caughtUp) break
        watched.push(entry.value!)
      }
      expect(watched).toEqual(valuesOf(page))
    },
  )

  test('of a handle without a partition has no record of a tenant', async () => {
    await tenant(undefined).append('plain')
    await tenant(undefined).append('tagged', { tags: { third: '0' } })
    expect(valuesOf(await tenant(undefined).read())).toEqual(['plain', 'tagged'])
    expect(valuesOf(await tenant(undefined).read({ tags: { third: '0' } }))).toEqual(['tagged'])
  })

  test('names a record whose head has another partition or other tags than were sealed', async () => {
    const commands = await log.lowLevel.sealAppend('later', 0)
    const { ciphertext: _ciphertext, ...plain } = commands.pop()!.head
    const contentKey = log.keyring
      .of('contentKey', log.cluster)
      .find(({ envelope }) => String(envelope) === String(plain.envelope))!.key
    const key = fromHex(await tenant('victim', 'later').partitionId())
    const forge = (partition: string, tags?: Record<string, string>, args?: Uint8Array) =>
      sealContent({
        cluster: log.cluster,
        client: log.identity!.client,
        head: { ...plain, key, args, commandId: systemRandom.bytes(16) },
        contentKey,
        content: encodeContent('', 'forged', partition, tags),
        random: systemRandom,
      })
    const hidden = encode(commandArguments, { tags: [systemRandom.bytes(16)] })
    const forged = [forge('victim'), forge('other'), forge('victim', { a: 'b' }), forge('victim', { a: 'b' }, hidden)]
    await log.lowLevel.proposeBundle(await log.lowLevel.sealBundle([...commands, ...forged]))
    const { entries } = await tenant('victim', 'later').read()
    expect(entries.map(({ value, problem }) => value ?? problem)).toEqual([
      'forged',
      ...Array<string>(3).fill('ERR_VERIFY_NAME'),
    ])
  })
})

test.each([
  [{ a: '1', b: '1', c: '1', d: '1', e: '1' }, 'at most 4 tags'],
  [{ actor: undefined }, 'the tag actor must be a string'],
  [{ actor: '' }, '1 to 1024 bytes'],
  [['actor'], 'plain object'],
])('the tags %o are refused in an append and in a read', async (tags, message) => {
  await expect(tenant('t1').append(0, { tags: tags as never })).rejects.toThrow(message)
  await expect(tenant('t1').read({ tags: tags as never })).rejects.toThrow(message)
})

test('the command appends and reads by partition and tag, and the receipt shows the partition id', async () => {
  const receipt = fileOf('first')
  const { command } = JSON.parse(
    await cipherlog(`--json append few one --partition acme --tag actor=a=b --receipt ${receipt}`),
  ) as { command: number }
  await cipherlog('append few two --partition acme --tag actor==1;=2')
  await cipherlog('append few three --partition zenith')
  await cipherlog('append few four')
  const verified = await cipherlog(`receipt verify ${receipt} --bundle ${receipt}.bundle --command ${command}`)
  expect(verified).toContain(`partition ${await tenant('acme', 'few').partitionId()}\n`)
  expect(await cipherlog('log --namespace few --partition acme --tag actor=a=b')).toMatch(
    /^.*one.*\(in acme, actor=a=b\)\n$/,
  )
  expect((await cipherlog('export few --partition acme')).trim().split('\n')).toHaveLength(2)
  expect(await cipherlog('log --partition acme', 2)).toContain('--namespace')
  expect(await cipherlog('append few five --tag actor', 2)).toContain('NAME=VALUE')
})

test('the agent appends, reads and watches by partition and tags', async () => {
  const agent = await startAgent(cluster.directory)
  onTestFinished(() => agent.stop().then(() => undefined))
  const query = `partition=web&tags=${encodeURIComponent('{"actor":"ada"}')}`
  await agent.call('POST', `/v1/logs/audit?${query}`, { body: 1 })
  const writes = ['bob', 'ada'].map((actor) => ({
    op: 'append',
    namespace: 'audit',
    partition: 'web',
    tags: { actor },
    value: actor,
  }))
  await agent.call('POST', '/v1/transactions', { body: { writes } })
  const { json } = await agent.call('GET', `/v1/logs/audit?${query}&backwards=true&limit=1`)
  expect(json).toMatchObject({ entries: [{ value: 'ada', partition: 'web', tags: { actor: 'ada' } }] })
  const events = agent.events(`/v1/watch?namespace=audit&${query}`)
  expect((await events.next()).value).toMatchObject({ data: { value: 1 } })
  await events.return()
  for (const path of ['/v1/logs/audit?tags=actor', '/v1/logs/audit?tags=[1]', '/v1/watch?partition=web']) {
    expect((await agent.call('GET', path)).status).toBe(400)
  }
})

describe('with the tenants of a namespace in two groups', { timeout: 120_000 }, () => {
  let upper: string
  beforeAll(async () => {
    const ids = await Promise.all(['acme', 'zenith'].map((name) => tenant(name, 'few').partitionId()))
    upper = ids[0]! > ids[1]! ? 'acme' : 'zenith'
    await cipherlog('cluster groups on --yes')
    const { group } = (await listGroups(log)).at(-1)!
    await cipherlog(`cluster groups split ${group} --at few --partition-id ${ids.toSorted()[1]}`)
  }, 120_000)

  test('one idempotency key applies one of the racing appends of a client that may only append', async () => {
    const grants = [{ namespaces: 'few', operations: ['append', 'envelope'] }]
    const keyring = new Keyring(log.keyring.of('nameKey', log.cluster))
    const identity = await cluster.operator.addClient({ grants, label: 'appender', keyring })
    const writers = [await connect({ keyring, identity }), await connect({ keyring, identity })]
    for (const order of [
      [undefined, upper],
      [upper, undefined],
    ]) {
      const append = (i: number, idempotencyKey: string) =>
        tenant(order[i], 'few', writers[i]).append('once', { idempotencyKey })
      const raced = await Promise.allSettled([0, 1].map((i) => append(i, `race ${order[0]}`)))
      expect(raced.map(({ status }) => status).toSorted()).toEqual(['fulfilled', 'rejected'])
      const { position } = await append(0, `turn ${order[0]}`)
      await expect(append(1, `turn ${order[0]}`)).rejects.toMatchObject({ code: 'ERR_REJECTED_REPEATED' })
      expect(await append(0, `turn ${order[0]}`)).toMatchObject({ position, duplicate: true })
    }
  })

  test('concurrent transactions append without a conflict, and the next read has all of their records', async () => {
    // A key event or a split that the client has not seen would restart its transactions.
    await log.view.refresh()
    await log.view.logs.renew()
    const append = (i: number) =>
      log.transaction((tx) => {
        for (const name of ['acme', 'zenith']) tx.append(tenant(name, 'few'), `${i}`, { tags: { kind: 'both' } })
      })
    const done = await Promise.all([0, 1, 2, 3].map(append))
    for (const name of ['acme', 'zenith']) {
      expect(valuesOf(await tenant(name, 'few').read({ tags: { kind: 'both' } }))).toHaveLength(4)
    }
    expect(done.map(({ attempts, id }) => [attempts, id?.length])).toEqual(done.map(() => [1, 32]))
  })

  test.each(['jsonl', 'csv'])(
    'an export as %s and its import keep all records, partitions and tags',
    async (format) => {
      const file = fileOf(`few.${format}`)
      await cipherlog(`export few --out ${file}`)
      await cipherlog(`import ${format} ${file}`)
      for (const partition of ['acme', 'zenith', undefined]) {
        const recordsOf = async (namespace: string) =>
          (await tenant(partition, namespace).read()).entries.map(({ value, tags }) => ({ value, tags }))
        expect(await recordsOf(format), await readFile(file, 'utf8')).toEqual(await recordsOf('few'))
      }
    },
  )
})

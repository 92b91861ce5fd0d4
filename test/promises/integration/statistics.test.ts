/** Statistics on real nodes. Totals are judged by the test's own list of rows, and no command is given a hash. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readProfile } from '@cipherlog/cluster'
import { Cipherlog, Keyring } from '@cipherlog/client'
import { acceptInvitation, encodeSecret, listGroups, Operator, requestToJoin } from '@cipherlog/operator'
import { statisticsNamespace } from '@cipherlog/operator/schema'
import { entryKinds, readPolicies, suites } from '@cipherlog/format'
import { expect, onTestFinished, test } from 'vitest'
import { applySchema, checkData, open, planSchema, type Schema } from '../../../packages/app/src/index.ts'
import { clusterOf } from '../../support/lossy-cluster.ts'

const declaration = {
  measures: { delay: { min: -120, max: 1440, buckets: [0, 15] } },
  groups: { origin: ['LAX', 'PHX'] },
} as const
const onWarning = (): void => undefined

interface Row {
  readonly delay: number
  readonly origin: 'LAX' | 'PHX'
}

/** Adds rows, and is killed when the first answer to a contribution arrives. */
const killedWriter = `
  import { Cipherlog } from '@cipherlog/client'
  import { interceptedDial } from './test/support/intercept.ts'
  const { declaration, rows, options } = JSON.parse(process.argv[1])
  const dial = interceptedDial(({ method, args }, send) =>
    method === 'propose' && args[0].kind === ${entryKinds.commandBundle}
      ? send().then(() => process.kill(process.pid, 'SIGKILL'))
      : send(),
  )
  await (await Cipherlog.fromSecret(undefined, { dial })).statistics('flights', declaration).add(rows, options)
`

/** A cluster whose statistics take three contributions in a part, with three sites that may only add, and a second reader. */
async function createSites() {
  const cluster = await clusterOf(3)
  await cluster.cipherlog('up', '--detach')
  await using owner = await cluster.open()
  const { trustPolicy } = owner
  const operator = new Operator(owner, { onWarning })
  const suite = suites.bfv4096
  const { keyset } = await operator.createKeyset({ suite, readers: [owner.keyring] })
  const { vector, ...stored } = statisticsNamespace('flights', declaration)
  const readPolicy = readPolicies.granted
  await operator.createNamespace({ ...stored, suite, keyset, readPolicy, vector: { ...vector, maxCount: 3 } })
  const keyrings: Keyring[] = []
  for (const operations of [['add'], ['add'], ['add'], ['read', 'rekey']]) {
    const keyring = new Keyring()
    const request = await requestToJoin(keyring, owner.cluster, owner.random)
    const options = { grants: [{ namespaces: 'flights', operations }], reads: operations.includes('read') }
    await acceptInvitation(keyring, (await operator.invite(request, options)).invitation)
    keyrings.push(keyring)
  }
  const endpointsNow = async () => (await readProfile(cluster.directory)).endpoints
  const secretOf = async (keyring: Keyring) => encodeSecret({ endpoints: await endpointsNow(), trustPolicy, keyring })
  async function connect(client: number): Promise<Cipherlog> {
    const log = await Cipherlog.connect({ endpoints: await endpointsNow(), trustPolicy, keyring: keyrings[client]! })
    onTestFinished(() => log.close())
    return log
  }
  async function addAndDie(client: number, rows: readonly Row[], options: object): Promise<void> {
    const words = ['--input-type=module', '-e', killedWriter, JSON.stringify({ declaration, rows, options })]
    const env = { ...process.env, CIPHERLOG_SECRET: await secretOf(keyrings[client]!) }
    const cwd = join(import.meta.dirname, '../../..')
    expect(await once(spawn(process.execPath, words, { cwd, env, stdio: 'inherit' }), 'exit')).toEqual([
      null,
      'SIGKILL',
    ])
  }
  return { ...cluster, keyset, stored: stored.name, connect, addAndDie }
}

test('totals stay exact through 20 rotations, a rekey, full parts, a killed writer that repeats its call, a split and a restore', async () => {
  const { cipherlog, connect, addAndDie, keyset, stored, ...cluster } = await createSites()
  const counted: { readonly cell: string; readonly rows: readonly Row[] }[] = []
  function newRows(cell: string): Row[] {
    const call = counted.length
    const rows = Array.from({ length: 1 + (call % 5) }, (_, i): Row => ({
      delay: [-120, 1440, 0][call + i] ?? ((call * 389 + i * 97) % 300) - 120,
      origin: (call + i) % 3 === 0 ? 'LAX' : 'PHX',
    }))
    counted.push({ cell, rows })
    return rows
  }
  const flightsOf = (log: Cipherlog) => log.statistics('flights', declaration)
  const add = (log: Cipherlog, cell: string) => flightsOf(log).add(newRows(cell), { cell })
  async function expectExact(reader: Cipherlog, cells?: string[]): Promise<void> {
    const calls = counted.filter(({ cell }) => cells?.includes(cell) ?? true)
    const reading = await flightsOf(reader).read({ cells })
    expect(reading.contributions).toBe(calls.length)
    for (const origin of declaration.groups.origin) {
      const delays = calls.flatMap(({ rows }) => rows).flatMap((row) => (row.origin === origin ? row.delay : []))
      const [count, sum] = [delays.length, delays.reduce((a, b) => a + b)]
      const variance = (count * delays.reduce((a, b) => a + b * b, 0) - sum * sum) / (count * (count - 1))
      expect(reading.by('origin').get(origin)!.of('delay')).toMatchObject({ count, sum: String(sum), variance })
    }
  }
  let sites = await Promise.all([0, 1, 2].map(connect))
  let reader = await connect(3)
  await expect(flightsOf(sites[0]!).read()).rejects.toMatchObject({
    code: 'ERR_POLICY_READ',
    message: expect.stringContaining('namespace flights can') as string,
  })

  // Twelve calls at once fill four parts. The first writer is killed at a full part, and the second after its rows have counted.
  await Promise.all(sites.flatMap((site) => [1, 2, 3, 4].map(() => add(site, 'jan'))))
  const killed = ['jan', 'feb'].map((cell) => ({ rows: newRows(cell), options: { cell, idempotencyKey: cell } }))
  for (const [i, { rows, options }] of killed.entries()) {
    await addAndDie(i, rows, options)
    await using again = await connect(i)
    expect((await flightsOf(again).add(rows, options)).duplicate).toBe(i === 1)
  }
  async function expectRepetitionsCountOnce(): Promise<void> {
    for (const [i, { rows, options }] of killed.entries()) {
      expect(await flightsOf(sites[i]!).add(rows, options)).toMatchObject({ duplicate: true })
      const other = flightsOf(sites[i]!).add([...rows, ...rows], options)
      await expect(other).rejects.toMatchObject({ code: 'ERR_REJECTED_REPEATED' })
    }
    await expectExact(reader)
  }
  await Promise.all(sites.flatMap((site) => [add(site, 'jan'), add(site, 'feb')]))
  await expectRepetitionsCountOnce()

  {
    await using owner = await cluster.open()
    const operator = new Operator(owner, { onWarning })
    for (let i = 0; i < 20; i++) {
      // Every other contribution races with its rotation. A write is sealed again only once, so its writer must know the earlier ones.
      if (i % 2 === 1) await sites[i % 3]!.view.refresh()
      const rotation = operator.rotateKey({ keyset, readers: [owner.keyring], graceMs: 0 })
      await Promise.all([rotation, (i % 2 === 0 ? rotation : Promise.resolve()).then(() => add(sites[i % 3]!, 'jan'))])
      // With groups, a rotation takes several times as long.
      if (i === 14) await cipherlog('cluster', 'groups', 'on', '--yes')
      if (i === 16) await operator.replaceNameKey()
    }
  }
  await expectRepetitionsCountOnce()

  const switches = join(cluster.folder, 'switches')
  await cipherlog('keys', 'rekey', 'flights', '--out', switches)
  expect(await reader.rekey(keyset, { keySwitches: await readFile(switches) })).toMatchObject({
    keyEpoch: 21,
    left: [],
  })
  await cipherlog('keys', 'retire', 'flights', '1')
  await expectExact(reader, ['jan'])

  const { group } = (await listGroups(reader)).findLast(({ successors }) => successors.length === 0)!
  // A stored key begins with the version of its name key. So the repetitions go to another group than their first calls.
  await cipherlog('cluster', 'groups', 'split', group, '--at', 'flights', '--partition-id', '02')
  await Promise.all(sites.flatMap((site) => [add(site, 'jan'), add(site, 'jan')]))
  const { entries } = await reader.vector(stored).page({ values: true })
  expect(new Set(entries.map(({ position }) => position.split('#')[0])).size).toBe(2)
  await expectRepetitionsCountOnce()

  const backup = join(cluster.folder, 'backup')
  await cipherlog('backup', backup)
  const lost = [{ delay: 77, origin: 'LAX' }] as const
  await flightsOf(sites[2]!).add(lost, { cell: 'jan', idempotencyKey: 'lost' })
  for (const log of [...sites, reader]) await log.close()
  await cipherlog('down')
  await cipherlog('restore', backup, '--nodes', '1')
  await cipherlog('up', '--detach')
  sites = await Promise.all([0, 1, 2].map(connect))
  reader = await connect(3)
  await expectRepetitionsCountOnce()
  await flightsOf(sites[2]!).add(lost, { cell: 'jan', idempotencyKey: 'lost' })
  counted.push({ cell: 'jan', rows: lost })
  await Promise.all(sites.map((site) => add(site, 'feb')))
  for (const cell of ['jan', 'feb']) await expectExact(reader, [cell])
  expect(await flightsOf(reader).cells()).toEqual(['feb', 'jan'])
})

test('plans, grants and commands for keys take and show the declared name', async () => {
  const cluster = await clusterOf(1)
  /** @returns all that it has printed, which has no hash. */
  async function cipherlog(line: string, code = 0): Promise<string> {
    const { out, err, ...result } = await cluster.attempt(...line.split(' '))
    expect([line, result.code === 0, out + err]).toEqual([line, code === 0, expect.not.stringContaining('/stats-')])
    return out + err
  }
  const secretOf = async (line: string) => (await cluster.cipherlog(...line.split(' '))).trim()
  const rows = [{ delay: 5, origin: 'LAX' }] as const
  const schema = {
    namespaces: { flights: { machine: 'statistics', ...declaration } },
    clients: { site: { write: ['flights'] } },
  } as const satisfies Schema
  const file = join(cluster.folder, 'schema.mjs')
  await writeFile(file, `export default ${JSON.stringify(schema)}`)
  await cipherlog('up --detach')
  expect(await cipherlog('namespaces create flights --machine statistics', 1)).toMatch(/schema.*`cipherlog apply FILE`/)

  const early = await secretOf('clients add early --secret --read --grant flights:add')
  await expect(open(schema, { secret: early })).rejects.toThrow(
    /Create the statistics flights\.\n.* grant flights:read,add\./,
  )
  expect(await cipherlog(`apply ${file} --plan`)).toMatch(/It gets flights: add\.[^]*Create the statistics flights\./)
  const secret = await secretOf(`apply ${file} --secret site`)
  await using site = await open(schema, { secret })
  await using reader = await open(schema, { secret: early })
  for (const app of [site, reader]) await app.statistics('flights').add(rows)
  expect((await reader.statistics('flights').read()).of('delay').sum).toBe('10')
  await expect((site as Cipherlog).counter('flights').read()).rejects.toThrow(/flights holds statistics/)

  expect(await cipherlog('namespaces list')).toMatch(/flights +statistics/)
  expect(await cipherlog('clients list')).toMatch(/site +active +flights: add/)
  expect(await cipherlog('keys list')).toMatch(/ flights$/m)
  expect((await cipherlog('log --namespace flights')).match(/ flights add/g)).toHaveLength(2)
  for (const line of [
    'keys rotate flights --grace 0s',
    'keys rotation-policy flights --rotate-after 30d',
    `apply ${file} --check`,
    'status',
  ])
    await cipherlog(line)
  for (const line of ['get flights a', 'add flights 1', 'add flights [1]', 'append flights 1'])
    expect(await cipherlog(line, 1)).toContain('`cipherlog read flights --schema FILE`')
  const stray = await cluster.attempt('add', statisticsNamespace('flights', declaration).name, '[1]')
  expect([stray.code === 0, stray.err]).toEqual([false, expect.stringContaining('`cipherlog import flights ')])
  const keys = await cipherlog('keys list')
  expect(await cipherlog('namespaces create flights --machine kv --if-not-exists', 1)).toContain(
    'statistics flights exist',
  )
  expect(await cipherlog('keys list')).toBe(keys)

  const changed = { ...schema, namespaces: { flights: { ...schema.namespaces.flights, groups: { origin: ['LAX'] } } } }
  {
    await using owner = await cluster.open()
    const before = (await owner.view.refresh()).registry.head.number
    expect((await planSchema(owner, schema)).steps).toEqual([])
    expect(await checkData(owner, schema)).toMatchObject({ problems: [], warnings: [] })
    expect((await checkData(owner, changed)).problems).toMatchObject([{ kind: 'other-machine', namespace: 'flights' }])
    const refusal = /:\n- flights: The statistics flights exist with another declaration\. [^\n]*\n[^-]/
    await expect(applySchema(owner, changed, { allowDestructive: true })).rejects.toThrow(refusal)
    await expect(open(changed, { secret })).rejects.toThrow(refusal)
    expect((await owner.view.refresh()).registry.head.number).toBe(before)
  }
  // Two declarations keep their hashes, or the client would seem to get what it loses.
  const changedFile = join(cluster.folder, 'changed.mjs')
  await writeFile(changedFile, `export default ${JSON.stringify(changed)}`)
  const { out: plan } = await cluster.attempt('apply', changedFile, '--plan')
  const [old, next] = [schema, changed].map((each) => statisticsNamespace('flights', each.namespaces.flights).name)
  for (const part of [`It gets ${next}: add.`, `It loses ${old}: add.`, `Keep the namespace: ${old}.`])
    expect(plan).toContain(part)

  expect(await cipherlog('clients grant early --grant flights:add')).toContain('It opens no new value of flights.')
  await site.statistics('flights').add(rows)
  await expect(reader.statistics('flights').read()).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  await cipherlog('clients grant site --grant other:put')
  await expect(site.statistics('flights').add(rows)).rejects.toThrow(/grant/)
  await cipherlog('clients revoke early --reason over --yes')
})

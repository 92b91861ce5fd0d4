/** The erasure of a partition in a cluster with groups is repeated: by a restore, which leaves no command, or by a second call. */
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { toHex } from '@cipherlog/core'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { sealStream, type SealOptions, type Stream } from '../../../packages/services/src/bridge/seal-stream.ts'
import { append, expectAgreement } from '../../conformance/verifier/fresh-files.ts'
import { command, open, tenant, writeToGroups, writeToOneLog } from '../../conformance/verifier/live-cluster.ts'
import { startProcesses, type ProcessCluster } from '../../integration/processes.ts'

let cluster: ProcessCluster
const cipherlog = (line: string) => command(cluster, line)
const beside = (name: string) => join(cluster.directory, '..', name)

const machine = {
  version: 1,
  initial: () => new Array<string>(),
  apply: (state: string[], word: string) => state.push(word),
}
const start = (log: Cipherlog, partition: string) =>
  log.log<string>('audit', { partition }).replicate(machine, { snapshots: 'snapshots' })

async function isInView(log: Cipherlog): Promise<boolean> {
  await (await log.sql(['plans'], { file: beside('view.db') })).close()
  return (await readFile(beside('view.db'))).includes('qzsecret')
}

async function restore(line: string): Promise<void> {
  await cipherlog('down')
  await rm(join(cluster.directory, 'nodes'), { recursive: true })
  await cipherlog(`restore ${line} --yes --nodes 1`)
  await cipherlog('up --detach')
}

beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
  await writeToOneLog(cluster)
  await cipherlog('namespaces create snapshots --machine kv')
  await writeToGroups(cluster)
  await using log = await open(cluster)
  await log.kv('plans', { partition: 'acme' }).put('plan', 'qzsecret')
  expect(await isInView(log)).toBe(true)
  const instance = await start(log, 'seats')
  await instance.propose('secret')
  await instance.close()
  await cipherlog(`backup ${beside('saved')}`)
  await cipherlog(`backup ${beside('followed')} --follow --once`)
  const until = new Date().toISOString()
  await tenant(log).append('lost')
  for (const partition of ['acme', 'seats', 'unused'])
    await log.erasePartition(partition, { namespaces: ['audit', 'plans'] })
  await cipherlog(`backup ${beside('followed')} --follow --once`)
  await cipherlog(`erase --export ${beside('erasures')} --from ${beside('followed')}`)
  await cluster.stopNodes()
  await restore(`${beside('followed')} --until ${until} --generation 1`)
})
afterAll(async () => {
  await cluster.stopNodes()
  await cipherlog('down')
  await cluster.close()
})

test('a machine does not start from a snapshot of erased commands, but does from a later one', async () => {
  await using log = await open(cluster)
  await expect(start(log, 'seats').then((instance) => instance.close())).rejects.toThrow('its partition was erased')
  for (const length of [1, 2]) {
    const instance = await start(log, 'unused')
    expect(await instance.propose('later')).toBe(length)
    await instance.close()
  }
})

test('a bridge does not seal the erased messages again', async () => {
  await using log = await open(cluster)
  const options = { namespace: 'plans', partition: 'acme' } as SealOptions
  await expect(sealStream(log, {} as Stream, options)).rejects.toMatchObject({ code: 'ERR_BRIDGE_OFFSET' })
})

test('the file of a view that was closed before the erasure loses the text', async () => {
  await using log = await open(cluster)
  expect(await isInView(log)).toBe(false)
})

test.each([2, 900])(
  'an export may lack only the earlier events, if the root log begins generation %i',
  async (generation) => {
    await restore(`${beside('saved')} --erasures ${beside('erasures')} --generation ${generation}`)
    await append(cluster)
    await expectAgreement(cluster, 1, 4)
  },
)

test('a second call waits for the groups in which only the first has erased parts of files', async () => {
  await using log = await open(cluster)
  const [files, options] = [log.files('plans', { partition: 'twice' }), { namespaces: ['plans'] }]
  await files.put('a', Uint8Array.of(1))
  const { entries } = await log.read({ namespace: 'plans' })
  const id = toHex(entries.find(({ value }) => value instanceof Uint8Array)!.key!.subarray(0, 16))
  // The parts get a group of their own.
  for (const at of [id, (BigInt(`0x${id}`) + 1n).toString(16).padStart(32, '0')]) {
    const { group } = (await log.view.logs.servingGroups()).find(({ to }) => to === undefined)!
    await cipherlog(`cluster groups split ${toHex(group)} --at plans --partition-id ${at}`)
  }
  const erase = async () => (await log.erasePartition('twice', options)).map(({ position }) => position)
  const [first, second] = [await erase(), await erase()]
  const originsOf = (positions: string[]) => positions.map((position) => position.split('#')[0])
  expect(originsOf(second)).toEqual(expect.arrayContaining(originsOf(first)))
  const ofFile = (await files.erase('a')).map(({ position }) => position)
  expect(originsOf(ofFile)).toEqual(expect.arrayContaining(originsOf(first)))
})

test('a dry run warns of the partitions for which the list of the restore has no room', async () => {
  const lines = Array.from({ length: 20_000 }, (_, i) => `partition plans ${String(i).padStart(32, '0')}\n`)
  await writeFile(beside('many'), lines.join(''))
  await cipherlog('down')
  const result = await cipherlog(`--json restore ${beside('saved')} --erasures ${beside('many')} --dry-run`)
  expect(result).toMatch(/no room for [\d,]+ erased partitions. Their data stays erased/)
})

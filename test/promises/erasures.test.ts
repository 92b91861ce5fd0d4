/**
 * What is erased is gone: from every file of every replica, also of one that joins later, and audits of the rest are valid.
 * That copies elsewhere stay, the command says itself.
 */
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import type { Done } from '@cipherlog/client'
import { decode } from '@cipherlog/core'
import { commandBundle, signedCommandBundle, wraps as wrapsCodec } from '@cipherlog/format'
import { searchFolders, type Canary } from '@cipherlog/testkit/canaries'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startProcesses()
})
afterAll(async () => {
  await cipherlog('down')
  await cluster.close()
})

async function cipherlog(...args: string[]): Promise<{ code: number; out: string; err: string }> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  const code = await run(['--dir', cluster.directory, ...args], io)
  return { code, out: io.out(), err: io.err() }
}

/** The sealed value of a command, and the last wrapped key of its envelope. */
async function sealedParts(name: string, { leaf, command }: Done): Promise<Canary[]> {
  const { replicas } = cluster.log
  return replicas.read(async (connection) => {
    const { signed, body } = await connection.leaf(leaf)
    const { heads } = decode(commandBundle, decode(signedCommandBundle, signed)[0])
    const before = heads.slice(0, command).reduce((sum, { ciphertext }) => sum + (ciphertext?.bytes ?? 0), 0)
    const { wraps } = await connection.envelope(heads[command]!.envelope!)
    return [
      { name: `value of ${name}`, bytes: body.slice(before, before + heads[command]!.ciphertext!.bytes) },
      { name: `key of ${name}`, bytes: decode(wrapsCodec, wraps, 131_072).at(-1)!.ciphertext },
    ]
  })
}

/** The canaries that each node has in any of its files. */
async function held(canaries: readonly Canary[], nodes = [1, 2, 3]): Promise<string[][]> {
  return Promise.all(
    nodes.map(async (node) => {
      const { sightings } = await searchFolders([join(cluster.directory, 'nodes', String(node))], canaries)
      return [...new Set(sightings.map(({ canary }) => canary))].sort()
    }),
  )
}

test("no byte of an erased value or key remains in any replica's files, and the rest is present and valid", async () => {
  await createKv(cluster, 'customers')
  const { log } = cluster
  const kv = log.kv('customers')
  const first = await kv.put('ada', 'lives in London')
  const second = await kv.put('ada', { street: 'St James Square' })
  const other = await kv.put('bob', 'stays')
  const visit = await kv.put('visit 1', 'was here', { subject: 'ada' })
  const [ofFirst, ofSecond, ofOther, ofVisit] = await Promise.all(
    Object.entries({ first, second, other, visit }).map(([name, done]) => sealedParts(name, done)),
  )
  const [kept, keptKey] = ofOther!
  const erased = [ofFirst![0]!, ofSecond![0]!, ...ofVisit!]
  await visit.receipt({ published: true })
  // The control: all of it was there.
  const names = erased.map(({ name }) => name).sort()
  expect(await held(erased)).toEqual([names, names, names])

  const asked = await cipherlog('erase', 'customers', 'ada')
  expect([asked.code, asked.err]).toEqual([2, expect.stringContaining('readers have kept')])
  const byName = await cipherlog('erase', 'customers', 'ada', '--yes', '--json')
  expect([byName.code, byName.err]).toEqual([0, ''])
  const { isDone, replicas, positions } = JSON.parse(byName.out) as {
    isDone: boolean
    positions: string[]
    replicas: { isDone: boolean }[]
  }
  expect([isDone, replicas.map((replica) => replica.isDone)]).toEqual([true, [true, true, true]])
  expect((await kv.get('ada')) ?? 'nothing').toBe('nothing')
  for await (const version of kv.history('ada')) expect.unreachable(version.position)

  // A replica that is down is named, and does it later.
  await cluster.stop(3)
  const bySubject = await log.eraseSubject('ada')
  const late = await log.untilErased(bySubject, { timeoutMs: 8_000 }).catch((error: { code: string }) => error.code)
  expect(late).toBe('ERR_TIMEOUT')
  const status = await log.erasureStatus(bySubject)
  expect(status.replicas.map(({ step }) => step).sort()).toEqual(['answer', undefined, undefined])
  await cluster.start(3)
  expect((await log.untilErased(bySubject, { timeoutMs: 60_000 })).isDone).toBe(true)
  expect(await held(erased)).toEqual([[], [], []])
  expect(await held([kept!, keptKey!])).toEqual(Array.from({ length: 3 }, () => ['key of other', 'value of other']))
  expect((await kv.get('visit 1')) ?? 'nothing').toBe('nothing')
  expect((await kv.get('bob'))?.value).toBe('stays')
  const again = await cipherlog('erase', '--status', ...positions)
  expect(again.out.match(/yes, signed/g)).toHaveLength(3)

  // A client that knows the subject's old key writes under a new one, and nothing was forgotten for good.
  await kv.put('visit 2', 'is back', { subject: 'ada' })
  expect((await kv.get('visit 2'))?.value).toBe('is back')

  const audit = await cipherlog('audit', 'verify', join(cluster.directory, 'nodes', '2', 'data', 'trail'), '--json')
  expect([audit.code, audit.err]).toEqual([0, ''])
  expect(JSON.parse(audit.out)).toMatchObject({ valid: true, complete: true, erased: 3, problems: [] })

  // A replica that joins gets everything else.
  const added = await cipherlog('cluster', 'add', '--json')
  expect([added.code, added.err]).toEqual([0, ''])
  expect(await held([...erased, kept!], [4])).toEqual([['value of other']])
})

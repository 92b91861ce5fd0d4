/** Audits with tables on disk, and with a store that is kept, against their twin in memory. */
import { chmod, cp, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { auditTrail, trailFiles, type AuditOptions, type AuditReport } from '@cipherlog/audit'
import { auditInto, ReplayStore } from '@cipherlog/audit/store'
import { policyOfCluster } from '@cipherlog/registry'
import { LevelTables } from '@cipherlog/storage'
import { FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import { needsUnix, testUnless } from '@cipherlog/testkit/skipping'
import { withReplayStore } from '../../../../packages/auditor/src/kept-store.ts'
import { LedgerDriver } from '../../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { keyIn, ledgerWithTenants } from '../../../../packages/machine/src/fixtures/partitions.fixture.ts'
import { newReplicas, restored } from '../../../../packages/machine/src/fixtures/restored.fixture.ts'
import { backup, copyOf, rescue, survivor } from '../../../conformance/audit/rescued-logs.ts'
import { published } from '../../../conformance/audit/rich-trail.ts'

type Files = Map<string, Uint8Array>

const verifier = {
  verify: (checks: readonly unknown[]) => Promise.resolve(checks.map(() => true)),
  close: () => Promise.resolve(),
}
let options: AuditOptions
let [early, late, forked]: Files[] = []
let folder: string
let warnings: string[]

beforeAll(async () => {
  const cluster = await FixtureCluster.build()
  options = { trustPolicy: policyOfCluster(cluster.id), verifier }
  const grow = async (name: string): Promise<Files[]> => {
    const [driver, alice] = [await LedgerDriver.start(cluster), new Writer(cluster)]
    const envelope = alice.envelope()
    await driver.apply(alice.open())
    await driver.apply(alice.bundle([envelope]))
    const trails = []
    for (let round = 0; round < 2; round++) {
      await driver.apply(alice.bundle([alice.put(name, envelope.id), alice.add('total')]))
      await driver.mark()
      trails.push(await published(driver))
    }
    return trails
  }
  ;[early, late, , forked] = [...(await grow('a')), ...(await grow('b'))]
})
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-kept-'))
  warnings = []
})
afterEach(() => rm(folder, { recursive: true, force: true }))

function audit(files: Files | undefined, more: Partial<AuditOptions> = {}, replaysAll = false): Promise<AuditReport> {
  const all = { ...options, ...more }
  const kept = {
    folder,
    cluster: all.trustPolicy.cluster,
    replaysAll,
    warn: (text: string) => void warnings.push(text),
  }
  return withReplayStore(kept, (store) => auditInto(store, trailFiles(files!), all))
}
const inMemory = (files: Files | undefined, more: Partial<AuditOptions> = {}) =>
  auditTrail(trailFiles(files!), { ...options, ...more })
const flipped = (bytes: Uint8Array): Uint8Array => bytes.with(-1, bytes.at(-1)! ^ 1)

test('the next audit replays only the new leaves, and names the others', async () => {
  const first = await audit(early)
  expect(first).toEqual(await inMemory(early))
  expect(await audit(late)).toMatchObject({
    ...(await inMemory(late)),
    complete: true,
    leavesReplayed: 2,
    proofsChecked: 1,
    findings: [{ code: 'replayed before', where: `leaves 0 to ${first.treeSize - 1}` }],
  })
  expect(await audit(late, {}, true)).toEqual(await inMemory(late))
  expect(await audit(late)).toMatchObject({ complete: true, leavesReplayed: 0 })
})

test('a fork is a problem, and the store keeps the history that it knew', async () => {
  await audit(early)
  expect(await inMemory(forked)).toMatchObject({ valid: true })
  for (const replaysAll of [false, true]) {
    expect(await audit(forked, {}, replaysAll)).toMatchObject({ valid: false, problems: [{ code: 'ERR_AUDIT_FORK' }] })
  }
  expect(await audit(late)).toMatchObject({ complete: true, leavesReplayed: 2 })
})

test('an older trail is replayed from its first leaf, and does not replace the store', async () => {
  await audit(late)
  expect(await audit(early)).toMatchObject({ ...(await inMemory(early)), findings: [{ code: 'older than the store' }] })
  expect(await audit(late)).toMatchObject({ complete: true, leavesReplayed: 0 })
})

test('a file that is damaged or lost after its replay gives the same report as without a store', async () => {
  await audit(late)
  for (const [path, bytes] of late!) {
    for (const files of [
      new Map(late).set(path, flipped(bytes)),
      new Map([...late!].filter(([each]) => each !== path)),
    ]) {
      const { valid, complete, problems } = await inMemory(files)
      expect(complete, path).toBe(false)
      expect(await audit(files), path).toMatchObject({ valid, complete, problems })
    }
  }
})

test('a store in which any file is damaged or lost is not used', async () => {
  await audit(early)
  await audit(early)
  const [kept, good, expected] = [join(folder, 'kept'), join(folder, 'good'), await inMemory(late)]
  await cp(kept, good, { recursive: true })
  const flip = (path: string) =>
    readFile(path).then((bytes) => writeFile(path, bytes.length > 0 ? flipped(bytes) : 'x'))
  for (const name of await readdir(good)) {
    for (const damage of [flip, rm]) {
      await rm(kept, { recursive: true })
      await cp(good, kept, { recursive: true })
      await damage(join(kept, name))
      expect(await audit(late), name).toEqual(expected)
      expect(warnings.splice(0)).toEqual([expect.stringContaining('is damaged')])
    }
  }
})

test('an interrupted audit leaves the store unchanged, and two concurrent audits take turns', async () => {
  await audit(early)
  const stopped = audit(late, { onProgress: ({ step }) => step === 'replay' && Promise.reject(new Error('stopped')) })
  await expect(stopped).rejects.toThrow('stopped')
  const reports = await Promise.all([audit(late), audit(late)])
  expect(new Set(reports.map(({ complete, leavesReplayed }) => complete && leavesReplayed))).toEqual(new Set([0, 2]))
})

testUnless(needsUnix('the file modes'))(
  'a folder with other files, of another cluster, or open to all users is refused',
  async () => {
    await writeFile(join(folder, 'kept'), '')
    await expect(audit(early)).rejects.toThrow('holds other files')
    await rm(join(folder, 'kept'))
    await audit(early)
    await expect(audit(early, { trustPolicy: policyOfCluster(new Uint8Array(32)) })).rejects.toThrow('another cluster')
    await chmod(folder, 0o777)
    await expect(audit(early)).rejects.toThrow('every user')
  },
)

test('a store continues with groups and across a restore', async () => {
  const { before, root, lower, upper } = await restored()
  const trustPolicy = policyOfCluster(before.cluster.id)
  const [older, ...olderGroups] = await Promise.all(
    [before.root, before.group, ...before.halves].map((log) => published(log)),
  )
  const [newer, ...newerGroups] = await Promise.all([root, lower, upper].map((log) => published(log, newReplicas)))
  await audit(older, { trustPolicy, groups: olderGroups.map(trailFiles) })
  const all = {
    trustPolicy,
    olderGenerations: [trailFiles(older!)],
    groups: [...olderGroups, ...newerGroups].map(trailFiles),
  }
  const replayed = ({ complete, leavesReplayed, groups }: AuditReport) =>
    complete && [leavesReplayed, ...groups!.map((group) => group.leavesReplayed)]
  expect(replayed(await audit(newer, all))).toEqual([2, 0, 0, 0, 2, 2])
  expect(replayed(await audit(newer, { ...all, groups: all.groups.slice(1) }))).toBe(false)
  const { findings } = await audit(older, { trustPolicy, groups: olderGroups.map(trailFiles) })
  expect(findings.map(({ code }) => code)).toContain('older than the store')
  expect(replayed(await audit(newer, all))).toEqual([0, 0, 0, 0, 0, 0])

  const withoutMemory = new LevelTables(() => Promise.resolve(join(folder, 'tables')), 0)
  expect(await auditInto(new ReplayStore(withoutMemory), trailFiles(newer!), { verifier, ...all })).toEqual(
    await inMemory(newer, all),
  )
  await withoutMemory.close()
})

test('a rescue that a later restore leaves out is no fork, but other cosigned leaves still are', async () => {
  const cluster = await FixtureCluster.build()
  const trustPolicy = policyOfCluster(cluster.id)
  const start = async () => {
    const [driver, alice] = [await LedgerDriver.start(cluster), new Writer(cluster)]
    const envelope = alice.envelope()
    await driver.apply(alice.open())
    await driver.apply(alice.bundle([envelope]))
    const put = (name: string) => driver.apply(alice.bundle([alice.put(name, envelope.id)]))
    const write = async (...names: string[]) => {
      for (const name of names) await put(name).then(() => driver.mark())
    }
    return { driver, put, write }
  }
  const [own, other] = [await start(), await start()]
  await own.write('a')
  await own.put('b')
  const unfinished = await copyOf(own.driver)
  const time = own.driver.now
  own.driver.now += 1000
  await own.write('c', 'd', 'e')
  await other.write('z', 'b', 'c', 'd', 'e')
  const kept = { folder, cluster: cluster.id, warn: (text: string) => void warnings.push(text) }
  const withStore: typeof auditTrail = (files, all) => withReplayStore(kept, (store) => auditInto(store, files, all))

  const rescues = [
    await rescue(cluster, [await survivor(unfinished)]),
    await rescue(cluster, [await backup(own.driver)], time),
  ]
  for (const rescued of [...rescues, ...rescues])
    expect(await rescued.audit({}, withStore)).toMatchObject({ complete: true })
  expect(await rescues[1]!.audit({}, withStore)).toMatchObject({ complete: true, leavesReplayed: 0 })
  expect(await audit(await published(other.driver), { trustPolicy })).toMatchObject({
    problems: [{ code: 'ERR_AUDIT_FORK', where: 'the store' }],
  })
  const whole = await published(own.driver)
  expect(await audit(whole, { trustPolicy })).toMatchObject({
    complete: true,
    findings: [{ code: 'older than the store' }],
  })
  expect(await rescues[1]!.audit({}, withStore)).toMatchObject({ complete: true, leavesReplayed: 0 })
  const restoredWhole = await rescue(cluster, [await backup(own.driver)])
  expect(await restoredWhole.audit({}, withStore)).toMatchObject({ complete: true })
})

test('a kept store accepts the zeros of a partition that was erased since, and no others', async () => {
  const { cluster, driver, put, append, erase, write } = await ledgerWithTenants()
  const more = { trustPolicy: policyOfCluster(cluster.id) }
  const first = driver.leaves.length
  for (const tenant of ['acme', 'zenith']) await write(put(keyIn(tenant, 'a')), append(tenant))
  await driver.mark()
  expect(await audit(await published(driver), more)).toMatchObject({ valid: true, erased: 0 })
  await write(erase('orders', 'acme'), erase('events', 'acme'), put(keyIn('acme', 'a'), { condition: {} }))
  await driver.mark()
  driver.leaves[first]!.trailBody.fill(0)
  expect(await audit(await published(driver), more)).toMatchObject({ valid: true, erased: 2, leavesReplayed: 2 })
  expect(await inMemory(await published(driver), more)).toMatchObject({ valid: true, erased: 2 })
  driver.leaves[first + 1]!.trailBody.fill(0)
  const { problems } = await audit(await published(driver), more)
  expect(problems.map(({ code }) => code)).toEqual(['ERR_AUDIT_BODY', 'ERR_AUDIT_BODY'])
})

/** A cluster with many logs that moves its groups by itself, while clients write and read. */
import { statSync } from 'node:fs'
import { cp, mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { auditTrail } from '@cipherlog/audit'
import { createWorkerVerifier, trailDirectory } from '@cipherlog/audit/node'
import { addLocal, listNodes, openAdmin, peerIdOf, readTrustPolicy, stopRunning } from '@cipherlog/cluster'
import { listGroups } from '@cipherlog/operator'
import { afterEach, expect, test, vi } from 'vitest'
import { Load } from '../support/load.ts'
import { startProcesses, type ProcessCluster } from '../integration/processes.ts'

let cluster: ProcessCluster
afterEach(async () => {
  for (const node of await listNodes(cluster.directory)) await stopRunning(node)
  await cluster.close()
})

type Admin = Awaited<ReturnType<typeof openAdmin>>

async function asAdmin<T>(use: (admin: Admin) => Promise<T>): Promise<T> {
  const admin = await openAdmin(cluster.directory, cluster.log)
  return use(admin).finally(() => admin.close())
}

/** As `cipherlog cluster add` does it. @returns the id of the node. */
const addNode = async (): Promise<string> =>
  (await asAdmin((admin) => addLocal(cluster.directory, cluster.log, admin, () => {}))).peerId

/** The members of each group that serves data. */
const members = async (): Promise<(readonly string[])[]> =>
  (await listGroups(cluster.log)).filter(({ successors }) => successors.length === 0).map((group) => group.members)

test('a group moves from a permanently lost node to one that has joined', async () => {
  cluster = await startProcesses()
  const load = await Load.start(cluster, { seed: 1, name: 'moves', clients: 1 })
  await cluster.operator.enableGroups()
  await cluster.operator.setPlacement({ lostMs: 4000, settleMs: 2000 })
  const joined = await addNode()
  const [lost] = await Promise.all([peerIdOf(cluster.nodes[2]!), cluster.kill(3)])
  await expect.poll(members, { timeout: 60_000 }).toEqual([expect.not.arrayContaining([lost])])
  expect(await members()).toEqual([expect.arrayContaining([joined])])
  await load.progress()
  await load.finish()
})

/** How far the busiest and the idlest node are from the average, as a share of it. */
async function unevenness(): Promise<number> {
  const { nodes, steps, groups } = await asAdmin((admin) => admin.placement())
  if (steps.length > 0 || groups.some(({ order }) => order !== undefined)) return Infinity
  const average = nodes.reduce((sum, { load }) => sum + load, 0) / nodes.length
  return Math.max(...nodes.map(({ load }) => Math.abs(load - average) / average))
}

/** The first group has the load of one core, and each half of a split has half the load of its predecessor. */
async function writeLoads(file: string): Promise<void> {
  const groups = (await listGroups(cluster.log)).slice(1)
  const loadOf = (id: string): number => {
    const predecessor = groups.find(({ successors }) => successors.includes(id))
    return predecessor === undefined ? 1 : loadOf(predecessor.group) / 2
  }
  await writeFile(`${file}.new`, JSON.stringify(Object.fromEntries(groups.map(({ group }) => [group, loadOf(group)]))))
  await rename(`${file}.new`, file)
}

test('three nodes grow to six under load, and the load is balanced', async ({ onTestFinished }) => {
  // A measured load changes with whatever else the machine does, so the nodes are told which load to report.
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-loads-'))
  const loadFile = join(folder, 'loads.json')
  onTestFinished(() => rm(folder, { recursive: true }))
  onTestFinished(() => void vi.unstubAllEnvs())
  vi.stubEnv('GIVEN_LOAD_FILE', loadFile)
  vi.stubEnv('NODE_OPTIONS', `--import=${import.meta.resolve('../support/programs/given-load.js')}`)
  cluster = await startProcesses()
  const load = await Load.start(cluster, { seed: 2, name: 'grows', clients: 8 })
  await cluster.operator.enableGroups()
  await cluster.operator.setPlacement({ settleMs: 5000, moveAgainMs: 30_000, lostMs: 20_000 })
  const measuresLoad = async () => (await asAdmin((admin) => admin.placement())).nodes.map((node) => node.load > 0)
  await expect.poll(measuresLoad, { interval: 1000 }).toEqual([true, true, true])
  await writeLoads(loadFile)
  for (let i = 0; i < 3; i++) await addNode()
  await expect.poll(() => writeLoads(loadFile).then(unevenness), { timeout: 120_000, interval: 1000 }).toBeLessThan(0.4)
  expect((await members()).length).toBeGreaterThan(1)

  const [lost] = await Promise.all([peerIdOf(cluster.nodes[1]!), cluster.kill(2)])
  // A failure shows the open orders and the reasons why the driver gives no others.
  const planWhileStuck = async () =>
    (await members()).flat().includes(lost) ? JSON.stringify(await asAdmin((admin) => admin.placement())) : ''
  await expect.poll(planWhileStuck, { timeout: 180_000, interval: 1000 }).toBe('')
  await load.progress()
  await load.finish()
  await auditAll()
}, 600_000)

/** The killed node may have created a partial tile without writing it. Only its next start would remove that file. */
const isUnwrittenTile = (path: string): boolean =>
  path.startsWith(cluster.nodes[1]!.dataDirectory) && /\.p\/\d+$/.test(path) && statSync(path).size === 0

/** Audits the trail of the root log with those of all groups, as copies of what the nodes have. */
async function auditAll(): Promise<void> {
  const groups = (await listGroups(cluster.log)).slice(1).map(({ group }) => group)
  const all = await listNodes(cluster.directory)
  for (const node of all) await stopRunning(node)
  await cluster.stopNodes()
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-placement-'))
  const verifier = await createWorkerVerifier({ threads: 2 })
  try {
    // A node that took a group later may lack the beginning, and one that has left it the end.
    const trailOf = async (name: string, place: readonly string[]): Promise<string> => {
      const copy = join(folder, name)
      const trails = await Promise.all(
        all.map(async ({ dataDirectory }) => {
          const trail = join(dataDirectory, ...place)
          const checkpoint = await readFile(join(trail, 'checkpoint'), 'utf8').catch(() => '\n0')
          return { trail, size: Number(checkpoint.split('\n')[1]) }
        }),
      )
      const written = trails.filter(({ size }) => size > 0).sort((a, b) => a.size - b.size)
      // A node that was stopped during its backfill also has the files of that work.
      const filter = (path: string): boolean => !/(?:\/trail-from|\.tmp)$/.test(path) && !isUnwrittenTile(path)
      for (const { trail } of written) await cp(trail, copy, { recursive: true, filter })
      return copy
    }
    const report = await auditTrail(trailDirectory(await trailOf('root', ['trail'])), {
      trustPolicy: await readTrustPolicy(cluster.profile.trustPolicyFile),
      verifier,
      groups: await Promise.all(
        groups.map(async (group) => trailDirectory(await trailOf(group, ['groups', group, 'trail']))),
      ),
    })
    expect(report).toMatchObject({ valid: true, complete: true, problems: [], findings: [] })
  } finally {
    await verifier.close()
    await rm(folder, { recursive: true, force: true })
  }
}

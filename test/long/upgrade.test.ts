/** Promise 4 while nodes get newer software in turn, and then the log newer rules, under load. */
import { logTail, openAdmin, type NodeFiles } from '@cipherlog/cluster'
import { errorCode } from '@cipherlog/core'
import { rulesVersionMax } from '@cipherlog/registry'
import { seed } from '@cipherlog/testkit/seed'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { Load } from '../support/load.ts'
import { caughtUp, expectCleanAudits, statusOf, waitForLeader } from '../support/observe.ts'
import { startProcesses, type ProcessCluster } from '../integration/processes.ts'

const everyone = [1, 2, 3]
const preload = `NODE_OPTIONS=--import=${import.meta.resolve('@cipherlog/testkit/older-process')}`
const older = ['env', preload]
const newer = ['env', `${preload}?peer`]

/** Nodes that run the software that knows rules 1 to 5 only. */
const olderNodes = new Set(everyone)
let cluster: ProcessCluster
let load: Load | undefined
beforeAll(async () => {
  const startWith = ({ number }: NodeFiles): readonly string[] => (olderNodes.has(number) ? older : newer)
  cluster = await startProcesses({ rulesVersion: 5, startWith })
})
afterEach(() => load?.close())
afterAll(() => cluster.close())

/** The rules in force, and the newest that each replica knows, as the leader has heard. */
async function rules(): Promise<{ inForce: number; known: number[] }> {
  const admin = await openAdmin(cluster.directory, cluster.log)
  const { rulesVersion, peers } = await admin.status().finally(() => admin.close())
  return { inForce: rulesVersion, known: peers.map(({ rulesVersionMax }) => rulesVersionMax) }
}

/** @returns undefined if they are in force now, or the code of the refusal. */
async function raise(): Promise<string | undefined> {
  try {
    await cluster.operator.submit({ type: 'setRules', rulesVersion: rulesVersionMax })
    return undefined
  } catch (error) {
    return errorCode(error) ?? String(error)
  }
}

/** Starts a node on software that does not know the log's rules, and then on software that does. */
async function goesBackAndStops(node: number): Promise<void> {
  olderNodes.add(node)
  const { treeSize } = (await statusOf(cluster, await waitForLeader(cluster, othersOf(node))))!
  // It may serve for a moment, until it comes to the event.
  await cluster.start(node).then(
    () => cluster.exited(node),
    (error: unknown) => expect(errorCode(error)).toBe('ERR_NODE_START'),
  )
  expect((await logTail(cluster.nodes[node - 1]!, 20)).join('\n')).toContain(
    `install a version that knows rules ${rulesVersionMax}`,
  )
  await load!.progress()
  olderNodes.delete(node)
  await cluster.start(node)
  await caughtUp(cluster, node)
  expect((await statusOf(cluster, node))!.treeSize).toBeGreaterThan(treeSize)
}

const othersOf = (node: number): number[] => everyone.filter((other) => other !== node)

test(`a rolling upgrade precedes newer rules, and a node that is then downgraded stops and names the version to install (seed ${seed})`, async () => {
  load = await Load.start(cluster, { seed, name: 'upgrade' })
  await load.progress()
  expect(await rules()).toEqual({ inForce: 5, known: [5, 5, 5] })
  const first = await waitForLeader(cluster, everyone)
  for (const node of [...othersOf(first), first]) {
    // The older leader does not know them, a newer one knows that somebody would not follow.
    expect(await raise()).toMatch(/^ERR_RULES_(UNKNOWN|UNSUPPORTED)$/)
    await cluster.stop(node)
    await load.progress(5)
    olderNodes.delete(node)
    await cluster.start(node)
    await caughtUp(cluster, node)
  }
  await expect.poll(rules).toEqual({ inForce: 5, known: everyone.map(() => rulesVersionMax) })

  // One is down while the rules are raised: the leader has its word, and it finds the event in the log.
  const absent = othersOf(await waitForLeader(cluster, everyone))[0]!
  await cluster.stop(absent)
  expect(await raise()).toBeUndefined()
  await goesBackAndStops(absent)
  // Another one has applied it.
  const [back] = othersOf(absent)
  await cluster.stop(back!)
  await goesBackAndStops(back!)
  expect(await rules()).toEqual({ inForce: rulesVersionMax, known: everyone.map(() => rulesVersionMax) })
  await load.finish()
  await expectCleanAudits(cluster)
})

/** The model test on virtual time: written scenarios, and some seeds. `npm run test:model` plays more. */
import { byForm } from '@cipherlog/testkit/long-form'
import { expect, test } from 'vitest'
import { report, runJob } from '../model/runner.ts'
import type { Scenario, Step } from '../model/scenario.ts'
import type { Result } from '../model/worker.ts'
import {
  appendsAfterTransactions,
  erasureOnFollower,
  followedChanges,
  groupsOnThreeNodes,
  stoppedConsumers,
  tenantsLeave,
} from '../model/written-scenarios.ts'

const runMsMax = 900_000

async function expectAllHold(runs: readonly (number | Scenario)[], recovery = false): Promise<Result[]> {
  const results: Result[] = []
  for await (const result of runJob({ runs, recovery })) results.push(result)
  const failed = results.filter(({ failures }) => failures.length > 0)
  expect(failed.map((result) => report(result)).join('\n\n')).toBe('')
  return results
}

/** A step that makes no sense is skipped, and a scenario would then pass without testing what it was written for. */
async function expectEachStepHolds(scenario: Scenario): Promise<Result> {
  const [result] = await expectAllHold([scenario])
  expect(result!.taken).toEqual(scenario.steps.map(({ op }) => op))
  return result!
}

const vote = (voter: string, choice: string): Step => ({ op: 'vote', by: 'veteran', voter, choice })
const open = (...trustees: string[]): Step => ({ op: 'openPoll', by: 'veteran', trustees, waits: true })
const pollSteps: readonly Step[] = [
  { op: 'newPoll', voter: 'ana', choice: 'pasta' },
  { op: 'split', at: 'people' },
  vote('me', 'curry'),
  { op: 'changeKey' },
  vote('me', 'pasta'),
  { op: 'mergeGroups', group: 0 },
  vote('ana', 'curry'),
  { op: 'backup' },
  vote('ben', 'curry'),
  open('me', 'ben'),
  { op: 'restore' },
  open('ana', 'ben', 'me'),
]

test(
  'a poll keeps its ballots through a split and a merge, and has no second result after a restore',
  () => expectAllHold([{ nodes: 1, steps: pollSteps }]),
  runMsMax,
)

test(
  'a follower serves no value from before a split right after its erasure',
  () => expectEachStepHolds(erasureOnFollower),
  runMsMax,
)

test(
  'changes() misses nothing through erasure, retention, new keys, groups and a restore',
  () => expectEachStepHolds(followedChanges),
  runMsMax,
)

test(
  'a consumer that is stopped within its handler loses no entry, with one log and with groups',
  () => expectEachStepHolds(stoppedConsumers),
  runMsMax,
)

test(
  'groups on three nodes keep each live value and no erased one through rot, a replacement and restore --fast',
  async () => {
    expect((await expectEachStepHolds(groupsOnThreeNodes)).fastRestores.withBase).toBe(1)
  },
  runMsMax,
)

test(
  'appends have the order of their calls, also after a transaction across groups',
  () => expectEachStepHolds(appendsAfterTransactions),
  runMsMax,
)

test.each(['absent', 'older'])(
  'the condition "%s" fails although its writer has yet to learn of a split',
  async (condition) => {
    const put = (by: string, name: string): Step => ({ op: 'put', by, namespace: 'people', name })
    const steps: Step[] = [
      { op: 'split', at: 'notes' },
      { op: 'rotateNames' },
      put('veteran', 'bob'),
      put('admin', 'ada'),
      put('admin', 'ada'),
      { op: 'split', at: 'people' },
      { ...put('veteran', 'ada'), condition },
    ]
    await expectEachStepHolds({ nodes: 1, steps })
  },
  runMsMax,
)

test(
  'a restore repeats an erasure that came right before the nodes were stopped',
  async () => {
    const ada = { by: 'admin', namespace: 'people', name: 'ada' }
    const steps: Step[] = [
      { op: 'put', ...ada },
      { op: 'backup' },
      { op: 'erase', ...ada },
      { op: 'restore', survives: 'list' },
      { op: 'get', ...ada },
    ]
    await expectEachStepHolds({ nodes: 1, steps })
  },
  runMsMax,
)

test(
  'a fast restore does not repeat the erasure of a subject that came right before groups on and a split',
  async () => {
    const ada = { by: 'admin', namespace: 'people', name: 'ada', subject: 'ada' }
    const steps: Step[] = [
      { op: 'put', ...ada },
      { op: 'eraseSubject', by: 'admin', subject: 'ada' },
      { op: 'put', ...ada, name: 'bob' },
      { op: 'split', at: 'sorted', group: 0 },
      { op: 'rescue', node: 1, survivors: 'most', at: 0, fast: true, snapshot: true },
    ]
    await expectEachStepHolds({ nodes: 3, steps })
  },
  runMsMax,
)

test('erased tenants stay erased through new keys and a restore', () => expectEachStepHolds(tenantsLeave), runMsMax)

// These explore, and stand for no particular fault.
const seeds = byForm([1, 2], [1, 2, 3, 4, 5, 6])
test(`the first ${seeds.length} seeds pass`, () => expectAllHold(seeds), runMsMax)

const histories = byForm([1, 2], [1, 2, 5, 303])
test(`${histories.length} histories of recoveries pass`, () => expectAllHold(histories, true), runMsMax)

test(
  'a restored group finishes the erasures that its predecessors have begun',
  () => {
    // With this timing the group starts before the root log on its node knows of it.
    const steps: Step[] = [
      { op: 'put', by: 'veteran', namespace: 'sorted', name: 'ada', subject: 'bob', hours: 72, key: 'job-1' },
      { op: 'put', by: 'fresh', namespace: 'sorted', name: 'ada', subject: 'ada', hours: 72 },
      { op: 'put', by: 'veteran', namespace: 'prices', name: 'ada', subject: 'ada', hours: 1 },
      {
        op: 'put',
        by: 'veteran',
        namespace: 'people',
        name: 'ada',
        subject: 'ada',
        condition: 'current',
        key: 'job-1',
      },
      { op: 'put', by: 'veteran', namespace: 'people', name: 'ada', subject: 'bob', hours: 1, key: 'job-2' },
      { op: 'provenExport', by: 'fresh', namespace: 'events', partition: 'zenith' },
      { op: 'removeNode', node: 1, fails: 2 },
      { op: 'move', group: 5, node: 1, killedAfter: 142 },
      { op: 'addNode', fails: 5 },
      { op: 'eraseSubject', by: 'admin', subject: 'bob' },
      { op: 'groupsOn' },
      { op: 'eraseSubject', by: 'fresh', subject: 'ada' },
      { op: 'groupsOn' },
      { op: 'restoreGroup', group: 8, from: 'backup', hasList: false },
      { op: 'put', by: 'fresh', namespace: 'sorted', name: 's\u00f8ren', subject: 'ada', hours: 1, key: 'job-2' },
      { op: 'eraseSubject', by: 'admin', subject: 'ada' },
    ]
    return expectAllHold([{ nodes: 3, rules: 5, steps }])
  },
  runMsMax,
)

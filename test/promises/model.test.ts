/** The model test on virtual time: written scenarios, and some seeds. `npm run test:model` plays more. */
import { byForm } from '@cipherlog/testkit/long-form'
import { beforeAll, describe, expect, test } from 'vitest'
import { report, runJob } from '../model/runner.ts'
import type { Scenario, Step } from '../model/scenario.ts'
import type { Result } from '../model/worker.ts'
import {
  appendsAfterTransactions,
  changedIdentities,
  changingOwners,
  erasureOnFollower,
  exportedPeople,
  followedChanges,
  groupsOnThreeNodes,
  leftOutRescue,
  lostCopies,
  permanentEvents,
  stoppedConsumers,
  tenantsLeave,
} from '../model/written-scenarios.ts'

const runMsMax = 900_000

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

const put = (by: string, name: string): Step => ({ op: 'put', by, namespace: 'people', name })
const staleWriter = (condition: string): Scenario => ({
  nodes: 1,
  steps: [
    { op: 'split', at: 'notes' },
    { op: 'rotateNames' },
    put('veteran', 'bob'),
    put('admin', 'ada'),
    put('admin', 'ada'),
    { op: 'split', at: 'people' },
    { ...put('veteran', 'ada'), condition },
  ],
})

const ada = { by: 'admin', namespace: 'people', name: 'ada' }
const lateErasureSteps: Step[] = [
  { op: 'put', ...ada },
  { op: 'backup' },
  { op: 'erase', ...ada },
  { op: 'restore', survives: 'list' },
  { op: 'get', ...ada },
]
const earlyErasureSteps: Step[] = [
  { op: 'put', ...ada, subject: 'ada' },
  { op: 'eraseSubject', by: 'admin', subject: 'ada' },
  { op: 'put', ...ada, subject: 'ada', name: 'bob' },
  { op: 'split', at: 'sorted', group: 0 },
  { op: 'rescue', node: 1, survivors: 'most', at: 0, fast: true, snapshot: true },
]

// With this timing the group starts before the root log on its node knows of it.
const restoredGroupSteps: Step[] = [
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

/** A step that makes no sense is skipped, and a scenario would then pass without testing what it was written for. */
function tookEachStep({ taken, scenario }: Result): void {
  expect(taken).toEqual(scenario.steps.map(({ op }) => op))
}

type Case = readonly [title: string, run: number | Scenario, check?: (result: Result) => void]

/** One process plays the cases in turn, because loading and compiling its code takes as long as a short scenario. */
function play(cases: readonly Case[], recovery = false): void {
  let results: AsyncGenerator<Result, void>
  beforeAll(({}, { tasks }) => {
    const runs = cases.filter((_, i) => tasks[i]!.mode !== 'skip').map(([, run]) => run)
    results = runJob({ runs, recovery })
    return () => results.return()
  })
  for (const [title, , check] of cases) {
    test(title, { timeout: runMsMax }, async () => {
      const result = (await results.next()).value ?? expect.fail('The process of the model has ended.')
      expect(result.failures.length === 0 ? '' : report(result)).toBe('')
      check?.(result)
    })
  }
}

describe('the model', () => {
  play([
    [
      'a poll keeps its ballots through a split and a merge, and has no second result after a restore',
      { nodes: 1, steps: pollSteps },
    ],
    ['a request counts once under each secret, and each write keeps its own author', changedIdentities, tookEachStep],
    [
      'no backup has a copy that has lost against an erasure, through a split, a merge and a rescue',
      lostCopies,
      tookEachStep,
    ],
    [
      'the export of a person holds exactly what her erasure then takes, and nothing of another',
      exportedPeople,
      tookEachStep,
    ],
    ['backups go on after a restore has left out an earlier restore to a time', leftOutRescue, tookEachStep],
    ['a follower serves no value from before a split right after its erasure', erasureOnFollower, tookEachStep],
    [
      'changes() misses nothing through erasure, retention, new keys, groups and a restore',
      followedChanges,
      tookEachStep,
    ],
    [
      'a consumer that is stopped within its handler loses no entry, with one log and with groups',
      stoppedConsumers,
      tookEachStep,
    ],
    [
      'groups on three nodes keep each live value and no erased one through rot, a replacement and restore --fast',
      groupsOnThreeNodes,
      (result) => {
        tookEachStep(result)
        expect(result.fastRestores.withBase).toBe(1)
      },
    ],
    [
      'appends have the order of their calls, also after a transaction across groups',
      appendsAfterTransactions,
      tookEachStep,
    ],
    [
      'the condition "absent" fails although its writer has yet to learn of a split',
      staleWriter('absent'),
      tookEachStep,
    ],
    ['the condition "older" fails although its writer has yet to learn of a split', staleWriter('older'), tookEachStep],
    [
      'a restore repeats an erasure that came right before the nodes were stopped',
      { nodes: 1, steps: lateErasureSteps },
      tookEachStep,
    ],
    [
      'a fast restore does not repeat the erasure of a subject that came right before groups on and a split',
      { nodes: 3, steps: earlyErasureSteps },
      tookEachStep,
    ],
    [
      'records follow their owners, and no copy outlasts an erasure, with one log and with groups',
      changingOwners,
      tookEachStep,
    ],
    ['no event of a permanent log goes early, and its numbers equal a plain count', permanentEvents, tookEachStep],
    ['erased tenants stay erased through new keys and a restore', tenantsLeave, tookEachStep],
    [
      'a restored group finishes the erasures that its predecessors have begun',
      { nodes: 3, rules: 5, steps: restoredGroupSteps },
    ],
    // These explore, and stand for no particular fault.
    ...byForm([1, 2], [1, 2, 3, 4, 5, 6]).map((seed): Case => [`seed ${seed} passes`, seed]),
  ])
})

describe('recoveries', () => {
  const histories = byForm([1, 2], [1, 2, 5, 303]).map((seed): Case => [`history ${seed} passes`, seed])
  play(histories, true)
})

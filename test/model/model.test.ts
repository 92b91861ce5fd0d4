/** The model test in `npm test`: a tour of all operations. test/promises/model.test.ts plays known faults and seeds. */
import { expect, test } from 'vitest'
import { allCommands, commandOf, excusedCommands } from './commands.ts'
import { operations } from './operations/index.ts'
import { Pairs } from './pairs.ts'
import { excused, publicMethods } from './public-methods.ts'
import { report, runJob } from './runner.ts'
import { scenarioOf, shrink, type Scenario, type Step } from './scenario.ts'
import type { Result } from './worker.ts'

const runMsMax = 900_000
const by = 'veteran'
const ada = { by, namespace: 'people', name: 'ada' }
const price = { namespace: 'prices', name: 'bob' }
const pair = { by, first: { namespace: 'people', name: 'ada' }, second: price }
const tour: readonly Step[] = [
  ...[{ op: 'raiseRules' }, { op: 'watch' }, { op: 'fill', by, namespace: 'people', subject: 'bob' }],
  ...[{ op: 'put', ...ada, subject: 'ada', hours: 72, key: 'job-1' }, { op: 'repeat' }, { op: 'update', ...ada }],
  ...[
    { op: 'atomic', ...ada },
    { op: 'append', by, namespace: 'events' },
    { op: 'receipt', write: 0 },
  ],
  ...[
    { op: 'count', by, namespace: 'revenue', cell: 'acme', amount: 250 },
    { op: 'measure', by, cell: 'acme', sample: 2 },
  ],
  ...[{ op: 'addTickets' }, { op: 'ticket', by, call: 'raise', name: 'ada' }],
  { op: 'slip', by, kind: 'clock', name: 'ada', isSent: true },
  { op: 'agentWrite', ...ada, method: 'PUT' },
  { op: 'agentRead', ...ada },
  ...[{ op: 'newPoll', voter: 'ana', choice: 'pasta' }],
  ...[
    { op: 'addRule' },
    { op: 'underRule', by, call: 'put', name: 'ada', subject: 'bob' },
    { op: 'importUnderRule', name: 'bob' },
  ],
  ...[{ op: 'merge', by, device: 'phone', add: 'milk' }, { op: 'groupsOn' }, { op: 'split', group: 0 }],
  ...[{ op: 'move', group: 0, node: 0 }, { op: 'invite' }, { op: 'rotate', namespace: 'people', by: 'command' }],
  ...[{ op: 'rewrap', namespace: 'people', retires: true }, { op: 'revoke' }, { op: 'rekey' }, { op: 'rotateNames' }],
  ...[
    { op: 'split', at: 'prices' },
    { op: 'transaction', by, actions: [pair.first, price].map((each) => ({ ...each, does: 'change' })) },
    ...['race', 'afterCommit'].map((op) => ({ op, ...pair })),
  ],
  ...[{ op: 'vote', by, voter: 'me', choice: 'curry' }],
  ...[{ op: 'changeKey' }, { op: 'keep', namespace: 'events', hours: 1 }, { op: 'backup' }, { op: 'delete', ...ada }],
  ...[{ op: 'eraseSubject', by, subject: 'bob' }, { op: 'restore' }, { op: 'mergeGroups', group: 0 }],
  ...[
    { op: 'restart', node: 0 },
    { op: 'wait', hours: 2 },
    { op: 'failOnce', call: 'values', failure: 'lost' },
  ],
  ...[
    { op: 'get', ...ada, replicas: 'quorum' },
    ...['get', 'list', 'page'].map((op) => ({ op, ...ada, confirmed: true })),
    { op: 'at', by, version: 0, moment: 0 },
    { op: 'history', ...ada },
  ],
  ...[
    { op: 'list', ...ada },
    { op: 'page', ...ada },
    { op: 'sums', by },
    { op: 'statement', by, cell: 0, moment: 0 },
    { op: 'ready', by },
    { op: 'read', by },
  ],
  ...[
    { op: 'resume', by },
    { op: 'catchUp', by },
    { op: 'consume', by, namespace: 'people', count: 3 },
  ],
  ...['ada', 'bob'].map((name) => ({ op: 'ticket', by, call: name === 'ada' ? 'raise' : 'close', name })),
  { op: 'tickets', by },
  ...[{ op: 'openPoll', by, trustees: ['me', 'ben'], waits: true }],
  ...['ada', 'bob'].map((name) => ({ op: 'underRule', by, call: 'update', name })),
  ...[{ op: 'erase', ...ada }, { op: 'untilErased' }, { op: 'idle' }],
]

const killedAfter = 14
const operatorsTour: readonly Step[] = [
  { op: 'put', ...ada, subject: 'ada' },
  { op: 'destroyKey', namespace: 'people' },
  { op: 'request', namespace: 'people', times: 2, submits: 1 },
  { op: 'submit', request: 0 },
  { op: 'rotateDue', namespace: 'sorted', inCopy: true },
  { op: 'kit', killedAfter },
  { op: 'rewrap', namespace: 'people' },
  { op: 'writer' },
  { op: 'roll', killedAfter },
  { op: 'backup', killedAfter },
  { op: 'writer' },
  { op: 'revokeKey', namespace: 'sorted', meanwhile: 'read' },
  { op: 'restore', survives: 'list' },
  { op: 'olderKeyring' },
  { op: 'split', at: 'prices' },
  { op: 'noDelete', name: 'ada', call: 'transaction' },
  { op: 'mistake', namespace: 'sorted' },
  { op: 'raceUpdates', ...ada },
  ...['get', 'page'].map((op) => ({ op, ...ada, early: 'quorum' })),
  { op: 'raceJob', namespace: 'people', name: 0 },
  { op: 'timeOut', ...ada, late: 'request', settles: 'resume' },
  { op: 'timeOut', ...ada, late: 'answer', settles: 'lookUp' },
  { op: 'raceErasure', value: 0, erases: 'name' },
  { op: 'traffic' },
  { op: 'breakIndex', how: 'records', at: 0 },
  { op: 'addNode', fails: 0 },
  { op: 'replaceNode', node: 1, times: 1, losesDisk: true, isPlacing: true, killedAfter, fails: 0 },
  { op: 'removeNode', node: 0, fails: 0 },
  { op: 'restoreGroup', group: 0, from: 'backup', erases: 'ada' },
]

test(
  'each public method of the SDK and the operator, and each command, has a step in the model or a stated reason',
  async () => {
    expect(new Set([...tour, ...operatorsTour].map(({ op }) => op))).toEqual(new Set(Object.keys(operations)))
    const runs = [
      { nodes: 3, rules: 3, smallCaches: true, steps: tour },
      { nodes: 3, steps: operatorsTour },
    ]
    const results: Result[] = []
    for await (const result of runJob({ runs })) results.push(result)
    for (const result of results) expect(result.failures, report(result)).toEqual([])
    const { called, commands } = results.at(-1)!
    expect(publicMethods.filter((method) => !called.includes(method)).toSorted()).toEqual(excused.toSorted())
    const all = allCommands()
    const run = commands.map((line) => commandOf(line, all))
    expect(all.filter((command) => !run.includes(command)).toSorted()).toEqual(excusedCommands.toSorted())
  },
  runMsMax,
)

test('the report of pairs names each operation that never came after another', () => {
  const pairs = new Pairs(['put', 'split', 'erase'])
  pairs.add(['put', 'split', 'put'])
  expect(pairs.report().split('\n')).toEqual([
    'Never reached:',
    '  after put: erase',
    '  after split: split erase',
    '  after erase: anything',
    '3 of 9 ordered pairs of steps were reached.',
  ])
})

test('a seed always gives the same steps, and seeds differ', () => {
  expect(scenarioOf(7)).toEqual(scenarioOf(7))
  expect(scenarioOf(7)).not.toEqual(scenarioOf(8))
})

test('shrinking keeps only the steps that a failure needs', async () => {
  const needed = ['put', 'split', 'erase']
  const fails = ({ steps }: Scenario) => Promise.resolve(needed.every((op) => steps.some((step) => step.op === op)))
  const { nodes, steps } = await shrink({ nodes: 3, steps: tour }, fails)
  expect({ nodes, ops: steps.map(({ op }) => op) }).toEqual({ nodes: 1, ops: needed })
})

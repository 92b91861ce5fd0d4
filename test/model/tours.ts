/** Two scenarios that together take every operation of the model. */
import type { Step } from './scenario.ts'

const by = 'veteran'
const ada = { by, namespace: 'people', name: 'ada' }
const price = { namespace: 'prices', name: 'bob' }
const pair = { by, first: { namespace: 'people', name: 'ada' }, second: price }
export const tour: readonly Step[] = [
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
export const operatorsTour: readonly Step[] = [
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

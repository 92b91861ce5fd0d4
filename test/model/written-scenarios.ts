/** Scenarios that `.ci/run` plays beside its seeds. Their steps are written out, because each new operation changes what a seed draws. */
import type { Scenario, Step } from './scenario.ts'

const put = (namespace: string, name: string, more: object = {}): Step => ({
  op: 'put',
  by: 'admin',
  namespace,
  name,
  ...more,
})

/** These steps find the mutant `ended-log-waits-for-no-group` in about half of the runs, because they cannot choose the node that reads. */
export const erasureOnFollower: Scenario = {
  nodes: 1,
  steps: [
    put('sorted', 'ada', { by: 'veteran' }),
    { op: 'addNode', fails: 1 },
    { op: 'split', at: 'notes' },
    { op: 'erase', by: 'admin', namespace: 'sorted', name: 'ada' },
    { op: 'read', by: 'fresh' },
    { op: 'read', by: 'veteran' },
  ],
}

const stops: Step[] = [
  { op: 'stopInHandler', by: 'veteran' },
  { op: 'stopInHandler', by: 'fresh', finishOnAbort: true, proven: false },
]

export const stoppedConsumers: Scenario = { nodes: 1, steps: [...stops, { op: 'split', at: 'notes' }, ...stops] }

const changes: Step[] = ['people', 'events'].flatMap((namespace) => [
  put('people', 'ada', { subject: 'ada', hours: 1 }),
  put('people', 'bob', { partition: 'bank' }),
  { op: 'tenantAppend', by: 'admin', namespace: 'events', partition: 'acme', subject: 'bob' },
  { op: 'changes', by: 'fresh', namespace },
  { op: 'consumeChanges', by: 'veteran', namespace, partition: 'all', count: 3 },
  { op: 'consumeChanges', by: 'fresh', namespace, partition: namespace === 'people' ? 'bank' : 'acme', count: 1 },
])

/** Streams of changes meet erasure, retention, new keys, groups and a restore. */
export const followedChanges: Scenario = {
  nodes: 1,
  steps: [
    { op: 'watchChanges', namespace: 'people' },
    ...changes,
    { op: 'eraseSubject', by: 'admin', subject: 'ada' },
    { op: 'keep', namespace: 'events', hours: 1 },
    { op: 'rotate', namespace: 'people', by: 'command' },
    { op: 'rewrap', namespace: 'people', retires: true },
    { op: 'split', at: 'prices' },
    { op: 'rotateNames' },
    ...changes,
    { op: 'wait', hours: 2 },
    { op: 'backup' },
    ...changes,
    { op: 'erasePartition', by: 'admin', partition: 'acme', namespaces: ['events'] },
    { op: 'restore' },
    ...changes,
  ],
}

/** Groups on three nodes meet rot, a lost value, the loss of a disk, and a restore from bases. */
export const groupsOnThreeNodes: Scenario = {
  nodes: 3,
  steps: [
    put('people', 'ada', { subject: 'ada' }),
    put('people', 'bob', { subject: 'bob' }),
    put('prices', 'ada'),
    { op: 'split', at: 'prices' },
    { op: 'fill', by: 'admin', namespace: 'sorted' },
    put('prices', 'bob'),
    put('prices', 'bob'),
    {
      op: 'transaction',
      by: 'veteran',
      actions: ['people', 'sorted'].map((namespace) => ({ namespace, name: 'søren', does: 'put' })),
    },
    { op: 'eraseSubject', by: 'admin', subject: 'ada' },
    { op: 'traffic' },
    { op: 'rotTrails', packs: 'body', at: 3 },
    { op: 'zeroBlocks', isAligned: true, at: 0 },
    { op: 'loseValue', namespace: 'prices' },
    { op: 'replaceNode', node: 0, times: 1, losesDisk: true, fails: 1, snapshot: true },
    put('sorted', 'bob'),
    { op: 'backup' },
    { op: 'eraseSubject', by: 'admin', subject: 'bob' },
    { op: 'restore', fast: true },
    put('people', 'ada'),
  ],
}

/** Transactions of two and of three groups. The mutant `append-overtakes-a-transaction` shows that these steps still reach the fault. */
export const appendsAfterTransactions: Scenario = {
  nodes: 1,
  steps: [
    { op: 'split', at: 'people' },
    { op: 'tenantSequence', by: 'veteran', next: 'veteran', namespace: 'events' },
    { op: 'splitTenants', namespace: 'events' },
    { op: 'tenantSequence', by: 'veteran', next: 'admin', namespace: 'events', partition: 'acme' },
  ],
}

const [bank, namespaces] = [{ partition: 'bank' }, ['events', 'people', 'prices', 'scans']]

/** Two tenants leave a cluster with groups, an index, statistics and new keys, once it has rules 7. Then a backup with rules 5 is restored. */
export const tenantsLeave: Scenario = {
  nodes: 1,
  rules: 5,
  steps: [
    { op: 'createIndex', namespace: 'people', index: 'team' },
    ...['people', 'people', 'prices'].map((namespace) => put(namespace, 'ada', bank)),
    put('people', 'ada'),
    { op: 'tenantTransaction', by: 'veteran', namespace: 'events', partition: 'acme' },
    ...[bank, bank, {}].map((where) => ({ op: 'putFile', by: 'veteran', name: 'ada', size: 5000, ...where })),
    { op: 'addRows', by: 'veteran', cell: 'jan', rows: 3 },
    { op: 'splitFiles' },
    { op: 'rotateNames' },
    { op: 'addRows', by: 'admin', cell: 'jan', rows: 3 },
    { op: 'view' },
    { op: 'backup' },
    { op: 'eraseTenant', ...bank, namespaces },
    { op: 'raiseRules' },
    { op: 'raceErasure', value: 0, erases: 'partition' },
    { op: 'erasePartition', by: 'fresh', partition: 'acme', namespaces },
    ...['veteran', 'admin'].map((by) => ({ op: 'tenantAppend', by, namespace: 'events', ...bank })),
    { op: 'eraseTenant', ...bank, namespaces, killedAfter: 60 },
    put('people', 'bob', bank),
    { op: 'rewrap', namespace: 'people' },
    { op: 'view' },
    { op: 'untilErased' },
    { op: 'restore' },
    { op: 'tenantAppend', by: 'veteran', namespace: 'events', partition: 'acme' },
  ],
}

const inMinutes = (op: string, partition: string): Step => ({ op, by: 'veteran', partition })

/** The events of a permanent log meet every way of removal, groups, a lost extension and a rescue. */
export const permanentEvents: Scenario = {
  nodes: 1,
  steps: [
    ...['acme', 'zenith'].map((partition) => inMinutes('permanentAppend', partition)),
    ...['subject', 'confirmation', 'retention', 'term', 'limit', 'keyset', 'destruction'].map((attempt) => ({
      op: 'permanentAttempt',
      attempt,
    })),
    { op: 'eraseSubject', by: 'admin', subject: 'ada' },
    { op: 'permanentSplit' },
    { op: 'tenantTransaction', by: 'veteran', namespace: 'events', partition: 'acme' },
    { op: 'wait', hours: 2 },
    inMinutes('permanentAppend', 'zenith'),
    { op: 'backup' },
    ...['acme', 'zenith'].map((partition) => inMinutes('permanentErase', partition)),
    { op: 'mergeGroups', group: 0 },
    { op: 'permanentExtend' },
    inMinutes('permanentAppend', 'zenith'),
    { op: 'restore' },
    { op: 'wait', hours: 2 },
    inMinutes('permanentErase', 'zenith'),
    inMinutes('permanentAppend', 'acme'),
    { op: 'rescue', node: 0, survivors: 'one', at: 0 },
    inMinutes('permanentErase', 'acme'),
    { op: 'countAppends', by: 'fresh', namespace: 'events', partition: 'acme' },
  ],
}

const ownersChange: Step[] = [
  { op: 'putOwned', namespace: 'people', name: 'bob', owner: 'ada', isPermanent: true },
  { op: 'changeOwner', value: 0, owner: 'bob', call: 'update' },
  { op: 'putAfterRead', by: 'veteran', namespace: 'people', name: 'bob' },
  { op: 'putOwned', namespace: 'people', name: 'cy', owner: 'ada' },
  { op: 'putUnread', value: 0, hours: 72 },
  { op: 'putUnread', value: 0, subject: 'bob' },
  { op: 'putUnread', value: 0, subject: null, hours: null },
  { op: 'changeOwner', value: 0, owner: 'ada', call: 'update', hasNoneOnPurpose: true },
  { op: 'declare', namespace: 'prices', name: 'cy', stays: true },
  ...['subject', 'partition'].flatMap((erases) =>
    ['people', 'prices'].map((from) => ({
      op: 'copyDuringErasure',
      from,
      erases,
      isPermanent: from === 'people',
      passesAt: 0,
    })),
  ),
  { op: 'changeOwner', value: 0, owner: 'ada', call: 'transaction' },
]

export const changingOwners: Scenario = {
  nodes: 1,
  steps: [
    ...ownersChange,
    { op: 'split', at: 'prices' },
    { op: 'rotateNames' },
    { op: 'putUnread', value: 0, hours: null },
    ...ownersChange,
    { op: 'wait', hours: 216 },
  ],
}

/** Transactions copy records that are being erased: in one log, across groups, and after a merge. */
export const lostCopies: Scenario = {
  nodes: 1,
  steps: [
    ...['ada', 'ada/1', 'bob', 'søren'].map((name) => put('people', name)),
    { op: 'raceErasure', value: 0, erases: 'name' },
    { op: 'raceCopy', value: 0 },
    { op: 'split', at: 'sorted' },
    { op: 'followBackup' },
    { op: 'raceCopy', value: 0 },
    { op: 'followBackup' },
    { op: 'backup' },
    { op: 'mergeGroups', group: 0 },
    { op: 'raceCopy', value: 0 },
    { op: 'rescue', node: 0, survivors: 'most', at: 0 },
  ],
}

const identities: Step[] = [
  { op: 'replaceSecret', name: 'ada' },
  ...['put', 'transaction'].map((call) => ({ ...put('people', 'ada', { call, author: 'staff-7' }), op: 'attribute' })),
]

/** Secrets are replaced, and writes name their authors: across a split, a restore that loses a successor, a merge and a rescue. */
export const changedIdentities: Scenario = {
  nodes: 1,
  steps: [
    ...identities,
    { op: 'split', at: 'notes' },
    { op: 'backup' },
    { op: 'replaceSecret', name: 'bob', killedAfter: 12 },
    { op: 'restore' },
    ...identities,
    { op: 'mergeGroups', group: 0 },
    { op: 'rescue', node: 0, survivors: 'most', at: 0 },
    ...identities,
  ],
}

const exportsOfPeople: Step[] = [
  { op: 'historyExport', by: 'veteran', version: 0 },
  { op: 'subjectExport', by: 'fresh', subject: 'ada', shares: true },
]

/** The exports of two people and of their records meet a changed owner, files, a circuit, a new name key, groups and a restore. */
export const exportedPeople: Scenario = {
  nodes: 1,
  steps: [
    { op: 'putOwned', namespace: 'people', name: 'cy', owner: 'ada', isPermanent: true },
    { op: 'changeOwner', value: 0, owner: 'bob', call: 'update' },
    ...exportsOfPeople,
    { op: 'putFile', by: 'admin', name: 'ada', size: 5000, subject: 'ada' },
    { op: 'underRule', by: 'admin', call: 'put', name: 'ada', subject: 'ada' },
    { op: 'tenantAppend', by: 'admin', namespace: 'events', partition: 'acme', subject: 'ada' },
    { op: 'rotateNames' },
    { op: 'split', at: 'prices' },
    { op: 'changeOwner', value: 0, owner: 'ada', call: 'transaction' },
    { op: 'attribute', by: 'admin', namespace: 'people', name: 'cy', call: 'transaction', author: 'staff-7' },
    { op: 'backup' },
    put('people', 'cy', { subject: 'ada' }),
    { op: 'restore' },
    { op: 'delete', by: 'admin', namespace: 'people', name: 'cy' },
    ...exportsOfPeople,
    { op: 'subjectExport', by: 'admin', subject: 'ada', erases: true },
    { op: 'subjectExport', by: 'veteran', subject: 'bob', erases: true },
    { op: 'historyExport', by: 'fresh', version: 0 },
    { op: 'provenExport', by: 'fresh', namespace: 'events', partition: 'acme' },
  ],
}

/** The store of the backups has replayed the end that a restore to a time has signed, and a later restore leaves that end out. */
export const leftOutRescue: Scenario = {
  nodes: 1,
  steps: [
    put('people', 'cy', { subject: 'bob' }),
    { op: 'restoreUntil', older: 0 },
    { op: 'restoreUntil', older: 0 },
    { op: 'restore', older: 2, survives: 'nothing' },
  ],
}

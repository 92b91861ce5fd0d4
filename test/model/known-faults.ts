/** Short scenarios of faults that the model test has found, named by the symptom. */
import type { Scenario, Step } from './scenario.ts'

const put = (by: string, namespace: string, more: object = {}): Step => ({
  op: 'put',
  by,
  namespace,
  name: 'ada',
  ...more,
})
const split = (at?: string): Step => ({ op: 'split', at, group: 0 })
const eraseSubject: Step = { op: 'eraseSubject', by: 'admin', subject: 'ada' }
const ofAda = { subject: 'ada' }
const onOneNode = (...steps: Step[]): Scenario => ({ nodes: 1, steps })

/** Each of these has a mutant, which undoes its mend. */
export const faultsOfTrust = {
  definitions: onOneNode({ op: 'forgeDefinitions', sends: 'definitions', name: 'ada' }),
  wraps: { nodes: 3, steps: [{ op: 'faultyReplica', lie: 'flips a bit of wraps', name: 'ada' }] },
  grants: onOneNode(
    { op: 'regrant', reads: ['people', 'prices'] },
    { op: 'regrant', reads: ['prices'], keys: 'options' },
  ),
} satisfies Record<string, Scenario>

export const knownFaults: Readonly<Record<string, Scenario>> = {
  'a fast restore takes an erasure of a merged group for one that no trail has': {
    nodes: 1,
    byLibrary: true,
    steps: [
      { op: 'rescue', node: 0, survivors: 'most', at: 0, fast: true, snapshot: true },
      { op: 'permanentAppend', by: 'veteran', partition: 'zenith' },
      { op: 'permanentAppend', by: 'admin', partition: 'zenith' },
      { op: 'backup', store: 'kept' },
      { op: 'restore', older: 0, survives: 'nodes', counted: false, fast: false, snapshot: true },
      { op: 'permanentAttempt', attempt: 'confirmation' },
      { op: 'rescue', node: 1, survivors: 'most', from: 'nodes', at: 0, fast: true },
      { op: 'permanentAppend', by: 'admin', partition: 'acme' },
      { op: 'permanentAppend', by: 'admin', partition: 'acme', snapshot: true },
      { op: 'permanentSplit' },
      { op: 'rotateNames', overlaps: true },
      { op: 'permanentAppend', by: 'admin', partition: 'acme' },
      { op: 'append', by: 'fresh', namespace: 'events', subject: 'bob', snapshot: true },
      { op: 'permanentErase', by: 'veteran', partition: 'zenith' },
      { op: 'tenantTransaction', by: 'guest', namespace: 'recent', tags: { actor: 'ada' }, subject: 'ada' },
      {
        op: 'tenantTransaction',
        by: 'veteran',
        namespace: 'events',
        tags: { actor: 'ada', action: 'login' },
        subject: 'ada',
      },
      { op: 'permanentErase', by: 'fresh', partition: 'acme', snapshot: true },
      { op: 'mergeGroups', group: 2 },
      { op: 'countAppends', by: 'veteran', namespace: 'events', partition: 'zenith' },
      { op: 'permanentErase', by: 'veteran', partition: 'zenith' },
      { op: 'rescue', node: 1, survivors: 'one', from: 'nodes', at: 0, fast: true, snapshot: true },
      { op: 'permanentAppend', by: 'veteran', partition: 'acme' },
      { op: 'rescue', node: 1, survivors: 'one', from: 'nodes', at: 1, killedAfter: 92, fast: true },
      { op: 'permanentAppend', by: 'veteran', partition: 'acme' },
    ],
  },
  'a stream waits for the quorum of a group that has ended': {
    nodes: 3,
    rules: 5,
    byLibrary: true,
    steps: [
      {
        op: 'race',
        by: 'veteran',
        first: { namespace: 'sorted', name: 'ada/1' },
        second: { namespace: 'people', name: 'ada' },
      },
      { op: 'split', at: 'prices', group: 1, overlaps: true },
      { op: 'removeNode', node: 1, killedAfter: 7, fails: 0 },
      {
        op: 'race',
        by: 'guest',
        first: { namespace: 'people', name: 'bob' },
        second: { namespace: 'sorted', name: 'søren' },
      },
      { op: 'split', group: 2 },
      { op: 'removeNode', node: 3, killedAfter: 18, fails: 0 },
    ],
  },
  'a group answers lookups after their index was dropped': onOneNode(
    { op: 'forgeEntry', entry: 8, sends: 'put' },
    { op: 'put', by: 'fresh', namespace: 'people', name: 'bob' },
    { op: 'splitTenants', namespace: 'events' },
    { op: 'dropIndex', index: 2 },
  ),
  'no command says that a client keeps a key, or lacks one': onOneNode(
    { op: 'regrant', reads: ['people'] },
    { op: 'regrant', reads: ['prices'], keys: 'printed' },
  ),
  'a running service gets no key for a further namespace': onOneNode(
    put('admin', 'people'),
    { op: 'regrant', reads: [] },
    { op: 'regrant', reads: ['people'], keys: 'options', rewraps: true },
  ),
  'a reader who joined after the backup opens new values, and the restored cluster does not list it': onOneNode(
    { op: 'backup' },
    { op: 'invite' },
    { op: 'restore' },
  ),
  'a backup lacks the wraps of a subject from before the groups': onOneNode(
    put('admin', 'people', ofAda),
    { op: 'groupsOn' },
    eraseSubject,
  ),
  'a write after the erasure of its subject is lost': onOneNode(
    eraseSubject,
    put('admin', 'people', ofAda),
    split('prices'),
  ),
  'a read after a split lacks entries': onOneNode(
    { op: 'groupsOn' },
    { op: 'read', by: 'veteran' },
    split('people'),
    put('fresh', 'people'),
    { op: 'read', by: 'veteran' },
  ),
  'an entry comes without its value after a passing fault': onOneNode(
    put('fresh', 'people'),
    { op: 'failOnce', call: 'envelope', failure: 'stalled' },
    { op: 'read', by: 'veteran' },
  ),
  'a position of a group is refused as a condition': onOneNode(
    split('notes'),
    put('fresh', 'sorted'),
    put('fresh', 'sorted', { condition: 'current' }),
  ),
  'a running program cannot read after a rotation': onOneNode(
    { op: 'rotate', namespace: 'people', by: 'command' },
    put('fresh', 'people'),
  ),
  'a position of another group gives a wrong value after a merge': onOneNode(
    split('prices'),
    put('veteran', 'people'),
    put('veteran', 'sorted'),
    put('veteran', 'people'),
    { op: 'mergeGroups', group: 0 },
    { op: 'at', by: 'fresh', version: 0, moment: 1 },
  ),
  'an erasure does not end on a quiet cluster': onOneNode(
    { op: 'groupsOn' },
    put('veteran', 'people', ofAda),
    eraseSubject,
    split('sorted'),
  ),
  'an idempotency key holds in one group only': onOneNode(
    { op: 'fill', by: 'veteran', namespace: 'sorted' },
    split(),
    put('veteran', 'sorted', { key: 'job-1' }),
    put('veteran', 'sorted', { key: 'job-1', name: 'søren' }),
  ),
  'a reader gets entries again after a restore': onOneNode(split('notes'), put('veteran', 'sorted')),
  'erased keys stay in the snapshot of an ended group without erased bodies': onOneNode(
    put('admin', 'people', ofAda),
    split('sorted'),
    eraseSubject,
  ),
  'a second rotation by a running program destroys the secret of the first': onOneNode(
    { op: 'rotate', namespace: 'people', by: 'command' },
    put('fresh', 'people'),
    { op: 'rotate', namespace: 'people', by: 'admin' },
  ),
  'a running program reads as a stranger after its key was changed': onOneNode(
    put('admin', 'sorted'),
    { op: 'changeKey' },
    { op: 'idle' },
  ),
  'the same before it knows of the change': onOneNode(put('admin', 'sorted'), { op: 'changeKey' }),
  'an erasure does not end if a restored root log has the generation of a group': onOneNode(
    { op: 'groupsOn' },
    put('admin', 'people'),
    { op: 'backup' },
    { op: 'restore', counted: true },
    { op: 'erase', by: 'admin', namespace: 'people', name: 'ada' },
  ),
  'erased keys stay in a snapshot from before the groups': onOneNode(
    put('admin', 'people', ofAda),
    ...Array.from({ length: 260 }, () => put('admin', 'sorted')),
    { op: 'erase', by: 'admin', namespace: 'sorted', name: 'bob' },
    { op: 'untilErased' },
    { op: 'groupsOn' },
    eraseSubject,
  ),
  'the root log cannot be read once it has deleted its envelopes': onOneNode(
    put('admin', 'people', ofAda),
    split('notes'),
  ),
  'a node stops when it reads an ended log in which a group has dropped a record': onOneNode(
    { op: 'append', by: 'admin', namespace: 'recent' },
    put('admin', 'prices'),
    put('admin', 'people'),
    split('prices'),
    put('admin', 'prices'),
    { op: 'erase', by: 'admin', namespace: 'people', name: 'ada' },
    split('notes'),
    { op: 'idle' },
  ),
  'an audit misses the dropped body of a deletion': onOneNode(
    { op: 'atomic', by: 'admin', namespace: 'prices', name: 'bob' },
    split('people'),
    { op: 'idle' },
  ),
  'an ended log hands out a value that a later group has just erased': onOneNode(
    put('admin', 'people'),
    split('notes'),
    { op: 'erase', by: 'admin', namespace: 'people', name: 'ada' },
    { op: 'read', by: 'fresh', namespace: 'people' },
  ),
  'a root log that began with a restore keeps the key of an erased subject': onOneNode(
    put('admin', 'people', ofAda),
    { op: 'backup' },
    { op: 'restore' },
    { op: 'groupsOn' },
    eraseSubject,
  ),
  'a read at the position of an erased value gives the value before it': onOneNode(
    put('admin', 'people'),
    put('admin', 'people', ofAda),
    eraseSubject,
    { op: 'at', by: 'admin', version: 0, moment: 0 },
  ),
  'a snapshot of the root log keeps a body that comes after those of an earlier erasure': onOneNode(
    put('admin', 'people', ofAda),
    eraseSubject,
    put('admin', 'sorted'),
    { op: 'groupsOn' },
    split('notes'),
    { op: 'rekey' },
    { op: 'erase', by: 'admin', namespace: 'sorted', name: 'ada' },
  ),
  'a backup from a follower that has just restarted lacks acknowledged writes': {
    nodes: 3,
    steps: [put('admin', 'people'), { op: 'restart', node: 1 }, put('admin', 'prices')],
  },
  'an erasure does not end for a program that has not called a node since its replacement': {
    nodes: 3,
    steps: [
      put('admin', 'people', ofAda),
      eraseSubject,
      { op: 'untilErased' },
      { op: 'replaceNode', node: 0, times: 1, fails: 2 },
    ],
  },
  'a running program cannot write after a revoked key was rotated': onOneNode(
    put('veteran', 'people'),
    { op: 'revokeKey', namespace: 'people', meanwhile: 'read' },
    put('veteran', 'people'),
  ),
  'a repeated revocation of a key fails if the killed one arrives late': onOneNode({
    op: 'revokeKey',
    namespace: 'people',
    killedAfter: 14,
  }),
  'a second signing request destroys the secret of the first': onOneNode(
    { op: 'request', namespace: 'people', times: 2, submits: 1 },
    put('fresh', 'people'),
  ),
  'a restore undoes a longer retention': onOneNode(
    { op: 'keep', namespace: 'events', hours: 1 },
    { op: 'backup' },
    { op: 'keep', namespace: 'events', hours: 72 },
    { op: 'restore', survives: 'list' },
  ),
  'a restore undoes a revocation': onOneNode({ op: 'invite' }, { op: 'backup' }, { op: 'revoke' }, { op: 'restore' }),
  'a replaced value goes before its time': onOneNode(put('admin', 'sorted'), { op: 'mistake', namespace: 'sorted' }),
  'an update writes an erased record back after a new name key': onOneNode(
    put('admin', 'people', ofAda),
    { op: 'rotateNames' },
    { op: 'raceErasure', value: 0, erases: 'subject' },
  ),
  'the log cannot be read after a group was restored from a node with unpublished leaves': {
    nodes: 3,
    steps: [put('admin', 'people', ofAda), { op: 'restoreGroup', group: 0, from: 'node', erases: 'ada' }],
  },
  'a group cannot be restored on the host of its node': {
    nodes: 3,
    steps: [
      put('admin', 'people', ofAda),
      { op: 'restoreGroup', group: 0, from: 'node', erases: 'ada', hasList: true },
    ],
  },
  'a group cannot be restored while another one is lost too': {
    nodes: 3,
    steps: [
      put('admin', 'people'),
      { op: 'groupsOn' },
      ...[0, 1].map((node) => ({ op: 'move', group: 0, node })),
      split('prices'),
      { op: 'restoreGroup', group: 0, from: 'backup' },
    ],
  },
  'a new replica waits forever for the checkpoint of an old backup point': {
    nodes: 3,
    steps: [
      { op: 'groupsOn' },
      { op: 'backup' },
      put('admin', 'people'),
      { op: 'rotateNames' },
      { op: 'restart' },
      { op: 'replaceNode', node: 0, times: 1, fails: 1 },
    ],
  },
  'no backup passes its check once the node onto which a group was restored has been replaced': {
    nodes: 3,
    steps: [put('admin', 'people'), ...[0, 1].map(() => ({ op: 'restoreGroup', group: 0, from: 'backup' }))],
  },
  'a new node never gets a history that has an erased body': onOneNode(
    put('admin', 'people', ofAda),
    put('admin', 'sorted'),
    { op: 'traffic' },
    eraseSubject,
    { op: 'untilErased' },
    { op: 'addNode', fails: 0 },
  ),
  'after the restore of a wrong backup, the right one loses a value that followed an erasure': onOneNode(
    put('admin', 'people', ofAda),
    { op: 'backup' },
    eraseSubject,
    put('admin', 'people', ofAda),
    { op: 'backup' },
    { op: 'restore', older: 1, survives: 'nothing' },
    { op: 'restore' },
  ),
  'a node that joins a restored cluster brings back from the backup what a group has erased': onOneNode(
    put('admin', 'people', ofAda),
    { op: 'groupsOn' },
    { op: 'backup' },
    { op: 'restore' },
    eraseSubject,
    { op: 'untilErased' },
    { op: 'addNode', fails: 0 },
  ),
  'a reader who came and went after the backup opens new values, and the restore names no remedy': onOneNode(
    { op: 'backup' },
    { op: 'invite' },
    { op: 'revoke' },
    { op: 'restore', survives: 'nothing' },
  ),
  'a get from a quorum fails if an erased value has replaced one without a subject': onOneNode(
    put('admin', 'people'),
    put('admin', 'people', ofAda),
    eraseSubject,
    { op: 'get', by: 'veteran', namespace: 'people', name: 'ada', replicas: 'quorum' },
  ),
  'a second node waits forever for a removed one to confirm the snapshot': onOneNode(
    { op: 'addNode', fails: 0 },
    put('admin', 'people', ofAda),
    eraseSubject,
    { op: 'untilErased' },
    { op: 'removeNode', node: 0, fails: 0 },
    { op: 'addNode', fails: 0 },
  ),
  'a replica that has just restarted serves an erased value of an ended log': {
    nodes: 3,
    steps: [put('veteran', 'people', ofAda), split('notes'), eraseSubject, { op: 'restart' }],
  },
  'a call that a read leaves stalled in the background fails the next split': onOneNode(
    split('sorted'),
    put('admin', 'people'),
    ...['history', 'groups'].map((call) => ({ op: 'failOnce', call, failure: 'stalled' })),
    { op: 'history', by: 'admin', namespace: 'people', name: 'ada' },
    split('people'),
  ),
  'a running program cannot read a log after the restore of a group whose lost leaves it has seen': {
    nodes: 3,
    steps: [
      put('admin', 'people', ofAda),
      { op: 'restoreGroup', group: 0, from: 'backup', erases: 'ada', hasList: false },
      { op: 'tenantTransaction', by: 'fresh', namespace: 'events' },
    ],
  },
  'a node that has left a group keeps naming its leader, so that the group cannot be restored': {
    nodes: 3,
    steps: [
      { op: 'replaceNode', node: 1, times: 1, losesDisk: true, isPlacing: false, fails: 2 },
      { op: 'restoreGroup', group: 0, from: 'node' },
    ],
  },
  'a writer keeps using an erased envelope whose key has left its cache': {
    nodes: 1,
    smallCaches: true,
    steps: [
      put('veteran', 'prices', ofAda),
      ...['bob', 'cy', 'dan'].map((subject) => put('veteran', 'people', { subject })),
      eraseSubject,
      put('veteran', 'prices', ofAda),
    ],
  },
  'a write that breaks a unique index hides that its idempotency key was used': onOneNode(
    { op: 'createIndex', namespace: 'people', index: 'mail' },
    ...['ada', 'bob'].map((name) =>
      put('admin', 'people', { op: 'claim', name, mail: 'ada@example.org', key: 'job-1' }),
    ),
  ),
  'a read from all replicas waits for one that was removed': {
    nodes: 3,
    steps: [
      put('veteran', 'people'),
      { op: 'removeNode', node: 0 },
      put('veteran', 'people', { op: 'get', confirmed: true, replicas: 'all' }),
      { op: 'removeNode', node: 0 },
      put('veteran', 'people', { op: 'get', replicas: 'all' }),
    ],
  },
  'the search for lost values fails for a node that was removed': {
    nodes: 3,
    steps: [
      put('admin', 'prices'),
      { op: 'removeNode', node: 0, fails: 0 },
      { op: 'zeroBlocks', isAligned: true, at: 0 },
    ],
  },
  'an idle program knows only nodes that have left': onOneNode(
    put('veteran', 'people'),
    { op: 'addNode' },
    { op: 'removeNode', node: 1 },
    put('veteran', 'people', { op: 'get' }),
  ),
}

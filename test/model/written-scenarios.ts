/** Scenarios that `.ci/run` plays beside its seeds. Their steps are written out, because each new operation changes what a seed draws. */
import type { Scenario, Step } from './scenario.ts'

const put = (namespace: string, name: string, more: object = {}): Step => ({
  op: 'put',
  by: 'admin',
  namespace,
  name,
  ...more,
})

/** The mutant `ended-log-waits-for-no-group` shows that these steps still reach the fault. */
export const erasureOnFollower: Scenario = {
  nodes: 1,
  steps: [
    put('sorted', 'ada', { by: 'veteran' }),
    { op: 'addNode', fails: 1 },
    { op: 'split', at: 'notes' },
    { op: 'erase', by: 'admin', namespace: 'sorted', name: 'ada' },
    { op: 'read', by: 'veteran' },
    { op: 'read', by: 'fresh' },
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

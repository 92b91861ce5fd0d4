/** Reduced histories of the faults of backups and restores. Most have a mutant, which undoes the mend. */
import type { Scenario, Step } from '../scenario.ts'

const put = (namespace: string, name: string, subject?: string): Step => ({
  op: 'put',
  by: 'veteran',
  namespace,
  name,
  subject,
})
const split = (at: string): Step => ({ op: 'split', at, group: 0 })
const recover = (more: object): Step => ({ op: 'recoverCluster', from: 'series', ...more })
const history = (...steps: Step[]): Scenario => ({ isHistory: true, nodes: 1, steps })
const backUp: Step = { op: 'backUpSeries' }
const eraseAda: Step = { op: 'eraseSubject', by: 'admin', subject: 'ada' }
const lostWrites = [split('people'), backUp, put('people', 'ada'), put('people', 'ada', 'ada')]
const recoverPeople: Step = { op: 'recoverGroup', namespace: 'people' }
const names = ['bob', 'cy', 'dan', 'eve', 'fay']
/** The node leaves the only group, or joins it. */
const move = (node: number): Step => ({ op: 'move', group: 0, node })
const price = put('prices', 'ada')
const afterRetention = (more: object): Scenario => ({
  ...history(
    price,
    split('prices'),
    backUp,
    price,
    price,
    { op: 'wait', hours: 50 },
    { op: 'recoverGroup', namespace: 'prices', ...more },
  ),
  nodes: 3,
})

export const faultsOfRecovery = {
  'a restore keeps the writes after a lost append': history(
    { op: 'loseValue', namespace: 'events' },
    put('people', 'bob'),
    backUp,
    recover({ oldNodes: 'lost' }),
  ),
  'the restore of a group brings back an older value that its retention has dropped since': afterRetention({}),
  'the same on a surviving member, whose old replica calls that value expired': afterRetention({ hasSurvivor: true }),
  'a group is restored from a backup that none of its last members has signed': {
    ...history(
      { op: 'groupsOn' },
      move(0),
      put('people', 'ada'),
      backUp,
      move(0),
      move(1),
      move(2),
      { op: 'idle' },
      { op: 'idle' },
      recoverPeople,
      put('people', 'bob'),
      backUp,
      recover({ oldNodes: 'lost' }),
    ),
    nodes: 3,
  },
  'a restore that needs an older backup and a tail asks for --settle': {
    ...history(
      ...names.map((name) => put('people', name)),
      backUp,
      put('people', 'ada'),
      backUp,
      ...names.map((name) => ({ op: 'erase', by: 'admin', namespace: 'people', name })),
      { op: 'rotBackup', written: 1 },
      recover({ oldNodes: 'left' }),
    ),
    rules: 5,
    smallLists: true,
  },
  'the history of a name lacks the writes that the restore of its group has lost': {
    ...history(put('people', 'ada'), ...lostWrites, { op: 'exportErasures' }, recoverPeople, put('people', 'ada')),
    nodes: 3,
  },
  'an erasure that the restore of a group has left out is no loss': {
    ...history(put('people', 'ada'), ...lostWrites, eraseAda, { op: 'wait', hours: 1 }, recoverPeople, {
      op: 'loseValue',
      namespace: 'events',
    }),
    nodes: 3,
  },
  'a backup succeeds beside steady erasures': history(
    { ...backUp, erases: 'before bodies' },
    recover({ oldNodes: 'lost' }),
  ),
  'a restore goes back to a time whose value retention has dropped': history(
    backUp,
    put('people', 'ada'),
    put('prices', 'ada'),
    put('prices', 'ada'),
    { op: 'wait', hours: 100 },
    recover({ oldNodes: 'named', until: 0 }),
  ),
  'a restore repeats more erasures than its list holds': {
    ...history(
      ...names.map((name) => put('people', name)),
      backUp,
      ...names.map((name) => ({ op: 'erase', by: 'admin', namespace: 'people', name })),
      recover({ oldNodes: 'left' }),
    ),
    smallLists: true,
  },
  'the restore of a group spares a value from after an erasure that the cluster has repeated': history(
    put('people', 'ada', 'ada'),
    split('sorted'),
    backUp,
    split('people'),
    eraseAda,
    { op: 'exportErasures' },
    recover({ oldNodes: 'left', nodes: 3 }),
    put('sorted', 'ada', 'ada'),
    backUp,
    { op: 'recoverGroup', namespace: 'sorted', lists: 'all' },
  ),
  'a fast restore spares a value from after an erasure that came before the groups': history(
    put('people', 'ada', 'ada'),
    eraseAda,
    put('people', 'bob', 'ada'),
    split('sorted'),
    { ...backUp, hasBases: true },
    recover({ oldNodes: 'named', fast: true }),
  ),
  'a backup of a generation that was left out supplies a value from before it': history(
    price,
    backUp,
    recover({ oldNodes: 'lost' }),
    backUp,
    recover({ from: 1, oldNodes: 'lost' }),
    backUp,
    { op: 'rotBackup', written: 0 },
    recover({ oldNodes: 'lost' }),
  ),
  'the restore of a group accepts a loss again whose erasure it has undone': {
    ...history(
      put('people', 'ada'),
      put('people', 'ada'),
      split('prices'),
      { op: 'loseValue', namespace: 'people', written: 0 },
      backUp,
      { op: 'erase', by: 'admin', namespace: 'people', name: 'ada' },
      { op: 'wait', hours: 1 },
      recoverPeople,
    ),
    nodes: 3,
  },
  // The steps cannot choose the node that reads, so a few runs miss this fault.
  'all nodes have a lost value again that the backup of a restored group has': {
    ...history(
      { op: 'loseValue', namespace: 'people', written: 4 },
      put('prices', 'ada', 'bob'),
      split('sorted'),
      backUp,
      put('people', 'ada'),
      { op: 'loseValue', namespace: 'prices', written: 2 },
      recoverPeople,
    ),
    nodes: 3,
    rules: 5,
  },
  'a node outside a restored group serves no old value whose erasure was repeated': history(
    backUp,
    recover({ oldNodes: 'left', nodes: 3 }),
    { op: 'loseValue', namespace: 'events', written: 4 },
    put('people', 'ada', 'ada'),
    split('prices'),
    backUp,
    { op: 'erase', by: 'veteran', namespace: 'people', name: 'ada' },
    recoverPeople,
  ),
} satisfies Record<string, Scenario>

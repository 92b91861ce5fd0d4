/** The kinds of faults and work that must occur in a set of seeds. Otherwise it has tested less than it claims. */
export const kinds: readonly string[] = [
  // Faults of the network
  ...['message lost', 'message repeated', 'message cut off', 'path clogged'],
  ...['partition (size)', 'partition (split)', 'partition (one isolated)', 'partition healed'],
  ...['partition (size, one-way)', 'partition (split, one-way)', 'partition (one isolated, one-way)'],
  // of processes, disks and clocks
  ...['process killed', 'power lost', 'power lost everywhere', 'crash at a write', 'pause', 'restart'],
  ...['disk hung', 'disk slow', 'disk full', 'replica stopped by itself', 'clock jump'],
  ...['bit flipped (wal)', 'bit flipped (trail)', 'write misdirected (wal)', 'write misdirected (trail)'],
  ...['wrong root signed', 'last records lost in a power loss'],
  ...['snapshot taken', 'snapshot installed', 'snapshot chunk fetched', 'log compacted', 'payload repaired'],
  ...['replica in doubt', 'doubt settled', 'trail removed', 'state removed'],
  // of members and leaders
  ...['disk wiped', 'cosigner set changed', 'learner added', 'replica replaced', 'voter removed', 'voter added'],
  ...['leadership transferred', 'leadership not transferred', 'leader stepped down', 'leader forgotten'],
  ...['leader deaf to its successor', 'two leaders asked to read'],
  // of versions
  ...['replica upgraded', 'rules raised', 'rules not raised', 'older software stopped'],
  // of the software
  ...['stopped at a poison entry', 'entry set aside'],
  // Work
  ...[
    'put',
    'put after another one',
    'delete',
    'append',
    'add',
    'read',
    'read of nothing',
    'sum read',
    'receipt verified',
    'bundle sent again',
    'repeated under a key',
    'write without an answer finished',
    'forged proof refused',
  ],
  ...['client connected', 'client restarted', 'client saw ERR_OUTCOME_UNKNOWN'],
  ...['key rotated', 'client revoked', 'revoked client stopped', 'client added', 'trail audited'],
]

/** The kinds that must occur in a set of seeds with many logs. */
export const manyLogsKinds: readonly string[] = [
  ...['groups switched on', 'group begun', 'group split', 'groups merged', 'group moved', 'backup restored'],
  ...['group left', 'command on a trail', 'replica away', 'group served'],
  ...['disk wiped', 'group left a wiped node', 'entry set aside', 'all hosts slept'],
  ...['laptop woke after the end of its log', 'former member not believed'],
  ...['transaction in one log', 'transaction across groups', 'transaction in a backup', 'backup announced'],
  ...['transactions shared a commit', 'transaction only read', 'bundle met a lock', 'lock outlived its client'],
  ...['decision aborted', 'decision overtaken', 'revoked teller stopped', 'key rotated'],
  ...[
    'teller dies before (decide)',
    'teller dies after (prepare)',
    'teller misses the deadline (decide)',
    'teller sends twice (decide)',
  ],
  ...['get', 'confirmed get', 'page', 'confirmed page', 'history'].map((way) => `teller read (${way})`),
  ...['group split', 'groups merged', 'group moved'].map((order) => `${order} (ordered during locks)`),
  'backup asked for during locks',
  ...['process killed', 'power lost', 'message lost', 'partition healed', 'snapshot taken', 'client revoked'],
]

/** Kinds that `counts` lacks. */
export function missingKinds(counts: Readonly<Record<string, number>>, wanted = kinds): string[] {
  return wanted.filter((kind) => !((counts[kind] ?? 0) > 0))
}

/**
 * The arguments and options that have no effect in some forms of a command. One is refused if ignoring it would change the
 * result, and otherwise gets a warning. A command itself checks those whose effect depends on a value, a file or the cluster.
 */

/** Options are named by their flags, and arguments in capitals. */
export type ArgumentRule = ({ readonly refuse: readonly string[] } | { readonly warn: readonly string[] }) & {
  /** The rule applies only if one of these is given. */
  readonly with?: readonly string[]
  /** The rule applies only if none of these is given. */
  readonly without?: readonly string[]
  readonly advice?: string
}

const noBackup: ArgumentRule = { warn: ['--backup'], advice: 'A new replica gets everything from the others.' }

const ofNewReplica: readonly ArgumentRule[] = [
  { refuse: ['--member'], with: ['--host'], advice: 'Give one of the two.' },
  { refuse: ['--peers-address', '--api'], without: ['--member'] },
  { refuse: ['--base-port'], without: ['--host'] },
  noBackup,
]

const ofScope: readonly ArgumentRule[] = [
  { refuse: ['--without-partition'], with: ['--partition'], advice: 'Give one of the two.' },
]
const ofTags: readonly ArgumentRule[] = [...ofScope, { refuse: ['--without-partition'], without: ['--tag'] }]
const ofPut: readonly ArgumentRule[] = [
  ...ofScope,
  { refuse: ['--without-subject'], with: ['--subject'], advice: 'Give one of the two.' },
  { refuse: ['--without-expiry'], with: ['--expires-in'], advice: 'Give one of the two.' },
]

/** Commander also accepts the options of `backup` after its subcommands. */
const ofBackup = [
  '--node',
  '--keep',
  '--store',
  '--encrypt-to',
  '--older',
  '--force',
  '--published',
  '--follow',
  '--history',
  '--once',
]
const limits = ['--lost', '--settle', '--move-again', '--cold', '--node-millicores', '--state-mib', '--orders-max']

export const argumentRules: Readonly<Record<string, readonly ArgumentRule[]>> = {
  'clients replace': [
    { refuse: ['--stolen', '--out'], with: ['--finish'] },
    { refuse: ['--since', '--keep', '--new-passphrase-file'], without: ['--stolen'] },
    { warn: ['--reason'], without: ['--stolen', '--finish'] },
  ],
  agent: [
    {
      refuse: [
        '--sql-column',
        '--sql-search',
        '--sql-file',
        '--sql-schema',
        '--sql-timeout',
        '--sql-skip-unreadable',
        '--sql-keep-misfits',
        '--accept-loss',
      ],
      without: ['--sql'],
    },
    { refuse: ['--sql-expiry-rewrite'], without: ['--sql-file'] },
  ],
  sql: [
    { refuse: ['--shared'], without: ['--partition'] },
    { refuse: ['--all-partitions'], with: ['--partition'], advice: 'Give one of the two.' },
  ],
  apply: [
    { refuse: ['--secret', '--request'], with: ['--plan'], advice: 'Give one of the two.' },
    {
      refuse: ['--plan', '--before', '--after', '--secret', '--request'],
      with: ['--check'],
      advice: 'Give one of the two.',
    },
    { refuse: ['--after'], with: ['--before'], advice: 'Deploy the new version between the two.' },
    { refuse: ['--names'], without: ['--check'] },
    { refuse: ['--expire-existing'], without: ['--after'] },
    { refuse: ['--expire-existing'], with: ['--no-data'], advice: 'It must read and write the records.' },
    { refuse: ['--no-data'], without: ['--before', '--after'] },
    { warn: ['--yes'], with: ['--plan', '--check', '--before'] },
    { warn: ['--permanent'], with: ['--plan', '--check'] },
    { refuse: ['--out'], without: ['--secret'] },
  ],
  'keys rotate': [{ refuse: ['--recoverable'], with: ['--destroyable'], advice: 'Give one of the two.' }],
  'keys rekey': [{ refuse: ['--keep-room'], without: ['--with'] }],
  erase: [
    ...ofScope,
    { refuse: ['--without-partition'], without: ['NAMESPACE'] },
    {
      refuse: ['NAMESPACE', '--partition'],
      with: ['--subject'],
      advice: 'A subject is erased in all partitions. Name its namespaces with --namespaces.',
    },
    {
      refuse: ['NAMESPACE', '--partition'],
      with: ['--list', '--export'],
      advice: 'Leave it out, because a list covers all namespaces and partitions.',
    },
    {
      refuse: ['NAMESPACE', '--partition'],
      with: ['--whole-partition'],
      advice: 'Name the namespaces of a whole partition with --namespaces.',
    },
    { refuse: ['--namespaces'], without: ['--whole-partition', '--subject'] },
    { refuse: ['--dry-run'], without: ['--whole-partition'] },
    { warn: ['--allow-empty'], with: ['--subject', '--list', '--export', '--status', '--dry-run'] },
    { warn: ['--timeout', '--yes'], with: ['--dry-run'] },
    { refuse: ['--from'], without: ['--export'] },
    { warn: ['NAMESPACE', '--partition', '--yes'], with: ['--status'] },
    { warn: ['--timeout', '--yes'], with: ['--export'] },
  ],
  export: [
    ...ofTags,
    { warn: ['--allow-empty', '--skip-files'], without: ['--partition'] },
    {
      refuse: ['--tag', '--after', '--cell', '--cells', '--decimals', '--skip-files'],
      with: ['--proof', '--self-contained', '--name', '--subject'],
      advice: 'An export with proofs has every record of its range.',
    },
    { refuse: ['--since', '--until', '--allow-empty'], with: ['--name', '--subject'], advice: 'Leave it out.' },
    { refuse: ['NAMESPACE', '--name', '--partition'], with: ['--subject'], advice: 'Narrow it with --namespaces.' },
    { refuse: ['--namespaces', '--schema'], without: ['--subject'] },
    { refuse: ['--withhold', '--include'], without: ['--name', '--subject'] },
  ],
  list: [
    { refuse: ['--without-partition'], with: ['--partition', '--all-partitions'], advice: 'Give one of the two.' },
    { refuse: ['--skip-unreadable'], with: ['--strict'], advice: 'Give one of the two.' },
  ],
  find: ofScope,
  'files list': ofScope,
  put: ofPut,
  'files put': ofPut,
  append: [
    ...ofScope,
    { refuse: ['--without-subject'], with: ['--subject', '--subject-field'], advice: 'Give one of the two.' },
  ],
  delete: ofScope,
  'files delete': ofScope,
  'files erase': ofScope,
  undo: [{ warn: ['--yes'], with: ['--dry-run'] }],
  log: ofTags,
  watch: [...ofTags, { refuse: ['--accept-loss'], with: ['--no-proven'] }],
  get: [{ warn: ['--early'], with: ['--at'] }],
  import: [
    ...ofScope,
    { refuse: ['--without-subject'], with: ['--subject', '--subject-field'], advice: 'Give one of the two.' },
    {
      refuse: ['--without-partition', '--without-subject', '--without-expiry'],
      with: ['--schema', '--amount-field'],
      advice: 'They are for a log or a kv, without a schema.',
    },
    { refuse: ['--without-expiry'], without: ['--name-field'] },
    {
      refuse: ['--number-field', '--date-field', '--null', '--schema'],
      with: ['--amount-field'],
      advice: 'A counter stores only amounts.',
    },
    { refuse: ['--missing-expiry'], without: ['--schema'] },
    { refuse: ['--keep-name-field', '--missing-expiry'], without: ['--name-field'] },
    { refuse: ['--decimal-mark'], without: ['--number-field', '--schema'] },
    { refuse: ['--cell'], without: ['--schema'], advice: 'It is for statistics. A counter takes --cell-field.' },
    { refuse: ['--date-order', '--time-zone'], without: ['--date-field'] },
    { warn: ['--drop-subjects'], with: ['--amount-field'] },
    { warn: ['--idempotency-key'], with: ['--key-field'], advice: 'The fields alone identify each record.' },
  ],
  read: [
    { refuse: ['--by'], without: ['--schema'], advice: 'It is for statistics; name the module that declares them.' },
    { refuse: ['--at'], with: ['--schema'], advice: 'Only a counter has earlier sums.' },
  ],
  resume: [{ refuse: ['--receipt'], with: ['--look-up'], advice: 'Give one of the two.' }],
  restore: [
    {
      refuse: ['--base-port'],
      without: ['--hosts'],
      advice: 'Leave it out, because local nodes keep the ports that clients know.',
    },
  ],
  'cluster add': ofNewReplica,
  'cluster replace': ofNewReplica,
  'kubernetes approve': [noBackup],
  'cluster rules': [{ warn: ['--yes', '--request'], without: ['VERSION'] }],
  'cluster groups limits': [{ warn: ['--request'], without: limits }],
  backup: [
    { refuse: ['--history', '--once'], without: ['--follow'] },
    {
      refuse: ['--keep', '--store', '--encrypt-to', '--older', '--force', '--published'],
      with: ['--follow'],
      advice: 'Leave it out, or make a single backup without --follow.',
    },
  ],
  'backup test': [
    { refuse: ofBackup, with: ['FOLDER'], advice: 'Leave it out, because it is for making a backup.' },
    {
      refuse: ['--identity', '--scratch', '--follow', '--history', '--once'],
      without: ['FOLDER'],
      advice: 'Name the backup.',
    },
  ],
  'backup open': [
    { refuse: ofBackup, with: ['BACKUP'], advice: 'Leave it out, because it is for making a backup.' },
    {
      refuse: ['--identity', '--follow', '--history', '--once'],
      without: ['BACKUP'],
      advice: 'Name the backup and a new folder.',
    },
  ],
  'clients add': [
    {
      refuse: ['--new-passphrase-file'],
      with: ['--secret'],
      advice: 'Leave it out, because a secret is not encrypted.',
    },
    { warn: ['--new-passphrase-file'], without: ['--out'] },
    { warn: ['--yes'], without: ['--read'] },
  ],
  'namespaces create': [{ warn: ['--yes'], without: ['--keyset', '--permanent'] }],
  'keys retire': [{ warn: ['--yes'], with: ['--undo'] }],
  'operators change': [
    { warn: ['--keep-kit'], without: ['--remove'] },
    {
      refuse: ['--recovery-threshold', '--recovery-delay'],
      without: ['--recovery-key'],
      advice: 'Name all recovery keys, because the recovery set is replaced as a whole.',
    },
  ],
  'ceremony begin': [{ refuse: ['--trust-powers'], without: ['--powers-of-tau'] }],
  'audit verify': [{ warn: ['--machines-dir', '--allow-missing-bodies'], with: ['--files-only'] }],
  'audit export': [
    { refuse: ['TRAIL'], with: ['--events-only'], advice: 'Give one of the two.' },
    {
      refuse: [
        '--earlier',
        '--verify-certificate',
        '--older',
        '--group',
        '--archived',
        '--machines-dir',
        '--accept-unreadable',
      ],
      without: ['TRAIL'],
      advice: 'It is for the check against a trail.',
    },
  ],
  'audit watch': [{ warn: ['--every'], with: ['--once'] }],
}

/** The commands that write a signing request with `--request`. */
export const draftingCommands =
  `apply, namespaces create, namespaces keep, indexes create, indexes rebuild, indexes drop,
  circuits register, cluster groups on, cluster groups restore, cluster groups pause, cluster groups resume,
  cluster groups limits, cluster nodes zone, cluster nodes retire, cluster rules, clients add, clients grant,
  clients change-key, clients revoke, clients replace, keys create, keys rotate, keys revoke, keys rotate-names, keys destroy,
  keys rotation-policy, keys rotate-due, keys retire, kit create, operators change, operators recover, operators refuse,
  ceremony register, trustees register, polls create`.split(/,\s+/)

/** The commands that change nothing in the cluster, and so only warn of `--request`. A command on neither list refuses it. */
export const harmlessCommands =
  `get, list, history, find, sql, read, watch, log, export, status, doctor, disclose, completion,
  namespaces list, indexes list, circuits build, circuits test, circuits list, cluster status, cluster groups,
  cluster groups explain, cluster nodes, node fsck, clients list, keys list, kit check, operators list,
  operators key, operators sign, ceremony verify, polls list, polls result, receipt verify, audit verify, audit export,
  audit page, audit policy, audit watch, audit evidence, files get, files list, verify`.split(/,\s+/)

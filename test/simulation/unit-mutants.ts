/**
 * Known bugs of transactions, trust and checkpoints: each takes one rule out. They show only with a dishonest party, at a limit or at an exact
 * moment, so a unit test or a scenario of the model test catches them.
 */
import { appendUnitMutants } from './append-mutants.ts'
import type { Patch } from './mutants.ts'

export interface UnitMutant {
  readonly name: string
  readonly patches: readonly Patch[]
  /** The test that must fail: its file, and a part of its title. */
  readonly test: { readonly file: string; readonly title: string }
}

type Change = readonly [file: string, find: string, replace: string]

/** Makes the mutants of a package. Files are named from its `src` without an extension, or by their path in `test/`. */
function mutantsOf(folder: string): (name: string, change: Change, test: string, title: string) => UnitMutant {
  const source = (name: string): string => `packages/${folder}/src/${name}.ts`
  return (name, [file, find, replace], test, title) => ({
    name,
    patches: [{ file: source(file), find, replace }],
    test: { file: test.startsWith('test/') ? test : source(`${test}.test`), title },
  })
}

const [sdk, ledger, server] = [mutantsOf('client'), mutantsOf('machine'), mutantsOf('server')]
const [operator, audit] = [mutantsOf('operator'), mutantsOf('audit')]

const oneLog = 'test/promises/packages/client/one-log.test.ts'
const twoPhase = 'test/promises/packages/client/two-phase.test.ts'

const sdkMutants: readonly UnitMutant[] = [
  sdk(
    'reads-are-not-checked',
    ['transactions/attempt', 'Promise.all([...writes, ...checks])', 'Promise.all(writes)'],
    oneLog,
    'only read was changed',
  ),
  sdk(
    'absent-names-are-read-twice',
    ['transactions/attempt', 'if (absent.length > 1) return undefined', ''],
    oneLog,
    'is created and deleted',
  ),
  sdk(
    'append-overtakes-a-transaction',
    ['transactions/transactions', 'await awaitOrder(outcome.committed, deadline, timeoutMs)', ''],
    'test/promises/model.test.ts',
    'the order of their calls',
  ),
  sdk(
    'erasure-makes-one-pass',
    ['values/subject', 'bundles.size > 1', 'bundles.size < 0'],
    'test/promises/model.test.ts',
    'follow their owners',
  ),
  sdk(
    'update-keeps-the-former-owner',
    ['write/safeguards', 'if (!wasDeclared)', 'if (before)'],
    'test/promises/model.test.ts',
    'follow their owners',
  ),
  sdk(
    'update-ends-a-permanent-record',
    ['write/safeguards', 'old.expiresAt ?? null', 'old.expiresAt'],
    'test/promises/model.test.ts',
    'follow their owners',
  ),
  ledger(
    'unread-put-drops-the-subject',
    ['machines/kv', '!statesSubject && live?.envelope !== undefined', 'false'],
    'test/promises/model.test.ts',
    'follow their owners',
  ),
  ledger(
    'unread-put-drops-the-expiry',
    ['machines/kv', '!statesExpiry && live?.expiresAt !== undefined', 'false'],
    'test/promises/model.test.ts',
    'follow their owners',
  ),
  sdk(
    'put-ignores-earlier-name-keys',
    ['values/kv', '(mayOmit && this.#hasValuesUnseenByLog)', 'false'],
    'test/promises/model.test.ts',
    'follow their owners',
  ),
  sdk(
    'update-forgets-a-chosen-null',
    ['write/safeguards', '(old.withoutSubject ? { subject: null }', '(false ? { subject: null }'],
    'test/promises/model.test.ts',
    'follow their owners',
  ),
  sdk(
    'declaration-is-ignored',
    ['write/log-declarations', 'declared[each] && unstated[each]', 'false'],
    'test/promises/model.test.ts',
    'follow their owners',
  ),
  sdk(
    'conflict-without-receipt',
    ['transactions/commit', 'if (writeCount > 0) {', 'if (writeCount < 0) {'],
    oneLog,
    'reports a conflict for a commit',
  ),
  sdk(
    'prepare-without-receipt',
    [
      'transactions/two-phase',
      '      else await cancellable(deadline, (signal) => provenOutcomes(done, outcomes, signal))\n',
      '',
    ],
    twoPhase,
    'falsely claims to have prepared',
  ),
  sdk(
    'abort-without-receipt',
    ['transactions/decisions', 'await provenReceipt(done, outcome, signal)', '{ leafRecord: { logTime: answeredAt } }'],
    twoPhase,
    'reports an abort for its commit',
  ),
  sdk(
    'lock-without-receipt',
    ['write/bundler', 'prove(rejected).catch(fail), ', ''],
    twoPhase,
    'falsely reports a lock',
  ),
  sdk(
    'locked-write-is-overtaken',
    ['write/locked-writes', '!keys.some((key) => waiting.has(key))', 'true'],
    twoPhase,
    'before later writes of its name',
  ),
  sdk(
    'locked-key-fails-its-request',
    ['read/value-batches', "error.code === 'ERR_KEYS_LOCKED' && rest.length > 1", 'false'],
    'read/value-batches',
    'do not delay reads',
  ),
  sdk(
    'own-commit-is-forgotten',
    ['transactions/two-phase', "if (place.op !== 'check' && place.machine === 'kv')", 'if (false)'],
    twoPhase,
    'changed name of its own commit',
  ),
  sdk(
    'own-new-name-is-absent',
    ['read/reader', '(put) => put ?? again()', '(put) => put'],
    twoPhase,
    'new name of its own commit',
  ),
  sdk(
    'first-leaves-are-entries',
    ['watch/log-entry', 'stored.record.verdicts![0] !== verdicts.applied) return []', 'false) return []'],
    twoPhase,
    'each write appears once',
  ),
]

const [locks, prepare, decide] = ['transactions/locks', 'transactions/prepare', 'transactions/decide']
const [decisions, secondLeaf] = ['transactions/decisions', 'transactions/second-leaf']

const nodeMutants: readonly UnitMutant[] = [
  server(
    'read-shares-a-begun-barrier',
    [
      'pipeline/consensus/raft-replicator',
      'this.#nextBarrier = undefined\n      void this.#barrier((this.#options.config.leaseMs ?? 0) > 0, barrier)',
      'void this.#barrier(false, barrier).finally(() => (this.#nextBarrier = undefined))',
    ],
    'pipeline/consensus/raft-replicator',
    'a barrier that has begun',
  ),
  ledger(
    'checks-starve-a-write',
    [locks, ' && !(isPrepared && this.#isReserved(key, logTime))', ''],
    locks,
    'blocks new check locks',
  ),
  ledger(
    'lock-without-grant',
    ['plan/bundle', 'isPart && !route.mayLock', 'false'],
    prepare,
    'locking requires the grant',
  ),
  ledger('locks-cost-no-quota', ['plan/bundle', 'isPart ? lockQuotaBytes : 0', '0'], prepare, 'against the quota'),
  ledger(
    'lock-under-old-key-event',
    [prepare, 'descriptor.registry !== registry.head.number', 'false'],
    prepare,
    'the newest key event',
  ),
  ledger(
    'lock-with-far-deadline',
    [prepare, 'descriptor.deadline > logTime + transactionMsMax || ', ''],
    prepare,
    'a deadline within ten seconds',
  ),
  ledger(
    'erasure-with-locks',
    [prepare, 'return locks.admitErasure(logTime)', 'return true'],
    locks,
    'the erasure of a subject waits',
  ),
  ledger(
    'key-event-with-locks',
    ['plan/root-sync', "checkNoLocks(context, 'Key events')", ';'],
    locks,
    'a key event waits for all locks',
  ),
  ledger('second-decision', [decide, 'if (isDecided || ', 'if ('], decide, 'gets one verdict'),
  ledger(
    'lock-ends-over-a-gap',
    [decisions, '!leavesNoGap(leaf, lock)', 'false'],
    decisions,
    'start after a commit release no lock',
  ),
  ledger(
    'decisions-renew-rights',
    [
      decisions,
      'const { before, links } = leaf',
      'const { before, links } = leaf\nlog.sync({ events: [], entries: [], treeSize, heardAt: record.logTime })',
    ],
    decisions,
    'nor renews the attestation',
  ),
  server(
    'opening-group-is-not-halted',
    ['pipeline/groups/running-groups', 'if (this.#stopped) return member.halt()', 'if (this.#stopped) return'],
    'pipeline/groups/doubtful-groups',
    'halts while it opens',
  ),
  server(
    'joining-group-is-not-halted',
    ['pipeline/groups/running-groups', ', ...this.#joining.values()]) member.halt()', ']) member.halt()'],
    'pipeline/groups/doubtful-groups',
    'halts while it joins',
  ),
  server(
    'record-beyond-a-backup',
    ['pipeline/transactions/root-decisions', 'backupPoint.event <= known', 'true'],
    'pipeline/transactions/unlocker',
    'from after a backup',
  ),
  server(
    'move-before-refusal-is-applied',
    ['pipeline/membership/group-move', 'ledger().appliedIndex >= since', 'replicator.status().commitIndex >= since'],
    'pipeline/membership/group-move',
    'which may hold a refusal',
  ),
  server(
    'announcement-is-ignored',
    ['pipeline/root/root-sync', 'if (announcedBackup !== undefined)', 'if (false)'],
    'pipeline/root/backup-attestation',
    'keeps them out of the backup',
  ),
  ledger(
    'stale-group-keeps-locks',
    [
      'plan/bundle',
      'checkKnowsTransactions(context)',
      'checkKnowsTransactions(context)\ncontext.log.checkAttestationAge(logTime)',
    ],
    secondLeaf,
    'in a stale group',
  ),
]

const model = 'test/long/model-known-faults.test.ts'

const trustMutants: readonly UnitMutant[] = [
  sdk(
    'definitions-are-believed',
    ['indexes/stored-definitions', 'equalBytes(definitionsIdOf(all, inherited ?? 0), wanted)', 'true'],
    model,
    'learns no field',
  ),
  sdk(
    'wraps-of-one-replica-are-believed',
    ['keys/envelope-fetcher', 'isFinal?.(error) === true', 'true'],
    model,
    'hide no record',
  ),
  operator(
    'narrowed-client-keeps-its-key',
    ['access/set-grants', '{ client, keysets, recoverable', '{ client, keysets: [], recoverable'],
    model,
    'has lost its grant',
  ),
  server(
    'ended-log-waits-for-no-group',
    ['pipeline/read/later-erasures', 'local !== undefined && here!.every(isKnown)', 'false'],
    'pipeline/read/later-erasures',
    'waits once for a group on this node',
  ),
  server(
    'ended-log-serves-without-a-verdict',
    ['pipeline/read/later-erasures', '(elsewhere.every(isKnown)) return', '(elsewhere.length > 0) return'],
    'pipeline/read/later-erasures',
    'fails if a group gives no verdict',
  ),
]

const interims = 'pipeline/interim/interims'
const signer = 'pipeline/interim/interim-signer'

/**
 * In the order of the invariants in docs/internals/design.md "Interim checkpoints". The simulator catches the first
 * too.
 */
const interimMutants: readonly UnitMutant[] = [
  server(
    'interim-head-is-not-awaited',
    [signer, 'await (head.read()?.size', 'await void (head.read()?.size'],
    interims,
    'before its head is durable',
  ),
  server(
    'replay-passes-the-interim-head',
    [signer, 'if (head?.size !== size) return', 'return'],
    interims,
    'finds another root',
  ),
  server(
    'batch-is-signed-during-the-replay',
    ['pipeline/publish/publisher', 'awaitsReplay?.() === true', 'false'],
    interims,
    'signs no new batch',
  ),
  server(
    'signed-leaf-is-denied',
    ['pipeline/read/reads', 'leaf < interims.signedSize', 'false'],
    interims,
    'does not deny',
  ),
  server(
    'interim-passes-a-key-event',
    [interims, 'publisher.publishedSize < this.#plainFrom', 'false'],
    interims,
    'nothing interim is signed',
  ),
  server(
    'interim-counts-as-published',
    [
      'pipeline/replica',
      'note: () => trail.checkpoint()',
      'note: () => this.#interims.checkpoint?.note ?? trail.checkpoint()',
    ],
    interims,
    'only to a client that asks',
  ),
  sdk(
    'tip-is-not-compared',
    ['trust/interim/tip', 'this.#tree.treeSize > head.treeSize', 'false'],
    'trust/interim/tip',
    'contradicts the tip',
  ),
]

const recovery = mutantsOf('recovery')
const planner = 'rescued-logs/repeats/plan-repeats'

const restoreMutants = [
  recovery(
    'unknown-log-counts-as-newer',
    [planner, 'time === undefined ? undefined : time + 1', 'undefined'],
    planner,
    'exactly the values',
  ),
  recovery('root-log-precedes-no-group', [planner, 'this.#roots.has(log) || ', ''], planner, 'exactly the values'),
]

/** The histories of the model test catch these. */
const recoveryMutants: readonly UnitMutant[] = [
  recovery(
    'lost-append-cuts-the-log',
    [
      'rescued-logs/lost-values',
      'missing.push(each)',
      "if (each.key === undefined) throw log.cut(leaf, 'it is lost')\nmissing.push(each)",
    ],
    model,
    'after a lost append',
  ),
  recovery(
    'backup-is-not-extended',
    [
      'backup/fetch-backup',
      'if (options.isEnough === undefined)',
      'if ((await options.isEnough?.(last.made, () => true)) !== false)',
    ],
    model,
    'beside steady erasures',
  ),
  recovery(
    'dropped-value-forbids-going-back',
    [
      'rescued-logs/rescue-logs',
      'gaps.push(...gapsOfValues(lostValues))',
      `if (until !== undefined && lostValues.length > 0) throw new CipherlogError('ERR_BACKUP_TIME', 'Choose a later time.')
      gaps.push(...gapsOfValues(lostValues))`,
    ],
    model,
    'retention has dropped',
  ),
  recovery(
    'overflow-of-erasures-returns',
    ['restore/carriers', 'isListed ? listable : []', 'listable'],
    model,
    'than its list holds',
  ),
  {
    name: 'restored-group-erases-again',
    // Either the record of the earlier restore or the time of the erasure shows that the copy has it.
    patches: [
      {
        file: 'packages/recovery/src/restore/group/group-erasures.ts',
        find: 'await readRepeated(local.directory, copy.root)',
        replace: 'undefined',
      },
      {
        file: `packages/recovery/src/${planner}.ts`,
        find: 'time === undefined ? undefined : time + 1',
        replace: 'undefined',
      },
    ],
    test: { file: model, title: 'that the cluster has repeated' },
  },
  server(
    'restored-group-trusts-old-verdicts',
    ['pipeline/repair/restored-lineage', 'store.uncheck()', 'store.storeMarks()'],
    model,
    'on a surviving member',
  ),
  recovery(
    'skipped-group-lacks-its-part',
    ['rescued-logs/rescue-logs', 'groups.has(group) && ', ''],
    'rescued-logs/rescue-logs',
    'ended before the bases',
  ),
  recovery('fast-restore-erases-again', [planner, 'this.#roots.has(log) || ', ''], model, 'came before the groups'),
]

const discardedInAudits = 'test/conformance/audit/discarded-bodies.test.ts'
const [abortedOnNodes, lostCopies] = ['pipeline/transactions/aborted-bodies', 'has lost against an erasure']

/** Rules about the bodies of rejected and aborted commands. The simulator catches those of discarded-mutants.ts. */
const discardedMutants: readonly UnitMutant[] = [
  ledger(
    'backup-has-a-rejected-body',
    ['plan/trail-body', '!hasWraps && !heads.some(isLeftOut)', '!hasWraps'],
    'test/promises/model.test.ts',
    lostCopies,
  ),
  recovery(
    'follower-keeps-an-aborted-body',
    ['follow/pruner', 'index.abort(log, prepare, part!.heads)', 'void part'],
    'test/promises/model.test.ts',
    lostCopies,
  ),
  server(
    'backup-has-an-aborted-body',
    ['pipeline/repair/trail-scrubber', 'await this.#aborted.catchUp(trail.store)', 'void trail'],
    abortedOnNodes,
    'without waiting for a round',
  ),
  server(
    'snapshot-lacks-an-open-prepare',
    ['pipeline/retention/edge-as-of', 'open.get(leaf) ?? ', ''],
    abortedOnNodes,
    'edge of a snapshot',
  ),
  ledger(
    'merge-forgets-aborts',
    ['logs/merge-states', 'statePrefixes.aborted, ', ''],
    'transactions/aborted',
    'a merged group',
  ),
  audit(
    'every-prepare-may-be-missing',
    ['erased-bodies', "=== 'aborted'\n", '!== undefined\n'],
    discardedInAudits,
    'in an open prepare',
  ),
]

const identities = ['test/promises/model.test.ts', 'counts once under each secret'] as const

/** Rules about authors and successors. The simulator catches those of successor-mutants.ts. */
const identityMutants: readonly UnitMutant[] = [
  sdk(
    'update-inherits-the-author',
    ['values/kv', '...kept, ...attributionIn(options),', '...kept, ...attributionIn({ ...read, ...options }),'],
    ...identities,
  ),
  sdk(
    'transaction-forgets-its-author',
    ['transactions/attempt', '=== by && this.#attribution', '=== by && {}'],
    ...identities,
  ),
  operator(
    'successor-names-no-predecessor',
    ['theft/replacement', '{ replaces: id }', '{ replaces: undefined }'],
    ...identities,
  ),
  ledger(
    'successor-looks-for-its-own-keys',
    [
      'state/idempotency-keys',
      'keyUse(generation, owner, namespace, key), storedKeyUse',
      'keyUse(generation, client, namespace, key), storedKeyUse',
    ],
    'state/successors',
    'share their idempotency keys',
  ),
  sdk(
    'author-outruns-the-rules',
    ['write/seal-context', ' && isRecord && ', ' && !isRecord && content !== undefined && '],
    'model/attribution',
    'older rules',
  ),
]

const storage = mutantsOf('storage')
const stateStore = 'test/promises/packages/storage/state-store.test.ts'
const erasureMutants: readonly UnitMutant[] = [
  storage(
    'purge-misses-a-replaced-key',
    ['state-store/level-state-store', 'for (const key of replacing) replaced.add(key)', ''],
    stateStore,
    'a later purge',
  ),
  storage(
    'purge-leaves-the-deepest-table',
    ['state-store/level-state-store', 'if (missed.length === 0) return true', 'return true'],
    stateStore,
    'rewrites a table although',
  ),
  server(
    'eraser-never-rests',
    ['pipeline/snapshots/own-snapshots', '(restFactor + 1) * workMs', '0'],
    'pipeline/erase/eraser',
    'a stream of erasures',
  ),
]

export const unitMutants: readonly UnitMutant[] = [
  ...sdkMutants,
  ...appendUnitMutants,
  ...nodeMutants,
  ...trustMutants,
  ...interimMutants,
  ...restoreMutants,
  ...recoveryMutants,
  ...discardedMutants,
  ...erasureMutants,
  ...identityMutants,
]

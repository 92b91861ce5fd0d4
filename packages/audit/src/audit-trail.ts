/**
 * Audits a whole trail offline with only the trust policy. It checks the policy chain and cosignatures, every tile,
 * leaf record, signed byte and body, and replays the log's rules from the genesis to the signed root.
 *
 * There are two passes. The first reads every file and finds changes in single files. The second does not rely on the
 * first: it computes every leaf record from the signed bytes, and must arrive at the signed root.
 */
import {
  CipherlogError,
  concatBytes,
  emptyBytes,
  encode,
  equalBytes,
  invariant,
  refuseUnknownOptions,
  systemClock,
  toHex,
  type OptionsOf,
} from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { VerifyBeside } from '@cipherlog/crypto/signature'
import {
  policyChain as policyChainCodec,
  splitOrigin,
  trustPolicy as trustPolicyCodec,
  type Seen,
  type TrustPolicy,
} from '@cipherlog/format'
import type { Rescue } from '@cipherlog/format/rescue'
import { fillWraps, type State, type StateMachine } from '@cipherlog/machine'
import { createInlineVerifier, type ProofVerifier } from '@cipherlog/proof'
import type { Restores } from '@cipherlog/registry'
import { AcceptedLosses } from './losses/accepted-losses.ts'
import { checkAge, checkpointAge } from './checkpoint-age.ts'
import { CheckpointsOfLogs, openTrustedTree, reportGivenUp, type TrustedTree } from './checkpoints.ts'
import { ErasedBodies } from './erased-bodies.ts'
import { checkFiles, type CheckedFiles } from './files-check.ts'
import { Gaps, type AcceptedGaps } from './losses/gaps.ts'
import {
  auditGroups,
  endsOfGroups,
  openGroupTrails,
  type AuditedGroups,
  type GroupTrails,
} from './groups/group-trails.ts'
import { TransactionCheck } from './groups/transaction-check.ts'
import { newTally, type Collected, type Tally } from './leaf-check.ts'
import { PolicyChainCheck } from './policy-chain-check.ts'
import { replay, type ReplayOptions, type ReplayResult } from './replay.ts'
import type { OlderGeneration, ReplayTools } from './replay-leaf.ts'
import { Remarks, type AuditReport } from './report.ts'
import { explainByLaterLeaves, type LaterAudit } from './running-node/later-leaves.ts'
import { ReplayStore } from './store/replay-store.ts'
import { reportRestores } from './timeline/restores.ts'
import { Timeline } from './timeline/timeline.ts'
import { memoryTables, TableMap } from './store/tables.ts'
import { TrailReader } from './trail-reader.ts'
import type { TrailSource } from './trail-source.ts'
import { watchLog, type AuditWatchers, type Watchers } from './watch.ts'

export interface AuditOptions extends AuditWatchers, AcceptedGaps {
  readonly trustPolicy: TrustPolicy
  /** Default: verifies in this thread, at about 10 ms per proof. The audit does not close it. */
  readonly verifier?: ProofVerifier
  /** Verifies client signatures off this thread, where that is faster. Browsers use `besideByWebCrypto`. */
  readonly signatures?: VerifyBeside
  /** An application's own state machines. They must be the modules that its replicas run. */
  readonly machines?: readonly StateMachine[]
  /**
   * Trails of the generations before a restore, oldest first. The start of the newest generation is computed from them.
   */
  readonly olderGenerations?: readonly TrailSource[]
  /**
   * Trails of the groups of a cluster with many logs, in any order, with those from before a restore. Copy them before the
   * root log's trail, because they build on it. The replay needs the trail of every group.
   */
  readonly groups?: readonly TrailSource[]
  /**
   * Checkpoints that the auditor has verified before. The trail must extend each. One with an `origin` may be of a group or
   * of an older generation, whose trail must then be audited too.
   */
  readonly earlier?: readonly (Seen & { readonly origin?: string | undefined })[]
  /**
   * If false, only the files of every log are checked (signed checkpoint, tree, digests), in a fraction of the time. Bodies may
   * then be missing, and the report is not `complete`.
   */
  readonly replay?: boolean
  /**
   * Returns the present time, in milliseconds since 1970. Give it for files that were read while their node ran, because
   * retention may have dropped bodies after the checkpoint. Without it, only the times in the trail count.
   */
  readonly now?: () => number
  /** The trail is not valid if a quorum signed its checkpoint longer ago than this, in milliseconds, as with `--max-age`. */
  readonly ageMsMax?: number | undefined
  /**
   * The positions of values that you know to be lost, as `origin#leaf.command`. Each becomes a finding instead of a problem. Never
   * take them from the host of the log, because it could then remove any value.
   */
  readonly acceptedLosses?: readonly string[] | undefined
}

export const auditOptions: OptionsOf<AuditOptions> = {
  trustPolicy: trustPolicyCodec,
  verifier: true,
  signatures: true,
  machines: true,
  olderGenerations: true,
  groups: true, // A verified checkpoint can be spread into an entry.
  earlier: {
    treeSize: true,
    rootHash: true,
    origin: true,
    size: true,
    witnesses: true,
    cosignatures: true,
    cosignedAtSeconds: true,
    unknownLines: true,
    rescued: true,
  },
  allowMissingBodies: true,
  allowMissingGenerations: true,
  allowMissingGroups: true,
  replay: true,
  now: true,
  ageMsMax: true,
  acceptedLosses: true,
  onProgress: true,
  onLeaf: true,
  onRemark: true,
}

/**
 * Audits a trail. Every fault of the trail, however hostile, is in the report.
 * @throws {@link CipherlogError} `ERR_AUDIT_SOURCE` if the trail cannot be listed; `ERR_PROOF_*` if the verifier fails;
 *   `ERR_NOT_PUBLISHED` if a running node has zeroed bodies and its newer leaves could not be checked, so try again;
 *   `ERR_INVARIANT` if this software contradicts itself.
 */
export async function auditTrail(source: TrailSource, options: AuditOptions): Promise<AuditReport> {
  refuseUnknownOptions('auditTrail', options, auditOptions)
  return auditInto(new ReplayStore(memoryTables), source, options)
}

/** As {@link auditTrail}, with the tables of a store that no audit has used. */
export async function auditInto(
  store: ReplayStore,
  source: TrailSource,
  options: AuditOptions & Watchers & HeadsOnly & OnBatch,
): Promise<AuditReport> {
  invariant(!store.isKept || options.headsOnly !== true, 'A state without sums must not enter a store that is kept.')
  return (await audit(store, source, options)).report
}

/** A state computed from a trail, for a restore. */
export interface RebuiltState {
  readonly report: AuditReport
  /** The groups that served data, by number, each with its state at the end of its trail. Empty: there is one log. */
  readonly groups: readonly RebuiltGroup[]
  /**
   * The state at the trail's checkpoint; undefined unless the audit was valid and complete. It may lack a quarantine that
   * came after the end of its group.
   */
  readonly state: State | undefined
  /** The trail's encoded policy chain. `Ledger.startGeneration` needs it. */
  readonly policyChain: Uint8Array | undefined
}

/** A group of a cluster with many logs at its checkpoint. */
export interface RebuiltGroup {
  readonly group: Uint8Array
  readonly end: Seen
  /** Log time of the end, milliseconds. */
  readonly logTime: number
  readonly state: State
}

/**
 * Audits a trail and returns the state that it computes. Trails hold no wraps of content keys. They come from a backup,
 * and must have the digest that their writer signed.
 * @param options.only - a group whose state is wanted, and that of the root log. Others may be incomplete.
 * @param options.wrapsOf - returns the wraps of an envelope by its id, 32 bytes.
 * @throws {@link CipherlogError} as `auditTrail`; `ERR_BACKUP_WRAPS` if an envelope's wraps are missing or have another
 *   digest.
 */
export async function rebuildState(
  source: TrailSource,
  options: AuditOptions & {
    readonly wrapsOf: (envelope: Uint8Array) => Promise<Uint8Array | undefined>
    readonly only?: Uint8Array
  },
): Promise<RebuiltState> {
  refuseUnknownOptions('rebuildState', options, { ...auditOptions, wrapsOf: true, only: true } satisfies OptionsOf<
    typeof options
  >)
  return rebuildInto(new ReplayStore(memoryTables), source, options)
}

/**
 * As {@link rebuildState}. The states are tables of the store.
 * @param options.checksOnly - the wraps are checked, and the states stay without them. No erasure would reach a kept store.
 */
export async function rebuildInto(
  store: ReplayStore,
  source: TrailSource,
  options: Parameters<typeof rebuildState>[1] & Unsigned & OnBatch & { readonly checksOnly?: boolean | undefined },
): Promise<RebuiltState> {
  invariant(!store.isKept || options.checksOnly === true, 'Wrapped keys must not enter a store that is kept.')
  const { report, replayed, trusted, groups, wrapDigests } = await audit(store, source, options, true)
  const { only } = options
  const isRestorable = only === undefined ? store.isRestorable : groups?.get(toHex(only))?.result?.isRestorable
  if (!isRestorable || replayed?.state === undefined || trusted === undefined) {
    return { report, groups: [], state: undefined, policyChain: undefined }
  }
  const { state, ledger } = replayed
  const serving = (ledger?.directory?.entries ?? []).flatMap(({ group, successors }): RebuiltGroup[] => {
    const result = groups?.get(toHex(group))?.result
    if (successors !== undefined || result?.state === undefined) return []
    if (only !== undefined && !equalBytes(only, group)) return []
    const { treeSize, logTime } = result.ledger!
    return [{ group, end: { treeSize, rootHash: result.rootHash! }, logTime, state: result.state }]
  })
  const digests = store.scratch.create()
  for (const table of wrapDigests) {
    for await (const [envelope, digest] of table.iterate(emptyBytes)) {
      // A faulty writer may have sent each group other wraps. That must not make the whole backup unusable.
      digests.put(concatBytes(envelope, digest), digest)
      await store.settle()
    }
  }
  // After the hand-over, the root log's state has only stale envelopes: groups may have erased or rewrapped them since.
  for (const each of ledger?.directory === undefined ? [state] : serving.map((group) => group.state)) {
    await fillWraps(options.checksOnly === true ? { ...each, put: () => {} } : each, async (envelope) => {
      const wraps = await options.wrapsOf(envelope)
      if (wraps !== undefined && digests.get(concatBytes(envelope, sha256(wraps))) !== undefined) return wraps
      throw new CipherlogError(
        'ERR_BACKUP_WRAPS',
        `The wraps of envelope ${toHex(envelope)} are ${wraps === undefined ? 'missing' : 'not those that were signed'}; without them its readers could open nothing. Take another backup.`,
        { details: { envelope: toHex(envelope) } },
      )
    })
  }
  return { report, groups: serving, state, policyChain: chainBefore(trusted, trusted.links.length) }
}

interface HeadsOnly {
  /**
   * Reads no ciphertext and no proof. Verdicts are still recomputed, except those that bodies or missing machines decide. No gap is
   * a problem, so the observer must demand the logs that it needs.
   */
  readonly headsOnly?: boolean | undefined
}

type OnBatch = Pick<ReplayTools, 'onBatch'>

interface Unsigned {
  /** The ends of a rescue that this very process has made, and that operators are yet to sign. Never take them from a file. */
  readonly rescue?: Rescue | undefined
  /** No lost value is a problem. The caller must judge the report's `lostValues` itself. */
  readonly passesLosses?: boolean | undefined
}

interface Second {
  /** The bodies of the audit for which this one looks at newer leaves. That audit reports the verdicts on them. */
  readonly first?: ErasedBodies
}

interface Audited extends LaterAudit {
  readonly trusted: TrustedTree | undefined
  readonly replayed: ReplayResult | undefined
  readonly groups: AuditedGroups | undefined
  /** Digests of the wraps of all generations and groups. */
  readonly wrapDigests: readonly State[]
}

async function audit(
  store: ReplayStore,
  source: TrailSource,
  options: AuditOptions & Watchers & Unsigned & HeadsOnly & OnBatch & Second,
  isRebuild = false,
): Promise<Audited> {
  const { trustPolicy, earlier = [], machines = [], olderGenerations = [] } = options
  const { verifier = createInlineVerifier(), signatures, headsOnly, onBatch } = options
  const isFilesOnly = options.replay === false
  const losses = new AcceptedLosses(options.acceptedLosses, options.passesLosses)
  // A broken term is on the log for ever, and must not make every later backup unusable.
  const acceptsEarlyErasure = (position: string) => losses.acceptsRestore(position) || isRebuild
  const tools: ReplayTools = { verifier, signatures, machines, headsOnly, onBatch, acceptsEarlyErasure }
  const remarks = new Remarks(options.onRemark)
  const reader = await TrailReader.open(source, remarks, tools.headsOnly)
  const erased = new ErasedBodies(store.scratch, losses, options.first)
  const [timeline, gaps] = [new Timeline({ counted: new TableMap<true>(store.scratch.create()) }), new Gaps()]
  const collected = { erased, timeline, gaps }
  const tally = newTally(collected)
  const ofLogs = new CheckpointsOfLogs(earlier)
  const ofThisLog = earlier.filter(({ origin }) => origin === undefined)
  const unsigned = [{ start: { rescue: options.rescue, startedAt: 0 } }]
  const trusted = await openTrustedTree(reader, trustPolicy, ofThisLog, ofLogs, { groupStarts: unsigned })
  const restores = { groupStarts: [...(trusted?.policy.groupStarts ?? []), ...unsigned] }
  const wrapDigests: State[] = []
  const generations: Generation[] = []
  let replayed: ReplayResult | undefined
  let groups: AuditedGroups | undefined
  const transactions = new TransactionCheck(store.scratch)
  if (trusted !== undefined) {
    timeline.seeRestores(trusted.policy)
    for (const { start } of trusted.policy.groupStarts) {
      if (start.erasures !== undefined) erased.seeListed(start.generation, start.erasures, start.startedAt)
    }
    // Log time can advance without a leaf, which only the time of the signatures shows.
    erased.retention.seeTime(trusted.checkpoint.cosignedAtSeconds * 1000)
    const { origin, size } = trusted.checkpoint
    const watch = watchLog(options, size, undefined, options.observer?.ofLog(origin, size))
    erased.isBeforeOlderTrails = olderGenerations.length > 0
    noteIfBehind(store, trusted, remarks)
    const files = await checkFiles(reader, trusted, {
      store,
      name: nameOf(trusted),
      tally,
      chain: new PolicyChainCheck(trusted, remarks),
      transactions: transactions.ofRoot(Infinity, trusted.tail?.cosigned),
      onLeaf: watch.files,
    })
    erased.isBeforeOlderTrails = false
    if (!files.sound || isFilesOnly) {
      const message = files.sound
        ? 'Verdicts and sums were not recomputed, as requested, so they rest on the signatures of the cosigners.'
        : 'Files are damaged, so verdicts and sums were not recomputed. Repair the trail from another copy.'
      remarks.finding('not replayed', 'leaf 0', message)
    }
    if (files.sound) {
      const replayRoot = rootReplay(tools, isFilesOnly, tally.hasGroups)
      const trails = await openGroupTrails(options.groups ?? [], remarks, headsOnly)
      const shared = { store, tools, collected, isFilesOnly, ofLogs, watchers: options }
      const ofOlder = { ...shared, trustPolicy, wrapDigests, generations, trails, restores, replayRoot }
      const older = await replayOlder(olderGenerations, trusted, remarks, ofOlder)
      if (older !== 'unavailable') replayed = await replayRoot(reader, trusted, { files, older, onLeaf: watch.replay })
      if (older !== 'unavailable' && replayed !== undefined) {
        groups = await auditGroups(replayed, trails, {
          ...shared,
          remarks,
          // An earlier rescue has no say about the groups that have begun since.
          restores: { groupStarts: unsigned },
          earlier: older?.groups,
          transactions,
        })
        noteWraps(wrapDigests, replayed, groups)
        const { lastLedger: ledger } = replayed
        if (ledger) reportRestores(trusted.policy, ledger.registry, remarks)
        if (ledger) options.observer?.seeEnd({ policy: trusted.policy, ledger })
      }
    }
    ofLogs.reportLeft(remarks)
    if (tally.hasGroups) seeMissingGroups(groups, gaps)
    // A trail that was given and refused has its own problem. After a gap, a rebuild returns no state.
    if (remarks.problemCount === 0 && !isRebuild && headsOnly !== true) gaps.report(remarks, options)
    if (options.ageMsMax !== undefined) {
      const now = options.now?.() ?? systemClock.now()
      checkAge(checkpointAge(trusted.checkpoint.cosignedAtSeconds, now), options.ageMsMax, remarks)
    }
  }
  // In a cluster with many logs, groups may have erased values that are stored in the root log.
  const hasGroups = tally.leaves['checkpoints of groups'] !== undefined
  const isWhole = !hasGroups || [...(groups?.values() ?? [])].every(({ report }) => report.treeSize > 0)
  const lacksTrails = !isWhole || (hasGroups && groups === undefined)
  const areLeavesProven = () =>
    trusted !== undefined && remarks.problems.every(({ code }) => problemsOfProvenLeaves.has(code))
  erased.retention.seeTime(options.now?.() ?? 0)
  // A state is restored at its checkpoint, so no later leaf counts for a rebuild.
  if (!isRebuild && headsOnly !== true && !lacksTrails && areLeavesProven()) {
    await explainByLaterLeaves(erased, remarks, {
      root: source,
      groups: options.groups ?? [],
      hasGroups,
      trustPolicy,
      auditHeads: (root, ofGroups, policy) =>
        audit(new ReplayStore(store.scratch), root, {
          ...secondOptions(options, ofGroups, erased),
          trustPolicy: policy,
        }),
    })
  }
  const erasedCount = options.first === undefined ? erased.finish(remarks, lacksTrails, hasGroups, timeline) : 0
  const counts = groups && transactions.finish(endsOfGroups(replayed!, groups), remarks)
  // A replay that only finds the groups has recomputed too little to count.
  const all = [...generations, { tally, replayed }].map((each) => (isFilesOnly ? { tally: each.tally } : each))
  const found = {
    ...report(trustPolicy, trusted, all, remarks),
    erased: erasedCount,
    ...(erased.losses.lost.length > 0 && { lostValues: erased.losses.lost }),
    ...(counts && { transactions: counts }),
    timeline: areLeavesProven() ? timeline.take(gaps.lacksLogs) : [],
  }
  const results = [replayed, ...[...(groups?.values() ?? [])].map(({ result }) => result)]
  store.isRestorable = found.valid && !isFilesOnly && results.every((result) => result?.isRestorable === true)
  return { report: withGroups(found, groups), trusted, replayed, groups, wrapDigests, erased, hasGroups, lacksTrails }
}

/** The options for an audit of newer trails. The caller's watchers see only its progress. */
function secondOptions(
  options: AuditOptions,
  groups: readonly TrailSource[],
  first: ErasedBodies,
): AuditOptions & HeadsOnly & Second {
  const { trustPolicy, verifier, signatures, machines, olderGenerations, replay, now, acceptedLosses, onProgress } =
    options
  const earlier = [...first.audited].flatMap(([origin, { hasEnded, ...seen }]) => (hasEnded ? [] : { origin, ...seen }))
  const same = {
    trustPolicy,
    verifier,
    signatures,
    machines,
    olderGenerations,
    replay,
    now,
    acceptedLosses,
    onProgress,
  }
  return { ...same, groups, earlier, headsOnly: true, first }
}

/** After any other problem, a host may have invented the entries of the timeline. */
const problemsOfProvenLeaves = new Set(['ERR_AUDIT_PARTIAL', 'ERR_AUDIT_STALE', 'ERR_AUDIT_PERMANENT'])

/** One generation of the root log. */
interface Generation {
  readonly tally: Tally
  readonly replayed?: ReplayResult | undefined
}

type ReplayRoot = (
  reader: TrailReader,
  trusted: TrustedTree,
  options: Omit<ReplayOptions, 'cluster'>,
) => Promise<ReplayResult | undefined>

/** Only a replay of the root log knows the groups. A check of files therefore replays the heads of a root log that has groups. */
function rootReplay(tools: ReplayTools, isFilesOnly: boolean, hasGroups: boolean): ReplayRoot {
  return async (reader, { checkpoint, policy: { cluster } }, { files, older, size, onLeaf }) => {
    const start = { cluster, older, size, onLeaf }
    if (!isFilesOnly) return replay(reader, checkpoint, tools, { ...start, files })
    if (!hasGroups) return undefined
    // A state without sums must not enter a store that is kept.
    const inScratch: CheckedFiles = { ...files, store: new ReplayStore(files.store.scratch) }
    return replay(reader, checkpoint, { ...tools, headsOnly: true }, { ...start, files: inScratch })
  }
}

function seeMissingGroups(groups: AuditedGroups | undefined, gaps: Gaps): void {
  if (groups === undefined)
    return gaps.see('groups', 'No group was checked, because only a replay of all generations can name the groups.')
  const missing = [...groups].filter(([, { report }]) => report.treeSize === 0).map(([id]) => id)
  if (missing.length === 0) return
  gaps.see(
    'groups',
    `The trails of ${missing.length} of ${groups.size} groups are missing, such as that of ${missing[0]}.`,
  )
}

/** The name of a root log in a store. Two restores can have the same origin, but never the same first leaf. */
function nameOf({ policy, signedGenesis }: TrustedTree): string {
  return toHex(sha256(policy.groupStarts.at(-1)?.signed ?? signedGenesis))
}

function noteIfBehind(store: ReplayStore, trusted: TrustedTree, remarks: Remarks): void {
  const { origin, size } = trusted.checkpoint
  const message = store.noteEnd(nameOf(trusted), splitOrigin(origin).generation, size)
  if (message !== undefined) remarks.finding('older than the store', 'checkpoint', message)
}

function noteWraps(digests: State[], log: ReplayResult, groups: AuditedGroups | undefined): void {
  for (const result of [log, ...[...(groups?.values() ?? [])].map((group) => group.result)]) {
    if (result !== undefined) digests.push(result.wrapDigests)
  }
}

interface OlderOptions {
  readonly tools: ReplayTools
  readonly trustPolicy: TrustPolicy
  readonly store: ReplayStore
  readonly wrapDigests: State[]
  readonly trails: GroupTrails
  readonly ofLogs: CheckpointsOfLogs
  readonly restores: Restores
  readonly collected: Collected
  /** Gets each generation that was read. */
  readonly generations: Generation[]
  readonly isFilesOnly: boolean
  readonly replayRoot: ReplayRoot
  readonly watchers: Watchers
}

/**
 * The state at the end of the generation before, computed from its trail and all earlier ones. Each is replayed up to
 * the beginning of the next. Undefined for generation 0. After one that was not replayed, the files of the others are still checked.
 */
async function replayOlder(
  sources: readonly TrailSource[],
  trusted: TrustedTree,
  remarks: Remarks,
  options: OlderOptions,
): Promise<(OlderGeneration & { readonly groups?: AuditedGroups | undefined }) | undefined | 'unavailable'> {
  const starts = trusted.policy.cosignerSets.flatMap(({ groupStart }, link) =>
    groupStart === undefined ? [] : [{ start: groupStart.start, link: link - 1 }],
  )
  let older: (OlderGeneration & { readonly groups?: AuditedGroups | undefined }) | undefined
  let isAvailable = true
  for (const [i, { start, link }] of starts.entries()) {
    const generation = i === 0 ? 0 : starts[i - 1]!.start.generation
    const source = sources[i]
    if (source === undefined) {
      const message = `The trail of generation ${generation} was not provided, so the initial state of generation ${start.generation} and all verdicts since rest on the signatures of operators and cosigners.`
      remarks.finding('older generation not at hand', `generation ${generation}`, message)
      options.collected.gaps.see(
        'generations',
        `The trail of generation ${generation}, from before a restore, is missing.`,
      )
      return 'unavailable'
    }
    const own = new Remarks()
    const transactions = new TransactionCheck(options.store.scratch)
    const trail = { generation, end: start.end, older: isAvailable ? older : ('unavailable' as const), transactions }
    const replayed = await replayOne(source, own, trail, options)
    const { store, tools, trails, wrapDigests, collected, isFilesOnly, ofLogs, watchers } = options
    const groups =
      replayed &&
      (await auditGroups(replayed, trails, {
        remarks: own,
        store,
        tools,
        collected,
        isFilesOnly,
        ofLogs,
        watchers,
        earlier: older?.groups,
        restores: options.restores,
        ends: start.groups,
        transactions,
      }))
    if (groups !== undefined) transactions.finish(endsOfGroups(replayed!, groups), own)
    remarks.include(own, `generation ${generation}, `)
    if (replayed?.lastState === undefined) {
      isAvailable = false
      continue
    }
    noteWraps(wrapDigests, replayed, groups)
    older = {
      state: replayed.lastState,
      isOnTrust: replayed.state === undefined,
      policyChain: chainBefore(trusted, link),
      groups,
    }
  }
  return isAvailable ? older : 'unavailable'
}

interface OlderTrail {
  readonly generation: number
  readonly end: Seen
  readonly older: OlderGeneration | undefined | 'unavailable'
  readonly transactions: TransactionCheck
}

/**
 * Replays one older trail up to the end that the next generation names. Undefined if only its files were checked, and, with
 * remarks, if it does not reach that end.
 */
async function replayOne(
  source: TrailSource,
  remarks: Remarks,
  { generation, end, older, transactions }: OlderTrail,
  options: OlderOptions,
): Promise<ReplayResult | undefined> {
  const { trustPolicy, tools, watchers } = options
  const reader = await TrailReader.open(source, remarks, tools.headsOnly)
  const { start: _, ...anyStart } = trustPolicy
  const policy = generation === trustPolicy.generation ? trustPolicy : { ...anyStart, generation }
  const trusted = await openTrustedTree(reader, policy, [end], options.ofLogs, options.restores)
  if (trusted === undefined) return undefined
  reportGivenUp(trusted.earlier, end.treeSize, trusted.checkpoint.size, remarks)
  const observe = watchers.observer?.ofLog(trusted.checkpoint.origin, end.treeSize)
  const watch = (total: number) => watchLog(watchers, total, `generation ${generation}`, observe)
  const tally = newTally(options.collected, end.treeSize)
  const files = await checkFiles(reader, trusted, {
    store: options.store,
    name: nameOf(trusted),
    tally,
    chain: new PolicyChainCheck(trusted, remarks),
    transactions: transactions.ofRoot(end.treeSize, trusted.tail?.cosigned),
    onLeaf: watch(trusted.checkpoint.size).files,
  })
  const replayed =
    !files.sound || remarks.problemCount > 0 || older === 'unavailable'
      ? undefined
      : await options.replayRoot(reader, trusted, {
          size: end.treeSize,
          files,
          older,
          onLeaf: watch(end.treeSize).replay,
        })
  options.generations.push({ tally, replayed })
  return replayed
}

/** The policy chain up to a link, encoded. */
function chainBefore({ signedGenesis, links }: TrustedTree, link: number): Uint8Array {
  return encode(policyChainCodec, [signedGenesis, links.slice(0, link)])
}

function report(
  trustPolicy: TrustPolicy,
  trusted: TrustedTree | undefined,
  generations: readonly Generation[],
  remarks: Remarks,
): Omit<AuditReport, 'erased' | 'timeline'> {
  const sumOf = (kind: 'leaves' | 'verdicts'): Record<string, number> => {
    const sums: Record<string, number> = {}
    for (const { tally } of generations)
      for (const [name, count] of Object.entries(tally[kind])) sums[name] = (sums[name] ?? 0) + count
    return sums
  }
  const totalOf = (kind: 'leavesReplayed' | 'proofsChecked'): number =>
    generations.reduce((sum, { replayed }) => sum + (replayed?.[kind] ?? 0), 0)
  const valid = trusted !== undefined && remarks.problemCount === 0
  return {
    valid,
    complete: valid && generations.at(-1)!.replayed?.complete === true,
    origin: trusted?.checkpoint.origin,
    cluster: toHex(trustPolicy.cluster),
    treeSize: trusted?.checkpoint.size ?? 0,
    rootHash: trusted === undefined ? undefined : toHex(trusted.checkpoint.rootHash),
    cosignedAt: trusted?.checkpoint.cosignedAtSeconds,
    leaves: sumOf('leaves'),
    verdicts: sumOf('verdicts'),
    leavesReplayed: totalOf('leavesReplayed'),
    proofsChecked: totalOf('proofsChecked'),
    problems: remarks.problems,
    findings: remarks.findings,
  }
}

/** The report of a cluster with many logs: it is complete if every group is. */
function withGroups(report: AuditReport, audited: AuditedGroups | undefined): AuditReport {
  if (audited === undefined) return report
  const groups = [...audited.values()].map((group) => group.report)
  return { ...report, complete: report.complete && groups.every(({ complete }) => complete), groups }
}

/**
 * Replays single leaves through the ledger. Every leaf record, verdict, batch root and state root must be equal, byte
 * for byte.
 *
 * The replay takes only the signed bytes, log index and log time from a leaf, and recomputes and compares everything else.
 * Once it meets a bundle without bodies, as in the public trail of a private cluster, it also takes verdicts and state
 * roots from the leaves, and so trusts the cosigners for them. A replay of heads takes only the verdicts that bodies decide.
 */
import { decode, emptyBytes, encode, equalBytes, invariant, toHex } from '@cipherlog/core'
import { loadBfvEvaluator, type BfvSuiteNumber } from '@cipherlog/crypto/evaluate/bfv'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import type { VerifyBeside } from '@cipherlog/crypto/signature'
import {
  batchRecord,
  bundleIn,
  keepsProof,
  leafKinds,
  leafRecord,
  registryLeaf,
  splitBodies,
  suites,
  unsignedLeaf,
  verdicts,
  zeroedCommands,
  type BatchRecord,
  type CommandBundle,
  type ListedErasures,
} from '@cipherlog/format'
import { followedEvents } from '@cipherlog/format/group-leaves'
import { settleLeaf } from '@cipherlog/format/rescue'
import {
  Ledger,
  type CellEvaluator,
  type ClosedBatch,
  type EntryStamp,
  type Leaf,
  type LedgerOptions,
  type State,
  type StateMachine,
  type Successor,
} from '@cipherlog/machine'
import { checkpointIn, parseTlogProof } from '@cipherlog/merkle/verify'
import { cachedVerifier, type ProofVerifier } from '@cipherlog/proof'
import { openGroupStart } from '@cipherlog/registry'
import { describeDifference } from './difference.ts'
import { announcedBodyBytes, kindOf } from './leaf-check.ts'
import { byTheRules, LeafProblem } from './leaf-problem.ts'
import { checksOf, proofsRemembered, verifyAhead } from './proofs-ahead.ts'
import { rootOfBatch } from './root-of-batch.ts'
import { verifySignaturesAhead } from './signatures-ahead.ts'
import type { LogTables } from './store/replay-store.ts'
import { copyPairs, TableMap } from './store/tables.ts'
import type { TrailLeaf } from './trail-leaves.ts'

/** Adds vectors in this thread. */
const evaluator: CellEvaluator = {
  async add(suite, sum, contributions) {
    if (suite === suites.hpkeXwing || suite === suites.elgamalBjj)
      throw new RangeError(`suite ${suite} takes no evaluator`)
    return (await loadBfvEvaluator(suite)).add(sum, ...contributions)
  },
  async switchKey(suite, keySwitch, sums) {
    return (await loadBfvEvaluator(suite as BfvSuiteNumber)).switchKey(keySwitch, sums)
  },
}

/** The state with which an older generation ends and the next one begins. */
export interface OlderGeneration {
  /** The state at the end of the older generation. The next generation changes it, unless the store is kept. */
  readonly state: State
  /** Its verdicts were taken on trust, so the state lacks values and sums, and the next generation is replayed on trust too. */
  readonly isOnTrust: boolean
  /** The encoded policy chain up to that generation. */
  readonly policyChain: Uint8Array
}

/** A quarantine in the trail, with its log index. */
export interface FoundQuarantine {
  readonly signed: Uint8Array
  readonly logIndex: number
}

/** The tools with which an audit replays all of its logs. */
export interface ReplayTools {
  readonly machines: readonly StateMachine[]
  readonly verifier: ProofVerifier
  /** Verifies signatures off this thread. */
  readonly signatures?: VerifyBeside | undefined
  /** No body is read. */
  readonly headsOnly?: boolean | undefined
  /** Whether the caller knows that the restore at this position has cut the term of a permanent log short. */
  readonly acceptsEarlyErasure?: ((position: string) => boolean) | undefined
  /** Gets the state at each batch record, and where a replay continues. It must not change it. */
  readonly onBatch?: ((batch: ReplayedBatch) => Promise<void> | undefined) | undefined
}

export interface ReplayedBatch {
  readonly ledger: Ledger
  readonly state: State
  readonly rootHash: Uint8Array
}

export interface ReplayStart {
  readonly cluster: Uint8Array
  /** The quarantines of the whole trail. They affect earlier leaves. */
  readonly quarantines: readonly FoundQuarantine[]
  /** Set for a generation above 0. */
  readonly older?: OlderGeneration | undefined
  /** A rescue has added the leaves from this one on. */
  readonly held?: number | undefined
  /** Set for a group. */
  readonly group?: BeginningGroup | undefined
}

/** The initial state of a group. */
export interface BeginningGroup {
  /** Copies the final state of the predecessor into an empty one. @returns the predecessor's record of this group. */
  readonly inherit: (state: State) => Promise<Successor>
  /** For a merged group, the final state of the right predecessor. */
  readonly right?: State | undefined
  /** The signed key events of the root log after a number, up to an attestation. @throws {@link LeafProblem} */
  readonly eventsAfter: (number: number, attestation: Attestation) => Uint8Array[]
}

/** What a `registry` leaf says of the root log. */
export interface Attestation {
  readonly size: number
  readonly rootHash: Uint8Array
  readonly registryHead: BatchRecord['registryHead']
}

/** Nothing is verified here. @throws DecodeError */
export function attestationIn(signed: Uint8Array): Attestation {
  const { rootBatchRecord, tlogProof } = decode(registryLeaf, decode(unsignedLeaf, signed)[0])
  const { size, rootHash } = checkpointIn(parseTlogProof(tlogProof).checkpoint)
  return { size, rootHash, registryHead: decode(batchRecord, rootBatchRecord).registryHead }
}

/** Leaves whose signatures are verified together. */
const signaturesAhead = 64

export class Replay {
  readonly #start: ReplayStart
  readonly #options: LedgerOptions
  /** It has a cache, so that proofs can be verified ahead. */
  readonly #verifier: ProofVerifier
  readonly #signatures: VerifyBeside | undefined
  readonly #onBatch: ReplayTools['onBatch']
  readonly state: State
  #ledger: Ledger | undefined
  /** Leaves that the ledger has made. The trail must have them next. */
  #made: Leaf[] = []
  #rootHash: Uint8Array | undefined
  /** Proofs of leaves below this one have been verified ahead. */
  #lookedTo = 0
  /** Signatures of leaves below this one have been verified ahead. */
  #signedTo = 0
  /** Bodies were missing, so verdicts and state roots are those of the cosigned records. */
  trustsVerdicts: boolean
  /** Leaves whose verdicts were computed. */
  leavesReplayed = 0
  proofsChecked = 0

  /** Roots in hex by tree size, once the log has a directory. Groups refer to them. */
  readonly roots: TableMap<string>
  /** Leaves that are recorded as quarantined, although this trail does not hold their quarantine. */
  readonly quarantinedOnTrust: number[] = []
  /**
   * Those of them that drop a part of a committed transaction. The end of the group does not explain these, because a leader
   * proposes the hand-over only after it has applied every second leaf, and so after their quarantines.
   */
  readonly secondLeavesOnTrust: number[] = []
  /** The leaves with which a restore or a rescue has erased partitions of a permanent log within their term. */
  readonly earlyErasures: { readonly leaf: number; readonly namespace: string; readonly partitions: number }[] = []
  /** SHA-256 of the wraps of each envelope that was applied, by its id. */
  readonly wrapDigests: State

  constructor(
    start: ReplayStart,
    { machines, verifier, signatures, headsOnly, onBatch }: ReplayTools,
    tables: LogTables,
  ) {
    this.#start = start
    this.trustsVerdicts = start.older?.isOnTrust === true
    this.state = tables.state
    this.roots = new TableMap(tables.roots)
    this.wrapDigests = tables.wrapDigests
    this.#options = { evaluator, rootOfBatch, machines, headsOnly }
    this.#verifier = cachedVerifier(verifier, proofsRemembered)
    this.#signatures = signatures
    this.#onBatch = onBatch
  }

  /** Root of the tree up to the last batch record. */
  get rootHash(): Uint8Array | undefined {
    return this.#rootHash
  }

  get ledger(): Ledger | undefined {
    return this.#ledger
  }

  /** Whether this is a group that has handed over. A quarantine that comes after that gets no leaf. */
  get hasEndedGroup(): boolean {
    return this.#start.group !== undefined && this.#ledger?.hasEnded === true
  }

  /** Whether this replay of heads has met a namespace whose verdicts or sums may depend on bodies. */
  get trustsSomeNamespaces(): boolean {
    const namespaces = this.#options.headsOnly === true ? (this.#ledger?.registry.namespaces() ?? []) : []
    return namespaces.some(
      ({ suite, application, circuit }) => suite !== suites.hpkeXwing || (application ?? circuit) !== undefined,
    )
  }

  /** Continues after the batch record with which the tables end. @throws {@link LeafProblem} */
  async resume(rootHash: Uint8Array): Promise<Ledger> {
    await byTheRules(async () => {
      const ledger = await Ledger.open(this.state, this.#options)
      invariant(ledger !== undefined, 'The tables of an earlier replay hold no ledger.')
      for (const { signed, logIndex } of this.#start.quarantines) {
        if (logIndex > ledger.appliedIndex) ledger.lookAhead(signed, logIndex)
      }
      this.#ledger = ledger
    })
    await this.#recordRoot({ size: this.#ledger!.treeSize, rootHash })
    return this.#ledger!
  }

  /** Verifies signatures and proofs of the following leaves together, because that costs less. */
  async lookAhead(run: readonly TrailLeaf[], at: number): Promise<void> {
    const next = run[at]!
    const signatures = this.#signatures
    if (signatures !== undefined && this.#ledger !== undefined && next.index >= this.#signedTo) {
      const soon = run.slice(at, at + signaturesAhead)
      this.#signedTo = next.index + soon.length
      await verifySignaturesAhead(this.#ledger.registry, soon, signatures)
    }
    if (this.#ledger === undefined || this.trustsVerdicts || next.index < this.#lookedTo) return
    if (checksOf(this.#ledger.registry, next).length === 0) return
    this.#lookedTo = next.index + (await verifyAhead(this.#ledger.registry, run.slice(at), this.#verifier))
  }

  /**
   * Replays the next leaf.
   * @param firstBatch - with leaf 0, the record of leaf 1.
   * @throws {@link LeafProblem}; errors of the verifier, which are no fault of the trail.
   */
  async step(leaf: TrailLeaf, firstBatch?: Uint8Array): Promise<Leaf> {
    if (this.#made.length === 0) {
      const ledger = this.#ledger
      this.#made.push(
        ...(await (ledger === undefined ? this.begin(leaf.signed, firstBatch) : this.#make(ledger, leaf))),
      )
    }
    const expected = this.#made.shift()!
    if (!equalBytes(expected.record, leaf.record)) {
      throw new LeafProblem(await byTheRules(() => describeDifference(expected.record, leaf.record)))
    }
    if (!equalBytes(expected.signed, leaf.signed)) {
      throw new LeafProblem('The signed bytes in the pack do not belong to this leaf.')
    }
    if (!this.trustsVerdicts) this.leavesReplayed++
    return expected
  }

  /** The leaves that follow from this one, itself first. */
  async #make(ledger: Ledger, leaf: TrailLeaf): Promise<Leaf[]> {
    const isBatchRecord = kindOf(leaf.record) === leafKinds.batchRecord
    if (isBatchRecord || ledger.batchDue) {
      const recorded = isBatchRecord ? await byTheRules(() => decode(batchRecord, leaf.record)) : undefined
      return [await this.#close(ledger, recorded)]
    }
    const { kind, stamp, recorded } = await byTheRules(() => {
      const { kind, verdicts: recorded = [], ...record } = decode(leafRecord, leaf.record)
      return { kind, stamp: stampOf(ledger, record), recorded }
    })
    const isBundle = kind === leafKinds.commandBundle
    const needsBodies = isBundle && this.#options.headsOnly !== true
    this.trustsVerdicts ||=
      needsBodies && leaf.body === undefined && (await byTheRules(() => announcedBodyBytes(leaf.signed))) > 0
    const onTrust = isBundle && this.trustsVerdicts ? { verdictsOnTrust: recorded } : {}
    const ofHeads = isBundle && !needsBodies ? { recorded } : {}
    await byTheRules(() => this.#trustQuarantine(ledger, leaf, stamp))
    let erased: readonly number[] = []
    const plan = await byTheRules(() => {
      const { signed } = leaf
      const body = kind === leafKinds.registry ? this.#eventsSince(ledger, leaf) : (leaf.body ?? emptyBytes)
      erased = needsBodies && !this.trustsVerdicts ? erasedIn(ledger, signed, body) : []
      const isOfRescue = leaf.index >= (this.#start.held ?? Infinity)
      if ('recorded' in ofHeads) requireVerdicts(bundleIn(signed), recorded)
      const plan = ledger.plan(
        { kind, signed, body, wrapsIncluded: false, erased, isOfRescue, ...onTrust, ...ofHeads },
        stamp,
      )
      if (plan.outcome === 'refused') throw plan.error
      if (plan.outcome === 'duplicate') throw new LeafProblem(`The leaf repeats leaf ${plan.answer.leaf}.`)
      if (plan.opened !== undefined) requireVerdicts(plan.opened.bundle, recorded)
      return plan
    })
    // Some rejections follow a good proof that is gone with its value. The command has no effect, whatever that proof was.
    const left = plan.proofs.filter(
      ({ command }) => !erased.includes(command) || keepsProof(plan.opened!.bundle.heads[command]!, recorded[command]),
    )
    const results = await this.#verifier.verify(left)
    const proofsGood = plan.proofs.map((proof) => !left.includes(proof) || results[left.indexOf(proof)]!)
    this.proofsChecked += left.length
    const made = ledger.apply(kind, plan, proofsGood, stamp)
    this.#noteWraps(leaf, made.verdicts)
    if (kind === leafKinds.settle)
      this.#noteEarly(ledger, leaf.index, decode(settleLeaf, decode(unsignedLeaf, leaf.signed)[0]))
    return [made]
  }

  /** A log begins with two leaves. Only a rescue calls this itself, because a group that no survivor has needs no trail. */
  async begin(signed: Uint8Array, firstBatch?: Uint8Array): Promise<Leaf[]> {
    const { cluster, older, group, quarantines } = this.#start
    const successor = await group?.inherit(this.state)
    if (older !== undefined && older.state !== this.state) await copyPairs(older.state, this.state)
    const { ledger, leaf, closed } = await byTheRules(() => {
      const lacksSums = this.trustsVerdicts || this.#options.headsOnly === true
      const onTrust = lacksSums && firstBatch !== undefined ? decode(batchRecord, firstBatch) : undefined
      if (successor !== undefined) {
        const right = group?.right && { state: group.right }
        return Ledger.startSuccessor(this.state, successor, this.#options, right, { onTrust })
      }
      return older === undefined
        ? Ledger.create(this.state, signed, this.#options)
        : Ledger.startGeneration(this.state, signed, older.policyChain, this.#options, { onTrust })
    })
    if (!equalBytes(ledger.registry.cluster, cluster)) {
      throw new LeafProblem('This is the genesis of another cluster.', 'ERR_AUDIT_GENESIS')
    }
    for (const { signed: quarantine, logIndex } of quarantines) ledger.lookAhead(quarantine, logIndex)
    this.#ledger = ledger
    this.#noteEarly(ledger, 0, successor ? successor.erasures : older && openGroupStart(signed).start.erasures)
    await this.#recordRoot(closed)
    return [leaf, closed.leaf]
  }

  /** The ledger applies such a list unchanged, because a refusal would block a recovery. */
  #noteEarly({ reads }: Ledger, leaf: number, listed: Pick<ListedErasures, 'partitions'> | undefined): void {
    const early = listed?.partitions?.filter(([namespace, id]) => reads.isWithinTerm(namespace, id)) ?? []
    for (const [namespace, { length }] of Map.groupBy(early, ([name]) => name))
      this.earlyErasures.push({ leaf, namespace, partitions: length })
  }

  /** The key events that a group synced with this leaf. Its trail leaves them out, because the root log has them. */
  #eventsSince({ registry }: Ledger, { signed }: TrailLeaf): Uint8Array {
    const events = this.#start.group!.eventsAfter(registry.head.number, attestationIn(signed))
    return events.length === 0 ? emptyBytes : encode(followedEvents, events)
  }

  /**
   * Accepts a leaf that is recorded as quarantined although the trail has no quarantine for it: the checkpoint may not
   * cover the quarantine yet. The report says that the cosigners are trusted here.
   */
  #trustQuarantine(ledger: Ledger, { index, record }: TrailLeaf, { logIndex }: EntryStamp): void {
    const { digest, verdicts: recorded = [] } = decode(leafRecord, record)
    const entry = { index: logIndex, digest }
    if (!recorded.includes(verdicts.quarantined) || ledger.isQuarantined(entry)) return
    ledger.quarantineOnTrust(entry)
    this.quarantinedOnTrust.push(index)
    if (ledger.locks.of(digest) !== undefined) this.secondLeavesOnTrust.push(index)
  }

  #noteWraps({ record, signed }: TrailLeaf, decided: readonly number[]): void {
    if (kindOf(record) !== leafKinds.commandBundle) return
    const { heads } = bundleIn(signed)
    heads.forEach(({ args, wraps }, command) => {
      if (args === undefined || wraps === undefined || decided[command] !== verdicts.applied) return
      this.wrapDigests.put(labelledHash(labels.envelopeId, args), wraps.sha256)
    })
  }

  /** @param recorded - the batch record of the trail; undefined if the trail has a different leaf there. */
  async #close(ledger: Ledger, recorded: BatchRecord | undefined): Promise<Leaf> {
    // The rules close a full batch with its last entry. Any other batch record is an entry of its own.
    const stamp =
      recorded === undefined || ledger.batchDue
        ? { logIndex: ledger.appliedIndex, logTime: ledger.logTime }
        : await byTheRules(() => stampOf(ledger, recorded))
    // The state root of a root log with groups is that of its directory, which needs no bodies.
    const lacksSums = this.trustsVerdicts || (ledger.directory === undefined && this.trustsSomeNamespaces)
    const closed = await ledger.close(stamp, { onTrust: lacksSums ? recorded : undefined })
    if (closed === undefined) throw new LeafProblem('The batch record closes a batch without leaves.')
    await this.#recordRoot(closed)
    // Expired values are removed, because a long trail may have any number of them.
    if (closed.snapshotDue) for await (const _ of ledger.deleteExpired());
    return closed.leaf
  }

  #recordRoot({ size, rootHash }: Pick<ClosedBatch, 'size' | 'rootHash'>): Promise<void> | undefined {
    this.#rootHash = rootHash
    if (this.#ledger?.directory !== undefined) this.roots.set(size, toHex(rootHash))
    return this.trustsVerdicts ? undefined : this.#onBatch?.({ ledger: this.#ledger!, state: this.state, rootHash })
  }
}

/**
 * Commands without a body. The first pass has found out whether each was erased. An application's own machine may decide by
 * its bodies.
 */
export function erasedIn({ registry }: Ledger, signed: Uint8Array, body: Uint8Array): number[] {
  const { heads } = bundleIn(signed)
  const zeroed = zeroedCommands(heads, splitBodies(heads, body, ['ciphertext', 'proof']))
  return zeroed.filter((command) => registry.namespace(heads[command]!.namespace)?.application === undefined)
}

function requireVerdicts({ heads }: CommandBundle, recorded: readonly number[]): void {
  if (heads.length !== recorded.length)
    throw new LeafProblem(`${heads.length} commands have ${recorded.length} verdicts.`)
}

/** Every entry has a log index of its own, and a log time that is not earlier than the one before. */
function stampOf({ appliedIndex, logTime: before }: Ledger, { logIndex, logTime }: EntryStamp): EntryStamp {
  if (logIndex <= appliedIndex) throw new LeafProblem(`Log index ${logIndex} does not follow ${appliedIndex}.`)
  if (logTime < before) throw new LeafProblem(`Log time goes back from ${before} to ${logTime}.`)
  return { logIndex, logTime }
}

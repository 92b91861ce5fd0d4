/**
 * Registry proofs (docs/reference/protocol.md "Registry proof"): before a client seals, it makes sure that it knows the
 * newest registry, without trusting the server that sends it.
 *
 * An inclusion proof shows that an event exists, but not that none follows. So the client folds the chain up to the
 * `registryHead` of the batch record that is the last leaf of a fresh checkpoint. Later events can only stop the
 * client.
 */
import {
  CipherlogError,
  decode,
  equalBytes,
  formatDuration,
  InvariantViolation,
  PolicyError,
  toHex,
  VerificationError,
} from '@cipherlog/core'
import {
  batchRecord as batchRecordCodec,
  type BatchRecord,
  type CosignerSet,
  type Seen,
  type TrustPolicy,
} from '@cipherlog/format'
import { leafHash, verifyConsistency, verifyInclusion } from '@cipherlog/merkle/verify'
import type { VerifiedCheckpoint } from './verify/checkpoint-policy.ts'
import { clusterOfSigned } from './model/genesis.ts'
import { type ChainPosition, checkFollows, decodeKeyEvent, positionAfter } from './events/key-event.ts'
import { changesPolicy, checkEventSignatures, operatorsAfter } from './events/operator-sets.ts'
import { ownCopy } from './model/own-copy.ts'
import { openPolicyChain, type PolicyView, splitView } from './verify/policy-chain.ts'
import { Registry } from './registry.ts'
import { knowsRules, rescueRules } from './model/rules.ts'

/** Bytes of an encoded batch record. */
const batchRecordBytesMax = 1024

/** Which step failed: `details.reason` of `ERR_KEY_UNPROVEN`. */
export type UnprovenReason =
  /** The policy chain or the checkpoint is not valid under the trust policy. */
  | 'checkpoint'
  /** Too few of the quorum's cosignatures are recent. */
  | 'stale'
  /** The batch record is not the checkpoint's last leaf, or not of this group. */
  | 'batch-record'
  /** The batch record was made under rules that this software does not know. */
  | 'rules'
  /** An event is not valid. */
  | 'events'
  /** There are fewer events than the head counts. */
  | 'shortened'
  /** The last event is not the head that the batch record names. */
  | 'head'
  /** The cosigner sets of the policy chain are not those of the events. */
  | 'policy-chain'
  /** The registry is older than the remembered one. */
  | 'went-back'
  /** The tree does not extend the remembered one. */
  | 'consistency'

/**
 * Why no quorum has recent cosignatures, judged by their times: `details.because` of `ERR_KEY_UNPROVEN` with the reason
 * `stale`.
 */
export type StaleCause =
  /** This machine's clock is wrong: a quorum agrees on another time. */
  | 'client-clock'
  /** Replicas sign, but the clocks of too few agree with this machine's clock. */
  | 'replica-clock'
  /** No quorum has signed for a while, or this machine's clock is ahead. */
  | 'no-quorum'
  /** Fewer outside witnesses than the trust policy demands have signed recently. */
  | 'no-witnesses'

/** A client stores this after each proof, one for each origin and so for each generation. */
export interface RememberedRegistry extends Seen {
  /** Number of the newest event. */
  readonly number: number
  /** SHA-256 of its bytes without signatures. */
  readonly digest: Uint8Array
}

export interface RegistryProof {
  /** The signed genesis, then every signed key event in order. */
  readonly events: readonly Uint8Array[]
  /** The note. */
  readonly checkpoint: string
  /** Encoded. */
  readonly policyChain: Uint8Array
  /** Encoded: the last leaf of the checkpoint. */
  readonly batchRecord: Uint8Array
  /** Path from the batch record to the checkpoint's root, 32 bytes each. */
  readonly inclusionProof: readonly Uint8Array[]
  readonly trustPolicy: TrustPolicy
  /** The client's clock, milliseconds. */
  readonly now: number
  /** How far the quorum's cosignature times may lie from the clock, milliseconds; 60,000 online. */
  readonly registryMaxAgeMs: number
  readonly remembered?: RememberedRegistry
  /**
   * The registry of an earlier proof under the same trust policy and policy chain. Only later events are folded,
   * into a copy, because the head's digest covers the whole chain.
   */
  readonly folded?: Registry | undefined
  /**
   * Proves that the checkpoint's tree extends the remembered one. Without it, only number, digest and size are compared
   * with the remembered ones, and the caller must compare the trees.
   */
  readonly consistencyProof?: readonly Uint8Array[]
}

/**
 * Contents of the events beyond the head. The operators signed them, but nothing proves yet that they are on the log.
 */
export interface LaterEvents {
  /** Number of the newest event; the head's number if there is no later event. */
  readonly number: number
  readonly revokedClients: readonly Uint8Array[]
  readonly compromisedVersions: readonly { readonly keyset: Uint8Array; readonly keyEpoch: number }[]
  /**
   * The newest cosigner set among them. There is at most one: the next can be signed only after this one is published.
   */
  readonly cosignerSet: CosignerSet | undefined
}

export interface ProvenRegistry {
  /** Folded up to the proven head. It does not know the leaves and times of single events. */
  readonly registry: Registry
  readonly checkpoint: VerifiedCheckpoint
  /** Its `logTime` is the newest log time known. */
  readonly batchRecord: BatchRecord
  /** A client may stop because of these events, but never continue because of them. */
  readonly laterEvents: LaterEvents
  /** Store this before you use the registry. */
  readonly remember: RememberedRegistry
}

/**
 * Verifies a registry proof.
 * @throws {@link PolicyError} `ERR_KEY_UNPROVEN`; `details.reason` is an {@link UnprovenReason}, `cause` the error
 *   behind it.
 * @throws {@link VerificationError} `ERR_VERIFY_SPLIT_VIEW` if a quorum or the operators signed something that
 *   contradicts the remembered registry. The error holds the evidence: stop, and keep the remembered registry.
 */
export function verifyRegistryProof(proof: RegistryProof): ProvenRegistry {
  const { view, checkpoint } = step('checkpoint', () => {
    const view = openPolicyChain(proof.policyChain, proof.trustPolicy)
    const checkpoint = view.verifyCheckpoint(proof.checkpoint)
    if (checkpoint.origin !== view.origin) {
      throw unproven('checkpoint', 'The checkpoint is of a generation before the newest')
    }
    return { view, checkpoint }
  })
  checkFresh(checkpoint, proof)
  const batchRecord = openLastLeaf(checkpoint, proof)
  const { number, digest } = batchRecord.registryHead
  const { folded, remembered } = proof
  // A replica that is a little behind must not cost a fold from the genesis.
  const known = folded?.eventDigest(number)
  if (known !== undefined && equalBytes(known, digest)) checkNotBack(number, remembered)
  const isFolded =
    folded?.head.number === number && folded.generation === view.generation && equalBytes(folded.head.digest, digest)
  const registry = isFolded ? folded : foldTo(number, view, proof)
  if (!equalBytes(registry.head.digest, digest)) {
    throw unproven('head', `Event ${number} is not the one that the batch record names`)
  }
  if (batchRecord.rulesVersion !== registry.rulesVersion) {
    throw unproven('rules', `Rules ${batchRecord.rulesVersion} are named, the key events set ${registry.rulesVersion}`)
  }
  checkLeaves(number, view, checkpoint.size)
  checkRemembered(registry, checkpoint, proof)
  return {
    registry,
    checkpoint,
    batchRecord,
    laterEvents: step('events', () => readLater(registry, proof.events.slice(number + 1))),
    remember: { number, digest, treeSize: checkpoint.size, rootHash: checkpoint.rootHash },
  }
}

/**
 * Checks that the q-th newest time of every governing set is recent. Times too far ahead do not count. A time names a
 * whole second, so its age is measured from the start of that second.
 */
function checkFresh(
  { cosignatures, cosignedAtSeconds, witnessedAtSeconds }: VerifiedCheckpoint,
  { now, registryMaxAgeMs }: RegistryProof,
): void {
  if (witnessedAtSeconds !== undefined) {
    // Replicas re-sign only their newest checkpoint, so this one grows old while the witnesses are unreachable.
    const ageMs = now - Math.min(witnessedAtSeconds, cosignedAtSeconds) * 1000
    if (ageMs > registryMaxAgeMs) throw notWitnessed(ageMs, registryMaxAgeMs)
  }
  for (const { quorum, timesSeconds } of cosignatures) {
    const times = timesSeconds.map((seconds) => seconds * 1000).filter((time) => time <= now + registryMaxAgeMs)
    const time = times[quorum - 1]
    if (time === undefined || time < now - registryMaxAgeMs) throw stale(quorum, timesSeconds, now, registryMaxAgeMs)
  }
}

function notWitnessed(ageMs: number, maxAgeMs: number): PolicyError {
  return new PolicyError(
    'ERR_KEY_UNPROVEN',
    `The registry is not proven: the newest checkpoint that enough outside witnesses have signed is ${formatDuration(ageMs)} old, at most ${formatDuration(maxAgeMs)} are accepted. Nothing was sealed; look whether the witnesses and a majority of the replicas run.`,
    { details: { reason: 'stale' satisfies UnprovenReason, because: 'no-witnesses' satisfies StaleCause, ageMs } },
  )
}

function stale(quorum: number, timesSeconds: readonly number[], now: number, maxAgeMs: number): PolicyError {
  /** Newest first. A negative age comes from a clock that is ahead of this one. */
  const agesMs = timesSeconds.map((seconds) => now - seconds * 1000)
  const ahead = agesMs.filter((age) => age < -maxAgeMs)
  const recent = agesMs.filter((age) => Math.abs(age) <= maxAgeMs)
  const say = (because: StaleCause, what: string, remedy: string): PolicyError =>
    new PolicyError('ERR_KEY_UNPROVEN', `The registry is not proven: ${what}. Nothing was sealed; ${remedy}.`, {
      details: { reason: 'stale' satisfies UnprovenReason, because, quorum, agesMs },
    })
  if (ahead.length >= quorum) {
    const behind = formatDuration(ahead[quorum - 1]!)
    return say(
      'client-clock',
      `this machine's clock is ${behind} behind those of a quorum`,
      'set it, and keep it by NTP',
    )
  }
  if (ahead.length > 0 && ahead.length + recent.length >= quorum) {
    return say(
      'replica-clock',
      `too few replicas sign with a right clock, and one of them is ${formatDuration(ahead[0]!)} ahead`,
      'set the clocks of the replicas, and keep them by NTP',
    )
  }
  return say(
    'no-quorum',
    `no quorum has cosigned within ${formatDuration(maxAgeMs)} of this clock, the last one did ${formatDuration(agesMs[quorum - 1]!)} ago`,
    "look whether a majority of the replicas runs, and at this machine's clock",
  )
}

/** Opens the batch record. It must be the last leaf, because an earlier one would hide the leaves after it. */
function openLastLeaf({ size, rootHash }: VerifiedCheckpoint, proof: RegistryProof): BatchRecord {
  return step('batch-record', () => {
    verifyInclusion({
      leafIndex: size - 1,
      treeSize: size,
      rootHash,
      leafHash: leafHash(proof.batchRecord),
      proof: proof.inclusionProof,
    })
    const record = decode(batchRecordCodec, ownCopy(proof.batchRecord, batchRecordBytesMax, 'batch record'))
    if (!equalBytes(record.group, proof.trustPolicy.group) || record.firstLeaf + record.leafCount !== size - 1) {
      throw unproven('batch-record', 'The last leaf closes another batch than the checkpoint')
    }
    if (!knowsRules(record.rulesVersion) && record.rulesVersion !== rescueRules) {
      throw unproven('rules', `Rules ${record.rulesVersion} are in effect, install software that knows them`)
    }
    return record
  })
}

/**
 * Folds the chain up to `number`. The leaf of a cosigner set comes from the policy chain, which must hold the same
 * event. If only one of the two chains knows a set, the checkpoint was checked against the wrong signers.
 */
function foldTo(number: number, view: PolicyView, { events, folded }: RegistryProof): Registry {
  if (events.length < number + 1) {
    throw unproven('shortened', `${events.length} events came, genesis included; the log has ${number} after it`)
  }
  return step('events', () => {
    // An equal hash means the same genesis, which the policy chain has checked already.
    if (!equalBytes(clusterOfSigned(events[0]!), view.cluster)) throw unproven('events', 'It is another genesis')
    const continues =
      folded !== undefined &&
      folded.head.number < number &&
      equalBytes(decodeKeyEvent(events[folded.head.number + 1]!).event.previous, folded.head.digest)
    const registry = continues ? folded.copy() : new Registry(view.openedGenesis)
    const starts = view.groupStarts.filter(({ start }) => start.generation > registry.generation)
    const startHere = (): void => {
      while (starts[0]?.start.registryHead.number === registry.head.number) {
        const opened = starts.shift()!
        if (!equalBytes(opened.start.registryHead.digest, registry.head.digest)) {
          throw unproven('policy-chain', `Generation ${opened.start.generation} starts after other events`)
        }
        registry.startGeneration(opened)
      }
    }
    startHere()
    for (const signed of events.slice(registry.head.number + 1, number + 1)) {
      const checked = registry.checkLogged(signed)
      if (checked.kind === 'duplicate') throw unproven('events', `Event ${checked.number} came twice`)
      const { event, digest } = checked
      const policySet = view.cosignerSets.find(
        ({ eventNumber, groupStart }) => eventNumber === event.number && groupStart === undefined,
      )
      const sameEvent = policySet !== undefined && equalBytes(policySet.digest, digest)
      if (sameEvent !== changesPolicy(event.operation) || (policySet !== undefined && !sameEvent)) {
        throw unproven('policy-chain', `The policy chain does not have event ${event.number} as the key events do`)
      }
      registry.applyUnplaced(checked, policySet?.eventLeaf)
      if (policySet !== undefined) registry.noteTransition(policySet.transitionSize!)
      startHere()
    }
    if (starts.length > 0) throw unproven('shortened', 'The head lies before the start of its generation')
    return registry
  })
}

/** Checks that the leaves of the sets up to the head are in the checkpoint's tree, and those of later sets are not. */
function checkLeaves(head: number, { cosignerSets, generation }: PolicyView, size: number): void {
  for (const { eventNumber, eventLeaf, ...set } of cosignerSets) {
    // All leaves of older generations are in their trees.
    if (eventNumber <= head !== (set.generation < generation || eventLeaf < size)) {
      throw unproven(
        'policy-chain',
        `The policy chain misplaces event ${eventNumber}, which cannot be at leaf ${eventLeaf}`,
      )
    }
  }
}

function checkNotBack(number: number, remembered: RememberedRegistry | undefined): void {
  if (remembered === undefined || number >= remembered.number) return
  throw unproven('went-back', `Event ${remembered.number} was proven before, now the newest is ${number}`)
}

/** Checks that neither registry nor tree is older than the remembered one. */
function checkRemembered(
  registry: Registry,
  checkpoint: VerifiedCheckpoint,
  { remembered, trustPolicy, consistencyProof, checkpoint: note, events }: RegistryProof,
): void {
  if (remembered !== undefined) {
    checkNotBack(registry.head.number, remembered)
    if (!equalBytes(registry.eventDigest(remembered.number)!, remembered.digest)) {
      throw new VerificationError(
        'ERR_VERIFY_SPLIT_VIEW',
        `Event ${remembered.number} differs from the one proven before; keep both: they show a fork.`,
        {
          details: {
            number: remembered.number,
            knownDigest: toHex(remembered.digest),
            event: toHex(events[remembered.number]!),
            note,
          },
        },
      )
    }
  }
  const known = remembered ?? (registry.generation === trustPolicy.generation ? trustPolicy.start : undefined)
  if (known === undefined) return
  if (checkpoint.size < known.treeSize) {
    throw unproven(
      'went-back',
      `A tree of ${known.treeSize} leaves was verified before, this one has ${checkpoint.size}`,
    )
  }
  if (checkpoint.size === known.treeSize && !equalBytes(checkpoint.rootHash, known.rootHash)) {
    throw splitView(note, checkpoint, known.rootHash)
  }
  if (consistencyProof === undefined) return
  step('consistency', () =>
    verifyConsistency({
      size1: known.treeSize,
      root1: known.rootHash,
      size2: checkpoint.size,
      root2: checkpoint.rootHash,
      proof: consistencyProof,
    }),
  )
}

/** Checks order and signatures of the remaining events. Nothing is applied. */
function readLater(registry: Registry, events: readonly Uint8Array[]): LaterEvents {
  let position: ChainPosition = registry
  let operators = registry.operatorSet
  /** Keys of clients and nodes that these events have set. */
  const keys = new Map<string, Uint8Array>()
  const revokedClients: Uint8Array[] = []
  const compromisedVersions: { keyset: Uint8Array; keyEpoch: number }[] = []
  let cosignerSet: CosignerSet | undefined
  for (const signed of events) {
    const opened = decodeKeyEvent(signed)
    checkFollows(opened, position)
    checkEventSignatures(opened, operators, {
      client: (id) => keys.get(toHex(id)) ?? registry.client(id)?.publicKey,
      node: (id) => keys.get(toHex(id)) ?? registry.answerKeyOf(id),
    })
    const { operation } = opened.event
    if (operation.type === 'addClient' || operation.type === 'changeClientKey') {
      keys.set(toHex(operation.client), operation.publicKey)
    }
    const members =
      operation.type === 'nodes'
        ? (operation.listed ?? []).map(({ member }) => member)
        : operation.type === 'cosignerSet'
          ? operation.set.members
          : []
    for (const { peerId, answerKey } of members) keys.set(toHex(peerId), answerKey)
    operators = operatorsAfter(operators, opened.event)
    if (operation.type === 'revokeClient') revokedClients.push(operation.client)
    if (operation.type === 'compromiseKeyVersion') {
      compromisedVersions.push({ keyset: operation.keyset, keyEpoch: operation.keyEpoch })
    }
    if (operation.type === 'cosignerSet') cosignerSet = operation.set
    position = positionAfter(opened.eventBytes)
  }
  return { number: position.head.number, revokedClients, compromisedVersions, cosignerSet }
}

/** Runs a step of the proof. An error in it becomes `ERR_KEY_UNPROVEN` with this reason. */
function step<T>(reason: UnprovenReason, action: () => T): T {
  try {
    return action()
  } catch (cause) {
    if (!(cause instanceof CipherlogError) || cause instanceof InvariantViolation) throw cause
    // A fork is passed on as it is: it carries evidence, and a retry is useless.
    if (cause.code === 'ERR_KEY_UNPROVEN' || cause.code === 'ERR_VERIFY_SPLIT_VIEW') throw cause
    throw unproven(reason, cause.message.replace(/\.$/, ''), cause)
  }
}

function unproven(reason: UnprovenReason, what: string, cause?: CipherlogError): PolicyError {
  return new PolicyError(
    'ERR_KEY_UNPROVEN',
    `The registry is not proven: ${what}. Nothing was sealed; ask another replica.`,
    { cause, details: { reason, ...(cause === undefined ? {} : { cause: cause.code }) } },
  )
}

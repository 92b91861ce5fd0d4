/**
 * Verifies the registry and the newest checkpoint of the root log, starting from the pinned genesis. All accepted trees
 * belong to one history ({@link SeenTrees}).
 */
import { CipherlogError, decode, equalBytes, PolicyError, Semaphore, unlessThrown } from '@cipherlog/core'
import type { PublishedCheckpoint } from '@cipherlog/api'
import { batchRecord as batchRecordCodec, type BatchRecord, type TrustPolicy } from '@cipherlog/format'
import { leafHash, tileWidthMax, verifyInclusion } from '@cipherlog/merkle/verify'
import {
  decodeKeyEvent,
  findEventTime,
  openPolicyChain,
  verifyRegistryProof,
  type PolicyView,
  type Registry,
  type VerifiedCheckpoint,
} from '@cipherlog/registry'
import type { TextStore } from '../shell/pinned-trust.ts'
import { checkEventsAhead, checkGenesisAhead } from './check-ahead.ts'
import { folderOf, knownLogs } from './known-logs.ts'
import { provenRecords } from './log-ends.ts'
import type { NodeClient } from './node-client.ts'
import { SeenTrees } from './seen-trees.ts'

/** With BFV keys an event has a megabyte. */
const eventsPerAnswerMax = 32
/** Limits the total size of the key events, which stay in memory. */
const eventsBytesMax = 268_435_456

/** The time for which the operator tools make a key event valid. */
const eventMsMax = 600_000

/** The calls that are made to a node. */
export type ProofSource = Pick<NodeClient, 'checkpoint' | 'keyEvents' | 'trailFile'>

export interface Proven {
  readonly registry: Registry
  readonly policy: PolicyView
  readonly checkpoint: VerifiedCheckpoint
  /** The checkpoint's last leaf. */
  readonly batchRecord: BatchRecord
  /** The signed note. */
  readonly note: string
}

export class RootProof {
  readonly #policy: TrustPolicy
  /** Also holds the trees of groups. */
  readonly trees: SeenTrees
  #proven: Proven | undefined
  /** The node that has shown it. */
  #node: ProofSource | undefined
  #policyChain: Uint8Array | undefined
  /** The log times of the events that were searched for; undefined if no leaf has these signed bytes. */
  readonly #times = new WeakMap<Uint8Array, number | undefined>()
  /** Signed, the genesis first. */
  #events: readonly Uint8Array[] = []
  /** Checks one node at a time, so that the next can reuse the result. */
  readonly #accepting = new Semaphore(1)

  /** @param store - keeps the largest trees between visits. */
  constructor(policy: TrustPolicy, store: TextStore) {
    this.#policy = policy
    this.trees = new SeenTrees(store)
  }

  /** The newest that any node has proven. */
  get proven(): Proven | undefined {
    return this.#proven
  }

  /**
   * When a key event was applied, in milliseconds. Until {@link findTime} has found its leaf, this is an estimate from its
   * deadline, which is usually ten minutes later. Undefined if the event is not verified.
   */
  timeOf(event: number): number | undefined {
    if (event === 0) return this.#proven?.registry.genesis.createdAt
    const signed = this.#events[event]
    return signed && (this.#times.get(signed) ?? decodeKeyEvent(signed).event.notAfter - eventMsMax)
  }

  /**
   * Searches the root logs for the leaf of a key event, once.
   * @returns whether {@link timeOf} has changed.
   * @throws any error of fetching. The caller retries later.
   */
  async findTime(event: number): Promise<boolean> {
    const [signed, proven, node] = [this.#events[event], this.#proven, this.#node]
    if (signed === undefined || proven === undefined || node === undefined || this.#times.has(signed)) return false
    const [current, ...restored] = knownLogs(proven, [], [])
    for (const log of [current!, ...restored.toReversed()]) {
      const trailFile = (path: string) => node.trailFile(log === current ? path : `${folderOf(log.origin)}/${path}`)
      const recordsFrom = async function* (leaf: number) {
        for (let tile = Math.floor(leaf / tileWidthMax); tile * tileWidthMax < log.size; tile++) {
          const records = await provenRecords({ node: { trailFile }, checkpoint: log }, tile)
          yield* records.slice(Math.max(0, leaf - tile * tileWidthMax))
        }
      }
      const time = await findEventTime(signed, { size: log.size, recordsFrom })
      if (time === undefined) continue
      this.#times.set(signed, time)
      return true
    }
    this.#times.set(signed, undefined)
    return false
  }

  /**
   * Verifies what a node has published: signatures, the path of its last leaf, the key events, and that its tree is part of
   * the same history as every other one.
   * @throws CipherlogError that says what is wrong; `ERR_VERIFY_CONSISTENCY` and `ERR_VERIFY_SPLIT_VIEW` with both notes.
   */
  async check(node: ProofSource): Promise<VerifiedCheckpoint> {
    const published = await node.checkpoint(undefined, this.#policy.witnessesRequired > 0)
    return this.#accepting.take(() => this.#accept(node, published))
  }

  async #accept(node: ProofSource, published: PublishedCheckpoint): Promise<VerifiedCheckpoint> {
    const proven = this.#again(published) ?? (await this.#prove(node, published))
    const { checkpoint, policy } = proven
    await this.trees.accept(node, checkpoint, published.checkpoint)
    const last = this.#proven
    const isNewest =
      last === undefined ||
      policy.generation > last.policy.generation ||
      (policy.generation === last.policy.generation && checkpoint.size >= last.checkpoint.size)
    if (isNewest) {
      this.#proven = proven
      this.#node = node
      this.#policyChain = published.policyChain
    }
    return checkpoint
  }

  /** Most answers hold neither new keys nor new cosigners: only the signatures of the checkpoint are verified then. */
  #again({ checkpoint: note, policyChain, lastLeaf, proof }: PublishedCheckpoint): Proven | undefined {
    const known = this.#proven
    if (known === undefined || !equalBytes(policyChain, this.#policyChain!)) return undefined
    const { policy, registry } = known
    const checkpoint = policy.verifyCheckpoint(note)
    const { size: treeSize, rootHash } = checkpoint
    verifyInclusion({ leafIndex: treeSize - 1, treeSize, rootHash, leafHash: leafHash(lastLeaf), proof })
    const batchRecord = decode(batchRecordCodec, lastLeaf, 1024)
    const { number, digest } = batchRecord.registryHead
    const isSame = number === registry.head.number && equalBytes(digest, registry.head.digest)
    return isSame ? { registry, policy, checkpoint, batchRecord, note } : undefined
  }

  async #prove(node: ProofSource, published: PublishedCheckpoint): Promise<Proven> {
    const { checkpoint: note, policyChain, lastLeaf, proof: inclusionProof } = published
    const verify = (events: readonly Uint8Array[]): Proven => {
      const { registry, checkpoint, batchRecord } = verifyRegistryProof({
        events,
        checkpoint: note,
        policyChain,
        batchRecord: lastLeaf,
        inclusionProof,
        trustPolicy: this.#policy,
        // The page shows how old the signatures are, also if nobody signs any more.
        now: 0,
        registryMaxAgeMs: Infinity,
      })
      return { registry, policy: openPolicyChain(policyChain, this.#policy), checkpoint, batchRecord, note }
    }
    const isFirst = this.#events.length === 0
    if (isFirst) await checkGenesisAhead(policyChain)
    const number = this.#signedHead(published)
    // Without a signed head this fails, and says why. Events that no signed head covers are never fetched.
    if (number === undefined) return verify([])
    const events = await eventsUpTo(node, number, this.#events)
    if (isFirst) await checkEventsAhead(events)
    try {
      const proven = verify(events)
      // A node that is behind has fewer.
      if (events.length > this.#events.length) this.#events = events
      return proven
    } catch (error) {
      if (this.#events.length === 0 || !isAboutEvents(error)) throw error
      // The cached events may belong to a different history, for example from before a restore.
      const others = await eventsUpTo(node, number, [])
      const proven = verify(others)
      this.#events = others
      return proven
    }
  }

  /** Number of the newest key event, as the replicas have signed it; undefined if they have not. */
  #signedHead({ checkpoint, policyChain, lastLeaf, proof }: PublishedCheckpoint): number | undefined {
    return unlessThrown(CipherlogError, () => {
      const policy = openPolicyChain(policyChain, this.#policy)
      const { size: treeSize, rootHash, origin } = policy.verifyCheckpoint(checkpoint)
      if (origin !== policy.origin) return undefined
      verifyInclusion({ leafIndex: treeSize - 1, treeSize, rootHash, leafHash: leafHash(lastLeaf), proof })
      return decode(batchRecordCodec, lastLeaf, 1024).registryHead.number
    })
  }
}

/** Whether a registry proof failed because of its key events. */
const isAboutEvents = (error: unknown): boolean =>
  error instanceof PolicyError && ['events', 'head', 'policy-chain'].includes(error.details['reason'] as string)

/** @param known - the events that are already fetched, starting with the genesis. */
async function eventsUpTo(
  node: ProofSource,
  number: number,
  known: readonly Uint8Array[],
): Promise<readonly Uint8Array[]> {
  const events = known.slice(0, number + 1)
  let bytes = events.reduce((sum, { length }) => sum + length, 0)
  while (events.length <= number) {
    const next = await node.keyEvents(events.length, Math.min(eventsPerAnswerMax, number + 1 - events.length))
    for (const event of next) bytes += event.length
    if (next.length === 0 || bytes > eventsBytesMax) {
      throw new PolicyError('ERR_KEY_UNPROVEN', `The node reports ${number} key events but does not return them all.`)
    }
    events.push(...next)
  }
  return events
}

/** The log time that a command would get now. The newest one on the log stands still while nobody writes. */
export const logTimeNow = ({ batchRecord }: Proven): number => Math.max(batchRecord.logTime, Date.now())

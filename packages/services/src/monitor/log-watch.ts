/**
 * Follows a cluster from outside: the root log, and the logs of its groups if there are any. Each is compared with what other
 * replicas show and with what was seen before ({@link followLog}).
 */
import type { TimelineEntry } from '@cipherlog/audit'
import { fromBase64, PolicyError, utf8ToString } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { noteBytesMax } from '@cipherlog/merkle/verify'
import { isLostTree, openPolicyChain, tailOf, type PolicyView } from '@cipherlog/registry'
import { followEvents, type EventsState, type UnreadLeaves } from './followed-events.ts'
import {
  endOf,
  fault,
  followLog,
  logToRead,
  recordingFaults,
  type Faults,
  type KnownLog,
  type SeenLog,
  type View,
  type WatchDepth,
} from './followed-log.ts'
import { followGroups, hasGroups, openGroupList, type GroupReport } from './group-logs.ts'
import type { RemoteTrail } from './remote-trail.ts'

export type { GroupReport, WatchDepth }

/** A replica that answers. */
interface Replica {
  readonly trail: RemoteTrail
  readonly policy: PolicyView
  /** Its newest checkpoint, and the newest that outside witnesses have signed. */
  readonly published: View
  readonly witnessed: View | undefined
  readonly policyChain: Uint8Array
  /** Undefined: the cluster has one log, or this is a copy on a static host. */
  readonly groups: Uint8Array | undefined
}

/** The state that is saved between runs: the root log, and the groups by the origins of their logs. */
export interface WatchState extends SeenLog {
  readonly groups?: Readonly<Record<string, SeenLog>>
  /** Absent until the first run at the depth `events`, which then reads every leaf. */
  readonly events?: EventsState | undefined
}

export interface ReplicaReport {
  readonly url: string
  readonly size?: number
  /** Milliseconds since the Unix epoch. */
  readonly cosignedAt?: number
  /** Size of the newest checkpoint that outside witnesses have signed. */
  readonly witnessedSize?: number
  readonly problem?: string
}

export interface WatchReport {
  /** Undefined: no replica has answered yet. */
  readonly state: WatchState | undefined
  readonly replicas: readonly ReplicaReport[]
  /** Empty in a cluster with one log. */
  readonly groups: readonly GroupReport[]
  /** The cluster has groups, but no replica lists them, so they are not followed. */
  readonly lacksGroups: boolean
  /** What the leaves say that were read for the first time. Report these entries before you save `state`. */
  readonly timeline: readonly TimelineEntry[]
  readonly unread: readonly UnreadLeaves[]
}

export interface LogWatchOptions {
  readonly trails: readonly RemoteTrail[]
  readonly trustPolicy: TrustPolicy
  readonly depth: WatchDepth
  readonly state: WatchState | undefined
}

export class LogWatch {
  readonly #options: LogWatchOptions
  #state: WatchState | undefined
  /** Size of the root log at which it said that there are no groups. */
  #aloneAt: number | undefined

  constructor(options: LogWatchOptions) {
    this.#options = options
    this.#state = options.state
  }

  /**
   * Asks every replica once.
   * @throws VerificationError `ERR_VERIFY_SPLIT_VIEW`, whose `details.evidence` is the text of a file; PolicyError `ERR_POLICY_RESTORED` if a restore has lost what was seen here.
   */
  async look(): Promise<WatchReport> {
    const faults: Faults = new Map()
    const { trustPolicy, depth } = this.#options
    // A host that fails here is asked as a plain trail, and that reports its fault.
    const trails = await Promise.all(
      this.#options.trails.map(
        async (trail) => (await recordingFaults(new Map(), trail.url, () => trail.mirrored())) ?? trail,
      ),
    )
    const asked = await Promise.all(
      trails.map((trail) => recordingFaults(faults, trail.url, () => askReplica(trail, trustPolicy))),
    )
    const replicas = asked.filter((each) => each !== undefined)
    const generation = Math.max(...replicas.map(({ policy }) => policy.generation))
    const present = replicas.filter(({ policy }) => policy.generation === generation)
    const lists = await Promise.all(
      present.map(({ trail, policy, policyChain, groups }) =>
        recordingFaults(faults, trail.url, async () => groups && openGroupList(groups, policy, policyChain)),
      ),
    )
    const shown = present.map(({ trail, policy, published, witnessed }, i) => ({
      trail,
      published,
      others: [witnessed ?? [], lists[i]?.view ?? []].flat(),
      known: () => this.#knownTo(policy),
    }))
    const { groups = {}, events } = this.#state ?? {}
    const root = await followLog(shown, depth, faults)
    if (root !== undefined) this.#state = { ...root, groups, ...(events && { events }) }
    // The newest list names all groups that an older one names. It must belong to the log that was accepted.
    const [list] = lists
      .filter((each) => each !== undefined && each.view.checkpoint.size <= (root?.size ?? 0))
      .toSorted((a, b) => b!.view.checkpoint.size - a!.view.checkpoint.size)
    const followed = list && (await followGroups(list, groups, { trails, trustPolicy, depth }))
    if (followed !== undefined && this.#state !== undefined) this.#state = { ...this.#state, groups: followed.seen }
    const lacksGroups = root !== undefined && list === undefined && (await this.#areGroups(root, present, faults))
    const accepted = root && present.find(({ published }) => published.signed.checkpoint === root.checkpoint)
    const read =
      depth === 'events' && root !== undefined
        ? await followEvents(
            {
              policy: accepted!.policy,
              root: logToRead(root.origin, shown, endOf(root), false),
              groups: followed?.logs ?? [],
              lacksGroups: lacksGroups || followed?.logs.length !== followed?.reports.length,
            },
            events,
          )
        : undefined
    if (read !== undefined) this.#state = { ...this.#state!, events: read.state }
    return {
      state: this.#state,
      replicas: trails.map(({ url }, i) => reportOf(url, asked[i], faults.get(url))),
      groups: followed?.reports ?? [],
      lacksGroups,
      timeline: read?.timeline ?? [],
      unread: read?.unread ?? [],
    }
  }

  /** Whether the root log says that there are groups. */
  async #areGroups({ size }: SeenLog, replicas: readonly Replica[], faults: Faults): Promise<boolean> {
    if (size === this.#aloneAt) return false
    for (const { trail, published } of replicas) {
      if (published.checkpoint.size !== size) continue
      const are = await recordingFaults(faults, trail.url, () => hasGroups(trail, published))
      if (are === false) this.#aloneAt = size
      if (are !== undefined) return are
    }
    return false
  }

  /** The log as it was seen before; undefined if it was never seen, or if a restore has continued it. */
  #knownTo(policy: PolicyView): KnownLog | undefined {
    const state = this.#state
    if (state === undefined) return undefined
    const policyChain = fromBase64(state.policyChain)
    const before = openPolicyChain(policyChain, { ...this.#options.trustPolicy, witnessesRequired: 0 })
    const checkpoint = before.verifyCheckpoint(state.checkpoint)
    if (state.origin === policy.origin) {
      return { view: { checkpoint, signed: { checkpoint: state.checkpoint, policyChain } }, records: state.records }
    }
    // Anybody who has kept an old trail can show it, so that is no alarm.
    if (policy.generation < before.generation) throw fault('shows the log from before a restore that was seen here')
    const next = policy.groupStarts.find(({ start }) => start.oldOrigin === state.origin)
    const [end, tail] = [next?.start.end, tailOf(policy, state.origin)]
    if (
      end === undefined ||
      end.treeSize < state.size ||
      isLostTree(tail, { treeSize: checkpoint.size, rootHash: checkpoint.rootHash })
    ) {
      throw new PolicyError(
        'ERR_POLICY_RESTORED',
        `The cluster was restored from a backup of ${tail?.held ?? end?.treeSize ?? 0} leaves, but this monitor has seen ${state.size}: the later leaves are lost. To accept that, remove the state file, by default audit-watch.json beside the trust policy.`,
        { details: { origin: policy.origin, knownOrigin: state.origin, knownCheckpoint: state.checkpoint } },
      )
    }
    return undefined
  }
}

function reportOf(url: string, replica: Replica | undefined, problem: string | undefined): ReplicaReport {
  const { published, witnessed } = replica ?? {}
  return {
    url,
    ...(published && { size: published.checkpoint.size, cosignedAt: published.checkpoint.cosignedAtSeconds * 1000 }),
    ...(witnessed && { witnessedSize: witnessed.checkpoint.size }),
    ...(problem === undefined ? {} : { problem }),
  }
}

async function askReplica(trail: RemoteTrail, trustPolicy: TrustPolicy): Promise<Replica> {
  // A replica of a cluster with one log answers with an error, and so does one that is unavailable.
  const groups = await recordingFaults(new Map(), trail.url, () => trail.groups())
  const witnessedNote = await trail.get('checkpoint.witnessed', noteBytesMax)
  const note = await trail.get('checkpoint', noteBytesMax)
  // Read last, so that it covers the checkpoints.
  const policyChain = await trail.get('policy-chain', policyChainBytesMax)
  if (note === undefined || policyChain === undefined) {
    throw fault('has published no checkpoint')
  }
  // Outside witnesses sign later than replicas. The relying party decides how many must sign.
  const policy = openPolicyChain(policyChain, { ...trustPolicy, witnessesRequired: 0 })
  const viewOf = (bytes: Uint8Array): View => {
    const text = utf8ToString(bytes)
    const checkpoint = policy.verifyCheckpoint(text)
    if (checkpoint.origin === policy.origin) return { checkpoint, signed: { checkpoint: text, policyChain } }
    throw fault('shows a checkpoint from before the last restore')
  }
  const [published, witnessed] = [viewOf(note), witnessedNote && viewOf(witnessedNote)]
  return { trail, policy, published, witnessed, policyChain, groups }
}

/**
 * The problems that a node can detect. Each part of the server reports its own, and `/findings`, `/readyz`, the status
 * and the metrics all show the same list, so that they cannot disagree.
 */
import type { Readiness } from './node-api.ts'

/** The codes of all problems. A code never changes its meaning. `npm run reference-docs` publishes their comments. */
export type ProblemCode =
  // A replica and its log
  /** The replica is not a member yet, and waits to be added. */
  | 'joining'
  /** The replica is no longer a member. */
  | 'removed'
  /** The replica may have lost log entries from its disk, and is recovering them from the others. */
  | 'in-doubt'
  /** The replica has stopped after a fault. */
  | 'stopped'
  /** The replica has paused before an entry that it could not apply. */
  | 'applying-paused'
  /** This replica has not applied entries that were committed a minute ago. */
  | 'applying-behind'
  /** The replica is replaying its log after a start. */
  | 'replaying'
  /** The replica is installing a snapshot, or has started and has yet to apply what its leader has committed. */
  | 'catching-up'
  /** A log has had no leader for 5 seconds, because too few of its replicas run or reach each other. */
  | 'no-leader'
  /** The log is growing, but no checkpoint has had enough signatures for a minute. */
  | 'publishing-stalled'
  /** The replica is still fetching the older part of the trail. */
  | 'trail-incomplete'
  /** A file of a trail is damaged, and no replica has supplied an intact copy. */
  | 'trail-damaged'
  /** The node has not finished its first check of the trails for lost values. */
  | 'trail-unchecked'
  /** Some values that the log requires are missing from every known copy. */
  | 'values-lost'
  /** Every restore of a log would end at a lost value, even if the operators have accepted the loss. */
  | 'backups-cut'
  /** An erasure has missed a group, and needs to be repeated. */
  | 'erasure-unfinished'
  /** A node outside a group may have a copy of erased data. The erasure waits until you start, repair or remove that node. */
  | 'erasure-waits'
  /** Entries of the write-ahead log are damaged, and the replica is fetching them from its peers. */
  | 'log-damaged'
  /** A follower lacks entries that were committed a minute ago. */
  | 'follower-behind'
  /** Another replica has signed a different root hash from this one. `evidence` has its signed notes. */
  | 'other-root'
  // The members of groups
  /** The replica cannot vote in a group, because its files are missing or damaged. The group tolerates one failure fewer. */
  | 'state-missing'
  /** The replica lacks a part of the history. Stop or replace another node only after this finding has ended. */
  | 'history-missing'
  /** A group still has a member that has left the cluster. Repeat the interrupted command, or move the group. */
  | 'member-gone'
  /** The move of a group has been copying for an hour, or cannot begin. */
  | 'move-slow'
  // Hosts and the network
  /** A replica answers neither this node nor any other. */
  | 'node-down'
  /** A replica sends messages, but does not answer at its address. */
  | 'node-moved'
  /** Two processes use the keys of one replica. */
  | 'node-cloned'
  /** A replica does not answer this node, although other nodes reach it. */
  | 'link-cut'
  /** This replica reaches none of the others. */
  | 'isolated'
  /** The clock of a replica is more than 10 seconds off. */
  | 'clock-wrong'
  /** Two clocks differ, and there is no third clock to show which is wrong. */
  | 'clocks-differ'
  /** The time of a log is ahead of the clocks. The finding is critical if a group rejects writes for that reason. */
  | 'log-time-ahead'
  /** The disk is full, so the logs that need it accept only commands that remove data. */
  | 'disk-full'
  /** The disk will be full within two weeks, has less than 1 GB free, or cannot hold a snapshot. */
  | 'disk-full-soon'
  /** The replica falls behind until its disk has room. */
  | 'waiting-for-space'
  /** Writes to the log take 100 ms on average, writes to the trail or the state take 5 s, or a single write takes 10 s. */
  | 'disk-slow'
  /** A file was damaged within the last day. */
  | 'disk-decays'
  /** The process may open fewer than 4,096 files. */
  | 'files-few'
  /** Some of the node's memory is swapped out. */
  | 'swapped'
  /** systemd reports that the host's clock is not synchronized. */
  | 'clock-free'
  /** Other users of the host can read the node's keys. */
  | 'keys-readable'
  // Outside witnesses
  /** An outside witness signs no checkpoints. Clients that require its signature stop after ten minutes. */
  | 'witness-silent'
  /** An outside witness has signed a different history of this log. `evidence` has the note that it refused. */
  | 'witness-differs'
  // Other services
  /** The archive has failed to store a file, or a read or a deletion there has failed within the last two minutes. */
  | 'archive-fails'
  /** The archive still has the folder of a former node. */
  | 'archive-left'
  /** The last update of the mirror has failed. */
  | 'mirror-fails'
  /** The hardware token that has the node's keys does not sign. */
  | 'token-fails'
  // Deadlines
  /**
   * A key is due for rotation, because of its policy, a nearly full sum or its revocation. The finding is critical once the key takes
   * no writes.
   */
  | 'key-due'
  /** The certificate of the API expires within two weeks. */
  | 'certificate-ends'
  /** A client's grant expires within a week. */
  | 'grant-ends'
  /** The regular backups have stopped. */
  | 'backup-late'
  /** The continuous backup has fallen behind the log. */
  | 'backup-behind'

export type Severity = 'critical' | 'warning' | 'info'

export interface Problem {
  /** The kind of the problem. */
  readonly code: ProblemCode
  /** `critical`: the service is down or in danger. `warning`: a person has to act in time. `info`: it resolves by itself. */
  readonly severity: Severity
  /**
   * The affected part, as pairs of a kind and an id in hex: `replica ID`, `replica ID replica ID` for a link between two
   * replicas, `replica ID group ID`, `group ID`, `keyset ID`, `witness ID`; or `cluster`. Nodes that find the same
   * problem name the same subject.
   */
  readonly subject: string
  /**
   * The description, in lowercase and without a full stop, like a line of the log. `this replica` means the reporting
   * node.
   */
  readonly says: string
  /** The advice to an operator, in the same form. It is absent if the problem resolves by itself. */
  readonly action?: string | undefined
  /** Clients should go to another replica while it lasts. */
  readonly isUnready?: boolean | undefined
  /** It is a finding at once, although others with its code must last a while. */
  readonly isPrompt?: boolean | undefined
  /** Evidence that anyone can verify, such as signed notes. */
  readonly evidence?: readonly string[] | undefined
}

/** A problem that has lasted, as `/findings` shows it. */
export interface Finding extends Omit<Problem, 'isUnready' | 'isPrompt'> {
  /** When this node saw it first, in milliseconds since the Unix epoch. */
  readonly since: number
}

/** The subject for the link between two replicas. Both name it in the same order. */
export const subjectOfTwo = (a: string, b: string): string => `replica ${[a, b].sort().join(' replica ')}`

/** @param api - base URL; empty if unknown. */
export const replicaName = (peerId: string, api: string): string => `replica ${peerId}${api === '' ? '' : ` (${api})`}`

export function sentenceOf({ says, action }: Pick<Problem, 'says' | 'action'>): string {
  return action === undefined ? says : `${says}; ${action}`
}

export function readinessOf(problems: readonly Problem[]): Readiness {
  return { ok: !problems.some(({ isUnready }) => isUnready), reasons: problems.map(sentenceOf) }
}

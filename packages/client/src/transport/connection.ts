/**
 * One replica as the SDK sees it: the interface to the network. {@link file://./node/node-connection.ts} speaks HTTP/2.
 * A browser's transport or a test's twin implements the same calls.
 *
 * All results are attacker-controlled until the caller has verified them. A connection checks types and sizes only.
 * Returned bytes are new plain `Uint8Array`s.
 */
import {
  type CellsQuery,
  type ClientSessions,
  type CommandPlace,
  type EnvelopesQuery,
  type FoundValues,
  type HistoryQuery,
  type KeyHistory,
  type KeyQuery,
  type LeafRange,
  type ListedCells,
  type ListedEnvelopes,
  type ListedValues,
  type ListQuery,
  type Proposal,
  type ProposalAnswer,
  type ProvenCell,
  type PublishedCheckpoint,
  type PublishedGroups,
  type SignedReader,
  type StatusQuery,
  type StoredLeaf,
  type StoredValue,
  type ValuesQuery,
  type WatchedLeaf,
} from '@cipherlog/api'
import { type CipherlogError } from '@cipherlog/core'

export {
  type CellsQuery,
  type ClientSessions,
  type EnvelopesQuery,
  type FoundValues,
  type HistoryQuery,
  type KeyHistory,
  type KeyQuery,
  type ListedCells,
  type ListedEnvelope,
  type ListedEnvelopes,
  type ListedValues,
  type ListQuery,
  type Proposal,
  type ProposalAnswer,
  type ProvenCell,
  type ProvenCommand,
  type ProvenLeaf,
  type PublishedCheckpoint,
  type PublishedGroups,
  type SignedReader,
  type StatusQuery,
  type StoredLeaf,
  type StoredValue,
  type ValuesQuery,
  type WatchedLeaf,
} from '@cipherlog/api'
export type FoundCommand = CommandPlace
export type WatchQuery = LeafRange
export interface RangeQuery extends LeafRange {
  readonly lastLeaf: number
}

export interface DiskStatus {
  readonly sizeBytes: number
  readonly freeBytes: number
  /** Bytes by which it fills a day; undefined in the first hour. */
  readonly growthPerDay?: number | undefined
  /** When it is full at that pace, milliseconds since the Unix epoch; undefined if it does not fill. */
  readonly fullAt?: number | undefined
}

/** What a log took under a keyset's key in use. */
export interface CountedUse {
  /** Lowercase hex. */
  readonly keyset: string
  readonly keyEpoch: number
  readonly entries: number
  /** Of ciphertext. */
  readonly bytes: number
  /** It takes no more, by the rules of the keyset. */
  readonly hasEnded: boolean
}

/** A replica's account of itself. Unsigned: for people and for finding the leader, and never to be trusted. */
export interface ReplicaStatus {
  readonly origin: string
  /** Lowercase hex, as are all ids here. */
  readonly cluster: string
  readonly group: string
  readonly generation: number
  readonly peerId: string
  readonly role: string
  readonly leaderId: string | undefined
  readonly term: number
  readonly commitIndex: number
  readonly appliedIndex: number
  readonly treeSize: number
  readonly publishedSize: number
  readonly registryNumber: number
  /** Milliseconds. */
  readonly logTime: number
  readonly peers: readonly {
    readonly peerId: string
    readonly apiAddress: string
    readonly connected: boolean
    readonly matchIndex: number | undefined
    readonly learner: boolean
    /** `host:port` for other replicas; undefined if it is not known. */
    readonly peersAddress?: string | undefined
  }[]
  readonly mode: string
  readonly trailFrom: number
  /** Generations before a restore whose logs the replica can read out; undefined if its version does not say. */
  readonly olderGenerations?: readonly number[] | undefined
  readonly version: string
  readonly provingKeys: string
  /** Time of the replica's clock when it answered, milliseconds; undefined if its version does not say. */
  readonly clockMs?: number | undefined
  /** The disk that holds its data; undefined if its version does not say. */
  readonly disk?: DiskStatus | undefined
  /** What its log has counted for each key in use, if the query asks for it; undefined or empty if its version does not say. */
  readonly keyUses?: readonly CountedUse[] | undefined
  /** Sentences for an operator, such as which clock is wrong. */
  readonly warnings?: readonly string[] | undefined
}

/**
 * Signs a request once it is known who will get it: called with the {@link Connection.peerKey}, when the other side has
 * proved to hold it.
 */
export type SignRead = (replica: Uint8Array | undefined) => SignedReader

/**
 * Every call rejects with a {@link CipherlogError}. `ERR_UNAVAILABLE` means that the request was never sent. If a
 * proposal may have been sent, a broken connection gives {@link ProposalOutcomeUnknownError}.
 */
/** What a replica says about erased records on its disk. */
export interface ReplicaErasures {
  /** A `signedErasureStatement`; undefined: nothing is gone yet. */
  readonly statement: Uint8Array | undefined
  /** What the next erasure waits for: `checkpoint`, `trail`, `snapshot`, `log` or `state`. Undefined: there is none. */
  readonly step: string | undefined
  readonly leavesDone: number
  readonly leavesTotal: number
}

export interface Connection {
  propose(proposal: Proposal): Promise<ProposalAnswer>
  status(query?: StatusQuery): Promise<ReplicaStatus>
  /** Signed key events `from`, `from + 1`, …; 0 is the signed genesis. */
  keyEvents(from: number, max: number): Promise<Uint8Array[]>
  checkpoint(): Promise<PublishedCheckpoint>
  /** @param generation - of the leaf; default: the newest. */
  receipt(leaf: number, waitMs: number, generation?: number): Promise<Uint8Array>
  /** @param generation - as for `receipt`. */
  leaf(leaf: number, generation?: number): Promise<StoredLeaf>
  /** @param sign - here and below: without it only what is public is answered. */
  value(
    query: { readonly namespace: string; readonly key: Uint8Array; readonly linearizable: boolean },
    sign?: SignRead,
  ): Promise<{ readonly value: StoredValue | undefined; readonly appliedLeafCount: number }>
  /**
   * The newest values of several keys. The method is missing, or rejects with `ERR_UNIMPLEMENTED`, if the replica's
   * version cannot say; so do the next two.
   */
  values?(query: ValuesQuery, sign?: SignRead): Promise<FoundValues>
  /** A page of a kv namespace, in order of stored key. */
  list?(query: ListQuery, sign?: SignRead): Promise<ListedValues>
  /** The commands that wrote or deleted a key, the newest first. */
  history?(query: HistoryQuery, sign?: SignRead): Promise<KeyHistory>
  cell(
    query: { readonly namespace: string; readonly key: Uint8Array },
    sign?: SignRead,
  ): Promise<ProvenCell | undefined>
  /** A page of the cells of a namespace; missing as `values`. */
  cells?(query: CellsQuery, sign?: SignRead): Promise<ListedCells>
  /** A page of the key envelopes of a namespace's keyset; missing as `values`. */
  envelopes?(query: EnvelopesQuery, sign?: SignRead): Promise<ListedEnvelopes>
  /** How far the replica is with removing erased records from its disk. Missing as `values`. */
  erasures?(): Promise<ReplicaErasures>
  envelope(id: Uint8Array, sign?: SignRead): Promise<{ readonly fixed: Uint8Array; readonly wraps: Uint8Array }>
  /**
   * @param number - the session whose last answer is requested too.
   * @param ended - id of an ended log whose sessions are requested, as they were at its end. This log goes on from it.
   */
  session(client: Uint8Array, number?: number, ended?: Uint8Array): Promise<ClientSessions>
  /**
   * The place of the command under an idempotency key; undefined if the replica knows none. The method is missing if
   * its version cannot say.
   */
  findCommand?(query: KeyQuery): Promise<FoundCommand | undefined>
  /** Ends without an error only when `signal` aborts, or at the end of an older generation's log. */
  watch(query: WatchQuery, signal: AbortSignal, sign?: SignRead): AsyncIterable<WatchedLeaf>
  /**
   * The leaves from `fromLeaf` to `lastLeaf`, as far as there are any. If `lastLeaf` is the lower one, the newest comes
   * first. Otherwise the number of the next leaf comes last, without a record. `ERR_UNIMPLEMENTED` if the replica's
   * version cannot do so; the method is missing if that is known.
   */
  readLeaves?(query: RangeQuery, signal: AbortSignal, sign?: SignRead): AsyncIterable<WatchedLeaf>
  /** The logs of the cluster, as the root log names them. The method is missing if the transport knows one log only. */
  groups?(): Promise<PublishedGroups>
  /**
   * The same replica, asked about the log of a group (16 bytes). It shares the connection, and needs no end of its own.
   */
  inGroup?(group: Uint8Array): Connection
  /** A file of the trail, of at most 8,192 bytes (a tile); undefined if the replica has none. */
  tile(path: string): Promise<Uint8Array | undefined>
  /** Raw Ed25519 key that the replica has proven to hold, 32 bytes; undefined if the transport pins none. */
  readonly peerKey: Uint8Array | undefined
  close(): void
}

/** Opens connections. The first call connects. */
export type Dial = (
  /** `https://host:port`. */
  address: string,
  /** Called with the replica's key before anything is sent on a connection. An error ends the connection. */
  checkPeerKey: (key: Uint8Array) => CipherlogError | undefined,
  /**
   * To be called before an answer about a group is handed out, with the number of the newest key event that the group
   * follows. Without that, a backup may have what this client writes and lack what it had read before.
   */
  onSynced?: (event: number) => void,
) => Connection

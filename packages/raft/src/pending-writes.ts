/**
 * Writes that the disk has not acknowledged yet, and the messages that wait for them.
 *
 * Invariant: entries up to `durableIndex` are on disk *with their current content*. A truncation lowers this bound at
 * once, for finished writes and for those under way. So an acknowledgement of overwritten entries does not count for their
 * successors (the ABA problem of etcd's asynchronous storage writes). Writes finish in order.
 */
import { invariant } from '@cipherlog/core'
import { dumpSnapshot, loadSnapshot, type SnapshotDump, type SnapshotMeta } from './membership.ts'
import type { AppendRespMessage, VoteMessage, VoteRespMessage } from './messages.ts'

/** Messages that promise something that was written. */
export type HeldMessage = VoteMessage | VoteRespMessage | AppendRespMessage

interface Write {
  readonly ioId: number
  readonly tick: number
  /** Once this write is durable, the log is durable up to this index. */
  lastIndex: number
  /** The snapshot that this write installs. */
  readonly snapshot: SnapshotMeta | undefined
  /** Messages that depend on this write or an earlier one. */
  held: HeldMessage[]
}

/** Result of a finished write: messages to send, and the newest snapshot that is now installed. */
export interface Completed {
  readonly released: readonly HeldMessage[]
  readonly snapshot: SnapshotMeta | undefined
}

const nothing: Completed = { released: [], snapshot: undefined }

interface WriteDump extends Omit<Write, 'snapshot'> {
  readonly snapshot: SnapshotDump | null
}

export interface WritesDump {
  readonly writes: readonly WriteDump[]
  readonly lastIoId: number
  readonly durableIndex: number
}

export class PendingWrites {
  readonly #writes: Write[] = []
  #lastIoId = 0
  #durableIndex: number

  constructor(durableIndex: number) {
    this.#durableIndex = durableIndex
  }

  get durableIndex(): number {
    return this.#durableIndex
  }

  /** Begins a write after which the log is durable up to `lastIndex`. Returns its id. */
  issue(lastIndex: number, tick: number, snapshot: SnapshotMeta | undefined): number {
    this.#writes.push({ ioId: ++this.#lastIoId, tick, lastIndex, snapshot, held: [] })
    return this.#lastIoId
  }

  /** Keeps `message` until every write issued so far is durable. Returns false if none is under way. */
  hold(message: HeldMessage): boolean {
    const last = this.#writes.at(-1)
    last?.held.push(message)
    return last !== undefined
  }

  /** Records that the log's content changes from `index` on. */
  truncateFrom(index: number): void {
    this.#durableIndex = Math.min(this.#durableIndex, index - 1)
    for (const write of this.#writes) write.lastIndex = Math.min(write.lastIndex, index - 1)
  }

  /** Drops the waiting acknowledgements of entries from `index` on. */
  withdrawFrom(index: number): void {
    for (const write of this.#writes) {
      write.held = write.held.filter((message) => message.type !== 'appendResp' || message.index < index)
    }
  }

  /** Records that write `ioId` and all earlier ones are durable. Ids that were seen before are ignored. */
  complete(ioId: number): Completed {
    invariant(ioId <= this.#lastIoId, 'A write was acknowledged that was never issued', { ioId })
    const [first] = this.#writes
    if (first === undefined || first.ioId > ioId) return nothing
    const released: HeldMessage[] = []
    let snapshot: SnapshotMeta | undefined
    while (this.#writes.length > 0 && this.#writes[0]!.ioId <= ioId) {
      const write = this.#writes.shift()!
      this.#durableIndex = Math.max(this.#durableIndex, write.lastIndex)
      snapshot = write.snapshot ?? snapshot
      for (const message of write.held) released.push(message)
    }
    return { released, snapshot }
  }

  /** Messages that wait for write `ioId` and for no earlier one; none once it is durable. */
  heldBy(ioId: number): readonly HeldMessage[] {
    return this.#writes.find((write) => write.ioId === ioId)?.held ?? []
  }

  /** Tick at which the oldest write under way was issued. */
  get oldestTick(): number | undefined {
    return this.#writes[0]?.tick
  }

  /** Whether a snapshot is being installed. The disk then still holds the old log. */
  get installing(): boolean {
    return this.#writes.some(({ snapshot }) => snapshot !== undefined)
  }

  dump(): WritesDump {
    const writes = this.#writes.map(({ snapshot, held, ...write }) => ({
      ...write,
      snapshot: dumpSnapshot(snapshot),
      held: [...held],
    }))
    return { writes, lastIoId: this.#lastIoId, durableIndex: this.#durableIndex }
  }

  static fromDump({ writes, lastIoId, durableIndex }: WritesDump): PendingWrites {
    const twin = new PendingWrites(durableIndex)
    twin.#lastIoId = lastIoId
    for (const { snapshot, held, ...write } of writes) {
      twin.#writes.push({ ...write, snapshot: loadSnapshot(snapshot), held: [...held] })
    }
    return twin
  }
}

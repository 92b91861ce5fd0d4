/**
 * Writes trail and state to disk after the answers were given. Both can be computed again from the WAL. They are
 * written at batch records only, when no batch is open: first the trail, then the database in one atomic write. A trail
 * is therefore never shorter than its database says.
 *
 * Batches that close during a write share the next one. The waiting bytes are bounded: {@link backpressure} holds the apply
 * loop back when the disk is slower.
 */
import type { StateStore, TrailStore } from '@cipherlog/storage'

/** Bytes of leaves and bodies that may be applied during a write. Above this limit, applying waits for the write. */
const behindBytesMax = 64 * 1024 * 1024

/** Above this many unwritten bytes of leaves and bodies, a batch is written even if it could wait. */
const waitingBytesMax = behindBytesMax / 4

/** A batch record, by the size of the tree and the log entry that closed it. */
export interface PersistedPosition {
  readonly treeSize: number
  readonly logIndex: number
}

export interface PersistenceOptions {
  readonly trail: Pick<TrailStore, 'flush'>
  readonly state: Pick<StateStore, 'checkpoint' | 'persist'>
  /** The positions of ledger and trail if they are at a batch record; undefined within a batch. */
  readonly atBatchRecord: () => PersistedPosition | undefined
  /** State and trail as of this position are on disk. */
  readonly onPersisted: (position: PersistedPosition) => void
  readonly onFatal: (error: unknown) => void
  readonly behindBytesMax?: number
}

export class Persistence {
  readonly #options: PersistenceOptions
  #working: Promise<void> | undefined
  /** Whether the state is to be written at the next opportunity. */
  #due = false
  #behindBytes = 0
  #stopped = false

  constructor(options: PersistenceOptions) {
    this.#options = options
  }

  /** A leaf was handed to the trail. */
  leaf(bytes: number): void {
    this.#behindBytes += bytes
  }

  /**
   * The ledger has closed a batch. Must be called before the next entry is applied.
   * @param canWait - the batch may share the write of a later one.
   */
  closed(canWait = false): void {
    this.#due ||= !canWait || this.#behindBytes > waitingBytesMax
    this.#start()
  }

  /** Resolves when applying may continue. Undefined if it need not wait. */
  backpressure(): Promise<void> | undefined {
    return this.#behindBytes > (this.#options.behindBytesMax ?? behindBytesMax) ? this.#working : undefined
  }

  /** Begins no further write. */
  stop(): void {
    this.#stopped = true
  }

  /** Resolves when no write is in progress. */
  async idle(): Promise<void> {
    while (this.#working !== undefined) await this.#working
  }

  #start(): void {
    const { state, atBatchRecord, onFatal } = this.#options
    if (this.#working !== undefined || !this.#due || this.#stopped) return
    const position = atBatchRecord()
    // Within a batch nothing is written. Its record will start the write.
    if (position === undefined) return
    this.#due = false
    this.#behindBytes = 0
    this.#working = this.#persist(state.checkpoint(), position).then(
      () => {
        this.#working = undefined
        this.#start()
      },
      (error: unknown) => {
        this.#working = undefined
        this.#stopped = true
        onFatal(error)
      },
    )
  }

  async #persist(batch: ReturnType<StateStore['checkpoint']>, position: PersistedPosition): Promise<void> {
    const { trail, state, onPersisted } = this.#options
    await trail.flush({ sync: true })
    await state.persist(batch)
    onPersisted(position)
  }
}

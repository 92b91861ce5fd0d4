/**
 * Collects the contents of the next `Ready`. Like etcd, the view keeps writes and messages until the host asks for them.
 * A new object takes over after each `Ready`.
 */
import {
  type HardState,
  isEmptyHardState,
  type Message,
  type ReadState,
  type Ready,
  type Snapshot,
  type SoftState,
} from './types.ts'

/** The states that a `Ready` contains when they have changed. */
export interface States {
  readonly soft: SoftState
  readonly hard: HardState
}

export class NextReady {
  readonly messages: Message[] = []
  /** Messages that depend on the next write and are handed out with it. */
  readonly afterAppend: Message[] = []
  readonly readStates: ReadState[] = []
  snapshot: Snapshot | undefined
  /** The first entry that the host has not been given to write. */
  nextUnstable: number
  /** The states that the host was last told. */
  readonly #told: States

  constructor(nextUnstable: number, told: States) {
    this.nextUnstable = nextUnstable
    this.#told = told
  }

  /** Whether there is anything for the host, apart from committed entries. */
  isNeeded({ soft, hard }: States, lastIndex: number): boolean {
    return (
      !sameSoft(soft, this.#told.soft) ||
      (!isEmptyHardState(hard) && !sameHard(hard, this.#told.hard)) ||
      this.snapshot !== undefined ||
      this.messages.length + this.afterAppend.length + this.readStates.length > 0 ||
      this.nextUnstable <= lastIndex
    )
  }

  /** The states that have changed since the last `Ready`. A new term or vote must be synced. */
  changes({ soft, hard }: States): Pick<Ready, 'softState' | 'hardState' | 'mustSync'> {
    const told = this.#told
    return {
      ...(sameSoft(soft, told.soft) ? {} : { softState: soft }),
      ...(sameHard(hard, told.hard) ? {} : { hardState: hard }),
      mustSync: hard.vote !== told.hard.vote || hard.term !== told.hard.term,
    }
  }
}

const sameSoft = (a: SoftState, b: SoftState): boolean => a.lead === b.lead && a.raftState === b.raftState
const sameHard = (a: HardState, b: HardState): boolean =>
  a.term === b.term && a.vote === b.vote && a.commit === b.commit

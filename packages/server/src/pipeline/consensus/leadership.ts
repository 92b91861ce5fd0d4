/** The leadership of the group: since when this replica leads, transfers, and listeners for changes. */
import { NotLeaderError } from '@cipherlog/core'
import type { Leadership } from '../../replicator.ts'
import { transferFailed, type TransferFailure } from './outcomes.ts'

interface Transfer {
  readonly to: string
  readonly resolve: () => void
  readonly reject: (error: unknown) => void
}

export class LeadershipTracker {
  readonly #listeners: ((leadership: Leadership) => void)[] = []
  #hasChanged = false
  #transfer: Transfer | undefined
  /** The first index of this replica's term as leader; undefined if it does not lead. */
  since: number | undefined

  onChange(listener: (leadership: Leadership) => void): void {
    this.#listeners.push(listener)
  }

  /** Role, term or leader have changed. Listeners are called at the next {@link announce}. */
  changed(): void {
    this.#hasChanged = true
  }

  announce(leadership: () => Leadership): void {
    if (!this.#hasChanged) return
    this.#hasChanged = false
    const { role, term, leaderId } = leadership()
    for (const listener of this.#listeners) listener({ role, term, leaderId })
  }

  /** @param ask - asks the core, which answers by {@link transferred} or {@link transferFailed}. */
  transfer(to: string, ask: () => void): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#transfer?.reject(transferFailed('superseded'))
      this.#transfer = { to, resolve, reject }
      ask()
    })
  }

  transferred(): void {
    this.#transfer?.resolve()
    this.#transfer = undefined
  }

  transferFailed(to: string, reason: TransferFailure): void {
    if (this.#transfer?.to !== to) return
    this.#transfer.reject(transferFailed(reason))
    this.#transfer = undefined
  }

  abortAll(): void {
    this.since = undefined
    this.#transfer?.reject(new NotLeaderError(undefined))
    this.#transfer = undefined
  }
}

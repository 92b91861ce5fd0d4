/**
 * Encrypts amounts and proves their range, for the circuits without a set-up: in the calling thread, or in worker threads.
 *
 * Amounts that wait are proven in groups, and a group's results are handed over together. They then share a bundle, and
 * replicas check them in one batch.
 *
 * Invariant: results are handed over in the order of the calls.
 */
import { CipherlogError, sleep, type Random, type TimedClock } from '@cipherlog/core'
import type { AmountStatement, ProvenAmount } from '@cipherlog/crypto/zk'
import { importProvingThreads } from '#runtime'
import type { ProvingThreads } from '../node/proving-threads.ts'
import type { ProveStage } from './prover.ts'

/** Larger batches are hardly cheaper to check, and their first amount waits longer. */
const groupMax = 32
export const proofThreadsMax = 64

export interface AmountToProve extends AmountStatement {
  readonly amount: number
}

export interface RangeProverOptions {
  /** 0 proves in the calling thread. */
  readonly threads: number
  readonly clock: TimedClock
  /** For the calling thread. Worker threads use the system's randomness. */
  readonly random: Random
}

interface Pending extends PromiseWithResolvers<ProvenAmount> {
  readonly job: AmountToProve
}

export class RangeProver {
  readonly #options: RangeProverOptions
  /** Calls without a result, and those among them that no thread has begun. */
  readonly #unsettled = new Set<Pending>()
  readonly #waiting = new Set<Pending>()
  #running = 0
  #handedOver: Promise<void> = Promise.resolve()
  #threads: Promise<ProvingThreads> | undefined
  #isClosed = false

  constructor(options: RangeProverOptions) {
    const { threads } = options
    if (!Number.isInteger(threads) || threads < 0 || threads > proofThreadsMax) {
      throw new RangeError(`proofThreads must be a whole number from 0 to ${proofThreadsMax}`)
    }
    this.#options = options
  }

  /** @throws CipherlogError `ERR_PROVE_ABORTED`, `ERR_PROVE_CLOSED`, `ERR_PROVE_FAILED` */
  async prove(
    job: AmountToProve,
    signal?: AbortSignal,
    onProgress?: (stage: ProveStage) => void,
  ): Promise<ProvenAmount> {
    if (this.#isClosed) throw closed()
    if (signal?.aborted === true) throw aborted(signal)
    const pending: Pending = { job, ...Promise.withResolvers() }
    const abort = (): void => pending.reject(aborted(signal!))
    signal?.addEventListener('abort', abort)
    try {
      this.#unsettled.add(pending)
      this.#waiting.add(pending)
      // Calls of the same tick form one group.
      queueMicrotask(() => this.#dispatch())
      onProgress?.('proving')
      return await pending.promise
    } finally {
      signal?.removeEventListener('abort', abort)
      this.#unsettled.delete(pending)
      this.#waiting.delete(pending)
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#waiting.clear()
    for (const { reject } of this.#unsettled) reject(closed())
    await (await this.#threads)?.close()
  }

  #dispatch(): void {
    const lanes = Math.max(1, this.#options.threads)
    const size = Math.min(groupMax, Math.ceil(this.#waiting.size / lanes))
    while (this.#running < lanes && this.#waiting.size > 0) {
      const group = [...this.#waiting].slice(0, size)
      for (const pending of group) this.#waiting.delete(pending)
      this.#running++
      const proving = Promise.allSettled([this.#proveAll(group)]).finally(() => {
        this.#running--
        this.#dispatch()
      })
      this.#handedOver = this.#handedOver.then(async () => {
        const [outcome] = await proving
        for (const [i, { resolve, reject }] of group.entries()) {
          if (outcome.status === 'fulfilled') resolve(outcome.value[i]!)
          else reject(outcome.reason)
        }
      })
    }
  }

  async #proveAll(group: readonly Pending[]): Promise<ProvenAmount[]> {
    const { threads, clock, random } = this.#options
    if (threads > 0) {
      this.#threads ??= importProvingThreads().then(({ ProvingThreads }) => new ProvingThreads())
      return (await this.#threads).prove(group.map(({ job }) => job))
    }
    const { babyJubjub, proveAmount } = await import('./zk-provers.ts')
    const proven: ProvenAmount[] = []
    for (const { job } of group) {
      // The event loop gets a turn between two proofs.
      if (group.length > 1) await sleep(clock, 0)
      if (this.#isClosed) throw closed()
      proven.push(proveAmount(babyJubjub(), job, job.amount, random))
    }
    return proven
  }
}

function aborted(signal: AbortSignal): CipherlogError {
  return new CipherlogError('ERR_PROVE_ABORTED', 'The caller aborted the proof; nothing was sent.', {
    cause: signal.reason,
  })
}

function closed(): CipherlogError {
  return new CipherlogError(
    'ERR_PROVE_CLOSED',
    'This log handle was closed before the proof was made; nothing was sent.',
  )
}

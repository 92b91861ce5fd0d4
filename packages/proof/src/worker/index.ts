/**
 * A verifier on `node:worker_threads` with mcl in each thread. So proofs never block the event loop, on which a leader
 * sends its heartbeats. Node only; browsers use `createInlineVerifier`.
 */
import { Worker } from 'node:worker_threads'
import { CipherlogError, DecodeError, InvariantViolation, refuseUnknownOptions } from '@cipherlog/core'
import { groupByKey, inOrder } from '../grouping.ts'
import { batchProofsMax } from '../groth16/engine.ts'
import { closedError, type ProofVerifier } from '../verifier.ts'
import type { ThreadAnswer, ThreadJob } from './messages.ts'

export interface WorkerVerifierOptions {
  /** Threads, 1 to 64; each takes about 30 MB. One keeps up with about 500 proofs a second in batches. */
  readonly threads: number
}

/** Checks that may wait at once: 64 full bundles. Admission keeps a node far below that. */
const checksPendingMax = 64 * batchProofsMax
/** Smaller batches are not split over threads, because the final exponentiation would dominate. */
const batchProofsMin = 8

/**
 * Starts the threads and waits until each has passed its self-test.
 * @throws {@link InvariantViolation} if a self-test fails, {@link CipherlogError} `ERR_PROOF_WORKER` if a thread dies.
 */
export async function createWorkerVerifier(options: WorkerVerifierOptions): Promise<ProofVerifier> {
  refuseUnknownOptions('createWorkerVerifier', options, { threads: true })
  const verifier = createLazyVerifier({ threads: options.threads })
  try {
    await verifier.ready()
  } catch (error) {
    await verifier.close()
    throw error
  }
  return verifier
}

/**
 * Starts the threads at the first check, because each costs half a second of CPU and most logs have no proofs. A thread still
 * answers only after its self-test. The errors of {@link createWorkerVerifier} come from `verify` or `ready`.
 */
export function createLazyVerifier({ threads }: WorkerVerifierOptions): Required<ProofVerifier> {
  if (!Number.isInteger(threads) || threads < 1 || threads > 64)
    throw new RangeError(`a verifier has 1 to 64 threads, not ${threads}`)
  const pool = new Pool(threads)
  let checksPending = 0
  return {
    ready: () => pool.ready(),
    async verify(checks, options = {}) {
      refuseUnknownOptions('verify', options, { stopAtFirstFailure: true })
      if (checks.length === 0) return []
      if (checksPending + checks.length > checksPendingMax) {
        throw new CipherlogError(
          'ERR_PROOF_BUSY',
          `${checksPending} proofs are already queued; try again when they are done.`,
        )
      }
      checksPending += checks.length
      try {
        const stopAtFirstFailure = options.stopAtFirstFailure ?? false
        const share = Math.ceil(checks.length / threads)
        const groups = groupByKey(checks, Math.min(batchProofsMax, Math.max(batchProofsMin, share)))
        const answers = await Promise.all(
          groups.map(({ kind, verificationKey, items }) =>
            pool.run({
              kind,
              verificationKey: new Uint8Array(verificationKey),
              items: items.map(({ statement, proof }) => ({
                statement: new Uint8Array(statement),
                proof: new Uint8Array(proof),
              })),
              stopAtFirstFailure,
            }),
          ),
        )
        return inOrder(checks.length, groups, answers, stopAtFirstFailure)
      } finally {
        checksPending -= checks.length
      }
    },
    close: () => pool.close(),
  }
}

interface Pending {
  readonly job: ThreadJob
  readonly resolve: (answers: readonly boolean[]) => void
  readonly reject: (error: Error) => void
}

interface Thread {
  readonly worker: Worker
  /** Settles when the thread has passed its self-test or has died. */
  readonly started: Promise<void>
  running: Pending | undefined
  idle: boolean
}

/** First in, first out, with one job per thread at a time. If a thread dies, the whole pool fails permanently. */
class Pool {
  readonly #size: number
  readonly #threads: Thread[] = []
  readonly #queue: Pending[] = []
  #failure: Error | undefined

  constructor(size: number) {
    this.#size = size
  }

  async ready(): Promise<void> {
    this.#startAll()
    await Promise.all(this.#threads.map((thread) => thread.started))
  }

  run(job: ThreadJob): Promise<readonly boolean[]> {
    return new Promise((resolve, reject) => {
      this.#startAll()
      this.#queue.push({ job, resolve, reject })
      this.#dispatch()
    })
  }

  async close(): Promise<void> {
    this.#fail(closedError())
    await Promise.all(this.#threads.map((thread) => thread.worker.terminate()))
  }

  #startAll(): void {
    if (this.#failure !== undefined) throw this.#failure
    while (this.#threads.length < this.#size) this.#threads.push(this.#start())
  }

  #start(): Thread {
    // The sources end in .ts, the built package in .js.
    const file = import.meta.url.endsWith('.ts') ? './thread.ts' : './thread.js'
    // The process's own options (a script by --eval, a debugger) must not apply to the thread.
    const worker = new Worker(new URL(file, import.meta.url), { name: 'cipherlog-proof', execArgv: [] })
    const started = Promise.withResolvers<void>()
    // ready() reports a failed start, and run() a later failure.
    started.promise.catch(() => {})
    const thread: Thread = { worker, started: started.promise, running: undefined, idle: false }
    const die = (error: Error) => {
      this.#fail(error)
      started.reject(this.#failure)
    }
    worker.on('message', (message: ThreadAnswer) => {
      const { running } = thread
      thread.running = undefined
      thread.idle = true
      if (message.type === 'ready') started.resolve()
      else if (message.type === 'answers') running?.resolve(message.answers)
      else running?.reject(toError(message))
      this.#dispatch()
    })
    worker.on('error', (cause: Error) =>
      die(
        (cause as { code?: unknown }).code === 'ERR_INVARIANT'
          ? new InvariantViolation(cause.message)
          : new CipherlogError('ERR_PROOF_WORKER', 'A verifier thread failed; restart the process.', { cause }),
      ),
    )
    worker.on('exit', (exitCode) =>
      die(new CipherlogError('ERR_PROOF_WORKER', `A verifier thread ended (${exitCode}); restart the process.`)),
    )
    return thread
  }

  #dispatch(): void {
    for (const thread of this.#threads) {
      if (!thread.idle) continue
      const next = this.#queue.shift()
      if (next === undefined) return
      thread.idle = false
      thread.running = next
      thread.worker.postMessage(next.job)
    }
  }

  #fail(error: Error): void {
    if (this.#failure !== undefined) return
    this.#failure = error
    for (const { reject } of this.#queue.splice(0)) reject(error)
    for (const thread of this.#threads) {
      thread.running?.reject(error)
      thread.running = undefined
      thread.idle = false
    }
  }
}

function toError({ kind, code, message, details }: ThreadAnswer & { type: 'error' }): Error {
  if (kind === 'decode') return new DecodeError(code, message, { details })
  if (kind === 'invariant') return new InvariantViolation(message, details)
  return new CipherlogError(code, `A verifier thread failed: ${message}`, { details })
}

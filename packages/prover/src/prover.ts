// SPDX-License-Identifier: GPL-3.0-or-later
/**
 * A bounded queue of proofs to make, and the threads that make them. Proving takes 0.4 to 0.8 s of a core, so it
 * never runs on the caller's event loop. Threads start with the first proof, and idle ones keep no process alive.
 */
import { Worker } from 'node:worker_threads'
import { CipherlogError, equalBytes, refuseUnknownOptions, toHex, type OptionsOf } from '@cipherlog/core'
import { defaultArtifactsDirectory, loadArtifacts, provingKeyOf, type CircuitArtifacts } from './artifacts.ts'
import type { ThreadAnswer, ThreadJob } from './messages.ts'
import { brokenRule } from './rules/broken-rule.ts'
import { transitionInput, type TransitionOptions, type TransitionWitness } from './rules/transition.ts'
import { mismatchError, sealedAmountInput, type ProveOptions, type SealedAmountWitness } from './sealed-amount.ts'

export interface ProverOptions {
  /** The directory with `manifest.json`; default: the one of this release. */
  readonly artifactsDirectory?: string
  /** 1 (default) to 16; each takes about 100 MB. */
  readonly threads?: number
}

export interface Prover {
  /**
   * Proves that a ciphertext holds an amount below 2^bits, for one command; the proof (128 bytes) is verified before
   * it is returned.
   * @throws RangeError, {@link DecodeError} on a bad witness; {@link CipherlogError} `ERR_PROVE_MISMATCH` (the
   *   ciphertext does not match the witness), `ERR_PROVE_KEY` (other verification key), `ERR_PROVE_BUSY` (queue full),
   *   `ERR_PROVE_ABORTED`, `ERR_PROVE_CLOSED`, `ERR_PROVE_FAILED`, `ERR_PROOF_ARTIFACT`, `ERR_PROOF_MANIFEST`,
   *   `ERR_CEREMONY_FILE`.
   */
  proveSealedAmount(witness: SealedAmountWitness, options?: ProveOptions): Promise<Uint8Array>
  /**
   * Proves that a put follows the rule of an application's circuit; the proof (128 bytes) is verified before it is returned.
   * @throws CipherlogError `ERR_RULE_BROKEN`, which names the line of the template; `ERR_PROVE_BUSY`, `ERR_PROVE_ABORTED`,
   *   `ERR_PROVE_CLOSED`, `ERR_PROVE_FAILED`.
   */
  proveTransition(witness: TransitionWitness, options: TransitionOptions): Promise<Uint8Array>
  /** The verification key (288 bytes) that this prover's proofs verify under. */
  verificationKey(circuit: string): Promise<Uint8Array>
  /** Ends the threads; what is queued or running rejects with `ERR_PROVE_CLOSED`. */
  close(): Promise<void>
}

/** Proofs that may wait: a bundle of 256 commands needs as many. */
const queuedMax = 256

interface Pending {
  readonly job: Omit<ThreadJob, 'artifacts'>
  readonly artifacts: CircuitArtifacts
  readonly onProgress: NonNullable<ProveOptions['onProgress']>
  readonly resolve: (proof: Uint8Array) => void
  readonly reject: (error: Error) => void
}

interface Thread {
  readonly worker: Worker
  /** The artifacts that the thread has, one for each circuit. */
  readonly artifacts: Map<string, CircuitArtifacts>
  running: Pending | undefined
}

export function createProver(options: ProverOptions = {}): Prover {
  refuseUnknownOptions('createProver', options, { artifactsDirectory: true, threads: true } satisfies OptionsOf<
    typeof options
  >)
  const { artifactsDirectory = defaultArtifactsDirectory, threads = 1 } = options
  if (!Number.isInteger(threads) || threads < 1 || threads > 16)
    throw new RangeError(`a prover must have 1 to 16 threads, not ${threads}`)
  return new SnarkjsProver(artifactsDirectory, threads)
}

class SnarkjsProver implements Prover {
  readonly #directory: string
  readonly #threadsMax: number
  readonly #artifacts = new Map<string, Promise<CircuitArtifacts>>()
  readonly #threads = new Set<Thread>()
  readonly #queue: Pending[] = []
  #closed = false

  constructor(directory: string, threadsMax: number) {
    this.#directory = directory
    this.#threadsMax = threadsMax
  }

  async proveSealedAmount(witness: SealedAmountWitness, options: ProveOptions = {}): Promise<Uint8Array> {
    refuseUnknownOptions('proveSealedAmount', options, {
      onProgress: true,
      signal: true,
      ceremony: true,
    } satisfies OptionsOf<typeof options>)
    const { circuit, input, statement } = sealedAmountInput(witness)
    const artifacts = await this.#artifactsFor(circuit.id, witness.verificationKey, options.ceremony)
    return this.#prove({ circuit: circuit.id, input, statement }, artifacts, options)
  }

  async proveTransition(witness: TransitionWitness, options: TransitionOptions): Promise<Uint8Array> {
    refuseUnknownOptions('proveTransition', options, { onProgress: true, signal: true, file: true } satisfies OptionsOf<
      typeof options
    >)
    const { circuit, verificationKey } = witness
    const artifacts = await this.#remember(`${circuit} ${toHex(verificationKey)}`, async () => {
      const { source, witnessProgram: wasm, provingKey } = await options.file()
      // A view would take the whole file along to each thread.
      return { source, wasm: wasm.slice(), provingKey: provingKey.slice(), verificationKey }
    })
    return this.#prove({ circuit, ...transitionInput(witness) }, artifacts, options)
  }

  async #prove(job: Pending['job'], artifacts: CircuitArtifacts, options: ProveOptions): Promise<Uint8Array> {
    const { onProgress = () => {}, signal } = options
    if (signal?.aborted) throw abortedError(signal)
    if (this.#closed) throw closedError()
    if (this.#queue.length >= queuedMax) {
      throw new CipherlogError(
        'ERR_PROVE_BUSY',
        `${queuedMax} proofs are already queued; try again when some are done.`,
      )
    }
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>()
    const pending: Pending = { job, artifacts, onProgress, resolve, reject }
    const abort = () => this.#abort(pending, abortedError(signal!))
    signal?.addEventListener('abort', abort, { once: true })
    try {
      this.#queue.push(pending)
      onProgress('queued')
      this.#dispatch()
      const proof = await promise
      onProgress('checked')
      return proof
    } finally {
      signal?.removeEventListener('abort', abort)
    }
  }

  async verificationKey(circuit: string): Promise<Uint8Array> {
    return new Uint8Array((await this.#load(circuit)).verificationKey)
  }

  async close(): Promise<void> {
    this.#closed = true
    for (const { reject } of this.#queue.splice(0)) reject(closedError())
    await Promise.all([...this.#threads].map((thread) => this.#end(thread, closedError())))
  }

  /** Returns the artifacts of this release, or those of the ceremony that made the cluster's key. */
  async #artifactsFor(
    circuit: string,
    verificationKey: Uint8Array | undefined,
    ceremony: ProveOptions['ceremony'],
  ): Promise<CircuitArtifacts> {
    const released = await this.#load(circuit)
    if (verificationKey === undefined || equalBytes(verificationKey, released.verificationKey)) return released
    if (ceremony === undefined) {
      throw new CipherlogError(
        'ERR_PROVE_KEY',
        `The cluster accepts another key for ${circuit}; pass the file of its ceremony.`,
      )
    }
    return this.#remember(`${circuit} ${toHex(verificationKey)}`, async () => ({
      ...released,
      verificationKey,
      provingKey: await provingKeyOf(await ceremony(), circuit, this.#directory),
    }))
  }

  /** Checked against the manifest once; a failure is not remembered, so that it can be repaired. */
  #load(circuit: string): Promise<CircuitArtifacts> {
    return this.#remember(circuit, () => loadArtifacts(circuit, this.#directory))
  }

  #remember(name: string, load: () => Promise<CircuitArtifacts>): Promise<CircuitArtifacts> {
    let loading = this.#artifacts.get(name)
    if (loading === undefined) {
      loading = load()
      this.#artifacts.set(name, loading)
      loading.catch(() => this.#artifacts.delete(name))
    }
    return loading
  }

  #abort(pending: Pending, error: CipherlogError): void {
    const at = this.#queue.indexOf(pending)
    if (at >= 0) {
      this.#queue.splice(at, 1)
      pending.reject(error)
      return
    }
    for (const thread of this.#threads) {
      // snarkjs can't be interrupted; its thread can.
      if (thread.running === pending) void this.#end(thread, error).then(() => this.#dispatch())
    }
  }

  #dispatch(): void {
    while (this.#queue.length > 0) {
      let thread = [...this.#threads].find(({ running }) => running === undefined)
      if (thread === undefined && this.#threads.size < this.#threadsMax) thread = this.#start()
      if (thread === undefined) return
      const pending = this.#queue.shift()!
      const { circuit } = pending.job
      thread.running = pending
      thread.worker.ref()
      thread.worker.postMessage({
        ...pending.job,
        artifacts: thread.artifacts.get(circuit) === pending.artifacts ? undefined : pending.artifacts,
      } satisfies ThreadJob)
      thread.artifacts.set(circuit, pending.artifacts)
    }
  }

  #start(): Thread {
    // The same file before and after the build strips its types.
    const file = import.meta.url.endsWith('.ts') ? './thread.ts' : './thread.js'
    const worker = new Worker(new URL(file, import.meta.url), {
      name: 'cipherlog-prover',
      // web-worker, below snarkjs, runs workerData.mod in every thread that it finds itself in.
      workerData: { mod: 'data:,' },
      // The process's own options (a script by --eval, a debugger) are not the thread's.
      execArgv: [],
    })
    const thread: Thread = { worker, artifacts: new Map(), running: undefined }
    this.#threads.add(thread)
    worker.on('message', (message: ThreadAnswer) => this.#receive(thread, message))
    const die = (cause?: unknown) => {
      const error = new CipherlogError(
        'ERR_PROVE_FAILED',
        'A prover thread ended in the middle of a proof; prove again.',
        {
          cause,
        },
      )
      void this.#end(thread, error).then(() => this.#dispatch())
    }
    worker.on('error', die)
    worker.on('exit', () => die())
    return thread
  }

  #receive(thread: Thread, message: ThreadAnswer): void {
    const { running } = thread
    if (running === undefined) return
    if (message.type === 'stage') {
      running.onProgress(message.stage)
      return
    }
    thread.running = undefined
    thread.worker.unref()
    if (message.type === 'proof') running.resolve(message.proof)
    else if (message.type === 'mismatch') running.reject(mismatchError())
    else {
      const { source } = running.artifacts
      const broken = source === undefined ? undefined : brokenRule(running.job.circuit, source, message.problem)
      running.reject(
        broken ??
          new CipherlogError('ERR_PROVE_FAILED', `Proving failed (${message.step}): ${message.problem}. Seal again.`),
      )
    }
    this.#dispatch()
  }

  async #end(thread: Thread, error: CipherlogError): Promise<void> {
    if (!this.#threads.delete(thread)) return
    thread.running?.reject(error)
    thread.running = undefined
    await thread.worker.terminate()
  }
}

function abortedError(signal: AbortSignal): CipherlogError {
  return new CipherlogError('ERR_PROVE_ABORTED', 'Proving was aborted by its caller.', { cause: signal.reason })
}

function closedError(): CipherlogError {
  return new CipherlogError('ERR_PROVE_CLOSED', 'The prover is closed; create another one.')
}

/**
 * Adds BFV ciphertexts in a worker thread, so that a long sum never blocks heartbeats. The order and grouping of the
 * additions do not change the bytes: each sum is canonical, and addition is exact.
 */
import { Worker } from 'node:worker_threads'
import { CipherlogError, invariant } from '@cipherlog/core'
import type { CellEvaluator } from '@cipherlog/machine'
import type { Suite } from '@cipherlog/format'

/** A message to the thread. Each job gets one answer, in order. */
export type EvaluatorJob =
  | {
      readonly type: 'add'
      readonly suite: Suite
      readonly sum: Uint8Array | undefined
      readonly contributions: Uint8Array[]
    }
  | {
      readonly type: 'switchKey'
      readonly suite: Suite
      readonly keySwitch: Uint8Array
      readonly sums: readonly Uint8Array[]
    }

export type EvaluatorAnswer =
  | { readonly type: 'sums'; readonly sums: readonly Uint8Array[] }
  | { readonly type: 'failed'; readonly message: string }

export interface ThreadedEvaluator extends CellEvaluator {
  close(): Promise<void>
}

/** The thread starts with the first vector; a cluster without vectors never loads the library. */
export function createThreadedEvaluator(): ThreadedEvaluator {
  let worker: Worker | undefined
  let closed = false
  let failure: CipherlogError | undefined
  const waiting: { resolve: (sums: readonly Uint8Array[]) => void; reject: (error: Error) => void }[] = []

  const fail = (cause: unknown): void => {
    failure ??= new CipherlogError(
      'ERR_EVALUATOR',
      'Adding ciphertexts failed, so no verdict can be given and the node must stop.',
      { cause },
    )
    for (const { reject } of waiting.splice(0)) reject(failure)
  }
  const start = (): Worker => {
    const file = import.meta.url.endsWith('.ts') ? './vector-evaluator-thread.ts' : './vector-evaluator-thread.js'
    const started = new Worker(new URL(file, import.meta.url), { name: 'cipherlog-evaluator' })
    started.on('message', (answer: EvaluatorAnswer) => {
      if (failure !== undefined) return
      if (answer.type === 'sums') waiting.shift()!.resolve(answer.sums)
      else fail(new Error(answer.message))
    })
    started.on('error', fail)
    started.on('exit', (exitCode) => {
      if (!closed) fail(new Error(`the thread ended (${exitCode})`))
    })
    return started
  }

  /** @param owned - buffers that are transferred to the thread. */
  const run = (job: EvaluatorJob, owned: ArrayBuffer[]): Promise<readonly Uint8Array[]> => {
    if (closed) fail(new Error('the evaluator was closed'))
    if (failure !== undefined) return Promise.reject(failure)
    worker ??= start()
    return new Promise((resolve, reject) => {
      waiting.push({ resolve, reject })
      worker!.postMessage(job, owned)
    })
  }

  return {
    async add(suite, sum, contributions) {
      // A transfer moves the whole buffer, with any other bytes in it.
      for (const { buffer, length } of contributions) {
        invariant(buffer.byteLength === length, 'A contribution has no buffer of its own.', { length })
      }
      const owned = contributions.map(({ buffer }) => buffer as ArrayBuffer)
      const [total] = await run({ type: 'add', suite, sum, contributions: [...contributions] }, owned)
      return total!
    },
    async switchKey(suite, keySwitch, sums) {
      return [...(await run({ type: 'switchKey', suite, keySwitch, sums }, []))]
    },
    async close() {
      closed = true
      if (waiting.length > 0) fail(new Error('the evaluator was closed'))
      await worker?.terminate()
    },
  }
}

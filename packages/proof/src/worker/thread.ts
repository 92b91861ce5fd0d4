/** A verifier thread. WebAssembly checks proofs, and noble confirms each proof that it calls bad. */
import { parentPort } from 'node:worker_threads'
import { CipherlogError, DecodeError, InvariantViolation } from '@cipherlog/core'
import { babyJubjub } from '@cipherlog/crypto/zk'
import { checkBatch } from '../check-batch.ts'
import { loadMclEngine } from '../groth16/mcl.ts'
import type { ThreadAnswer, ThreadJob } from './messages.ts'

const port = parentPort!
const engines = { groth16: await loadMclEngine(), group: babyJubjub }
port.on('message', (job: ThreadJob) => answer(run(job)))
answer({ type: 'ready' })

function answer(message: ThreadAnswer): void {
  port.postMessage(message)
}

function run(job: ThreadJob): ThreadAnswer {
  try {
    return { type: 'answers', answers: checkBatch(engines, job, job.stopAtFirstFailure) }
  } catch (error) {
    return { type: 'error', ...describe(error) }
  }
}

function describe(error: unknown): Omit<ThreadAnswer & { type: 'error' }, 'type'> {
  const message = error instanceof Error ? error.message : String(error)
  if (!(error instanceof CipherlogError)) return { kind: 'other', code: 'ERR_PROOF_WORKER', message, details: {} }
  const kind = error instanceof DecodeError ? 'decode' : error instanceof InvariantViolation ? 'invariant' : 'other'
  return { kind, code: error.code, message, details: error.details }
}

// SPDX-License-Identifier: GPL-3.0-or-later
/**
 * A prover thread: witness, proof, and a check of the proof with the verifier's own code before it is handed out.
 * snarkjs runs on a single-threaded curve here: threads of its own would outlive it.
 */
import { parentPort } from 'node:worker_threads'
import { bigintToBytes, concatBytes, equalBytes } from '@cipherlog/core'
import { proofFromSnarkjs, verifyGroth16Noble } from '@cipherlog/proof'
import type * as Snarkjs from 'snarkjs'
import type { CircuitArtifacts } from './artifacts.ts'
import { witnessMemoryPages, type ThreadAnswer, type ThreadJob } from './messages.ts'

/** The offset of witness[1], the first public signal, in a wtns file over BN254: header 12, section 1 12 + 40, section 2 12. */
const publicSignalAt = 76 + 32

const port = parentPort!
const artifactsOf = new Map<string, CircuitArtifacts>()

// snarkjs prints a failed assertion before it throws it; the prover's caller gets the error. This console is the thread's
// own, and piping the thread's output instead would keep the process alive while it is idle.
for (const method of ['log', 'info', 'warn', 'error'] as const) console[method] = () => {}

// Registered first, because web-worker, below snarkjs, listens to the same port and would take the first job from us.
port.on('message', (job: ThreadJob) => void prove(job).then(answer))
const loaded = loadSnarkjs()

async function loadSnarkjs(): Promise<Pick<typeof Snarkjs, 'groth16' | 'wtns'>> {
  const { curves, groth16, wtns } = await import('snarkjs')
  // ffjavascript looks here before it builds a curve, which would take a fifth of the time of every proof.
  Object.assign(globalThis, { curve_bn128: await curves.getCurveFromName('bn128', { singleThread: true }) })
  return { groth16, wtns }
}

function answer(message: ThreadAnswer): void {
  port.postMessage(message)
}

async function prove({ circuit, artifacts: sent, input, statement }: ThreadJob): Promise<ThreadAnswer> {
  if (sent !== undefined) artifactsOf.set(circuit, sent)
  const { wasm, provingKey, verificationKey } = artifactsOf.get(circuit)!
  let step: 'witness' | 'proving' | 'checking' = 'witness'
  try {
    const { groth16, wtns } = await loaded
    answer({ type: 'stage', stage: 'witness' })
    const witness: Snarkjs.MemoryFile = { type: 'mem' }
    await wtns.calculate(input, wasm, witness, { memorySize: witnessMemoryPages })
    const signals = Array.from({ length: statement.length / 32 }, (_, i) =>
      witness.data!.slice(publicSignalAt + 32 * i, publicSignalAt + 32 * (i + 1)).reverse(),
    )
    if (!equalBytes(concatBytes(...signals), statement)) return { type: 'mismatch' }

    step = 'proving'
    answer({ type: 'stage', stage: 'proving' })
    const made = await groth16.prove(provingKey, witness)

    step = 'checking'
    const proof = proofFromSnarkjs(made.proof)
    const proven = concatBytes(...made.publicSignals.map((signal) => bigintToBytes(BigInt(signal), 32)))
    if (!equalBytes(proven, statement) || !verifyGroth16Noble(verificationKey, signals, proof)) {
      return { type: 'failed', step, problem: 'the proof does not verify' }
    }
    return { type: 'proof', proof }
  } catch (error) {
    // A failed assertion names a template and a line, never a value; other messages of snarkjs do not either.
    return { type: 'failed', step, problem: error instanceof Error ? error.message.trim() : String(error) }
  }
}

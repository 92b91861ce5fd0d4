/** The verifier of proofs and the evaluator of vectors, with the product's libraries but without their threads. */
import { loadBfvEvaluator, type BfvEvaluator, type BfvSuiteNumber } from '@cipherlog/crypto/evaluate/bfv'
import type { ProofVerifier } from '@cipherlog/proof'
import { createMclVerifier } from '@cipherlog/proof/mcl'
import type { ThreadedEvaluator } from '../../../packages/server/src/host/evaluator/vector-evaluator.ts'

let verifier: Promise<ProofVerifier> | undefined
const evaluators = new Map<number, Promise<BfvEvaluator>>()
const close = (): Promise<void> => Promise.resolve()

export function createLazyVerifier(): ProofVerifier {
  return {
    verify: async (checks, options) => (await (verifier ??= createMclVerifier())).verify(checks, options),
    close,
  }
}

export const createWorkerVerifier = (): Promise<ProofVerifier> => Promise.resolve(createLazyVerifier())

export function createThreadedEvaluator(): ThreadedEvaluator {
  return {
    add: async (suite, sum, contributions) => (await evaluatorOf(suite)).add(sum, ...contributions),
    switchKey: async (suite, keySwitch, sums) => (await evaluatorOf(suite)).switchKey(keySwitch, sums),
    close,
  }
}

function evaluatorOf(suite: number): Promise<BfvEvaluator> {
  if (!evaluators.has(suite)) evaluators.set(suite, loadBfvEvaluator(suite as BfvSuiteNumber))
  return evaluators.get(suite)!
}

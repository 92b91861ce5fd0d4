/** The thread behind {@link createThreadedEvaluator}: one evaluator per suite, jobs in order. */
import { parentPort } from 'node:worker_threads'
import { loadBfvEvaluator, type BfvEvaluator, type BfvSuiteNumber } from '@cipherlog/crypto/evaluate/bfv'
import type { EvaluatorAnswer, EvaluatorJob } from './vector-evaluator.ts'

const evaluators = new Map<number, Promise<BfvEvaluator>>()
let last: Promise<void> = Promise.resolve()

async function run(job: EvaluatorJob): Promise<EvaluatorAnswer> {
  const { suite } = job
  try {
    let evaluator = evaluators.get(suite)
    if (evaluator === undefined) {
      evaluator = loadBfvEvaluator(suite as BfvSuiteNumber)
      evaluators.set(suite, evaluator)
    }
    const bfv = await evaluator
    const sums = job.type === 'add' ? [bfv.add(job.sum, ...job.contributions)] : bfv.switchKey(job.keySwitch, job.sums)
    return { type: 'sums', sums }
  } catch (error) {
    return { type: 'failed', message: error instanceof Error ? error.message : String(error) }
  }
}

parentPort!.on('message', (job: EvaluatorJob) => {
  last = last.then(async () => parentPort!.postMessage(await run(job)))
})

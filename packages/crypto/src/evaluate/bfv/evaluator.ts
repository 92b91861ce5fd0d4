/**
 * Adds BFV ciphertexts. It uses SEAL's evaluator only and no key, so it cannot read them.
 *
 * Adding cannot fail (docs/reference/protocol.md "Cells"), for three reasons. The build `node-seal/allows` accepts a transparent
 * result. All input has passed the gate. Every sum goes into another ciphertext, because a failed in-place addition
 * would change SEAL's accumulator. If something is thrown nevertheless, it is an {@link InvariantViolation}: a lack of
 * memory on one replica must stop the replica and not become a verdict. Equal input gives equal bytes on every machine.
 */
import { invariant, InvariantViolation, plainBytes } from '@cipherlog/core'
import type { MainModule } from 'node-seal/allows'
import { createSealContext, sealErrorText } from './context.ts'
import { hasBfvSumHeader, inspectBfvCiphertext, inspectBfvSum, inspectKeySwitch, withoutLinearPart } from './gate.ts'
import { type BfvSuiteNumber, bfvSuites } from './suites.ts'

export interface BfvEvaluator {
  readonly suite: BfvSuiteNumber
  /**
   * Adds ciphertexts, at least one, to a sum, or to each other if there is no sum yet. Returns canonical bytes of the
   * suite's exact size, in new memory. Many ciphertexts in one call take a third of the time of single calls, because
   * reading and writing a sum costs more than adding to it.
   * @throws {@link VerificationError} `ERR_GATE_*` if an argument has not passed the gate; {@link InvariantViolation}
   *   if SEAL fails. Both must stop the node.
   */
  add(sum: Uint8Array | undefined, ...ciphertexts: readonly Uint8Array[]): Uint8Array
  /**
   * Moves the sums to another key with a key-switching key, which costs 3 bits of noise budget. Throws as {@link
   * BfvEvaluator.add}.
   */
  switchKey(keySwitch: Uint8Array, sums: readonly Uint8Array[]): Uint8Array[]
}

/** One wasm instance per thread, because objects cannot cross instances and the heap of an instance never shrinks. */
let instance: Promise<MainModule> | undefined
const evaluators = new Map<BfvSuiteNumber, Promise<BfvEvaluator>>()

/** The thread's evaluator for a suite. It is made once, which takes about 20 ms. */
export function loadBfvEvaluator(suite: BfvSuiteNumber): Promise<BfvEvaluator> {
  let evaluator = evaluators.get(suite)
  if (evaluator === undefined) {
    // Imported late, because most programs use no vectors.
    instance ??= import('node-seal/allows').then(({ default: initializeSeal }) => initializeSeal())
    evaluator = instance.then((seal) => createEvaluator(seal, suite))
    evaluators.set(suite, evaluator)
    // A failure may pass, such as a lack of memory or a lost download.
    instance.catch(() => (instance = undefined))
    evaluator.catch(() => evaluators.delete(suite))
  }
  return evaluator
}

/** Exported for the test that gives it another SEAL. */
export function createEvaluator(seal: MainModule, suite: BfvSuiteNumber): BfvEvaluator {
  const { name, ciphertextBytes } = bfvSuites[suite]
  const context = createSealContext(seal, bfvSuites[suite])
  const evaluator = new seal.Evaluator(context)
  const saved = (sum: InstanceType<MainModule['Ciphertext']>): Uint8Array => {
    const bytes = new Uint8Array(sum.saveToArray(seal.ComprModeType.none) as Uint8Array)
    invariant(bytes.length === ciphertextBytes, `a sum under ${name} has ${bytes.length} bytes`)
    // A sum with a different header would give this replica a different state root from the others.
    invariant(hasBfvSumHeader(suite, bytes), 'this version of SEAL saves sums unlike 4.1; install node-seal 7.0.0')
    return bytes
  }
  const failed = (thrown: unknown): InvariantViolation =>
    thrown instanceof InvariantViolation
      ? thrown
      : new InvariantViolation(`Adding under ${name} failed; restart the node.`, { seal: sealErrorText(thrown) })
  return {
    suite,
    add(sum, ...ciphertexts) {
      for (const ciphertext of ciphertexts) inspectBfvCiphertext(suite, ciphertext)
      if (sum !== undefined) inspectBfvSum(suite, sum)
      const [first, ...others] = sum === undefined ? ciphertexts : [sum, ...ciphertexts]
      if (others.length === 0) return new Uint8Array(first!)
      let total = new seal.Ciphertext()
      let next = new seal.Ciphertext()
      const right = new seal.Ciphertext()
      try {
        total.loadFromArray(context, plainBytes(first!))
        for (const ciphertext of others) {
          right.loadFromArray(context, plainBytes(ciphertext))
          evaluator.add(total, right, next)
          ;[total, next] = [next, total]
        }
        return saved(total)
      } catch (thrown) {
        throw failed(thrown)
      } finally {
        total.delete()
        next.delete()
        right.delete()
      }
    },
    switchKey(keySwitch, sums) {
      inspectKeySwitch(suite, keySwitch)
      for (const sum of sums) inspectBfvSum(suite, sum)
      const keys = new seal.RelinKeys()
      const [wide, switched] = [new seal.Ciphertext(), new seal.Ciphertext()]
      try {
        keys.loadFromArray(context, plainBytes(keySwitch))
        return sums.map((sum) => {
          wide.loadFromArray(context, withoutLinearPart(suite, sum))
          evaluator.relinearize(wide, keys, switched)
          return saved(switched)
        })
      } catch (thrown) {
        throw failed(thrown)
      } finally {
        for (const handle of [keys, wide, switched]) handle.delete()
      }
    },
  }
}

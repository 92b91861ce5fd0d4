import { errorCode, systemClock, systemRandom } from '@cipherlog/core'
import { generateElgamalKey } from '@cipherlog/crypto/seal'
import { allHold, babyJubjub, readAmount, readProof } from '@cipherlog/crypto/zk'
import { describe, expect, onTestFinished, test } from 'vitest'
import { RangeProver, type AmountToProve } from './range-prover.ts'

const { publicKey } = generateElgamalKey(systemRandom)
const jobOf = (amount: number): AmountToProve => ({ bits: 16, publicKey, context: systemRandom.bytes(32), amount })

function proverWith(threads: number): RangeProver {
  const prover = new RangeProver({ threads, clock: systemClock, random: systemRandom })
  onTestFinished(() => prover.close())
  return prover
}

describe.each([0, 2])('with %i threads', (threads) => {
  test('each call gets the proof of its own command, in the order of the calls, unless it was aborted', async () => {
    const [prover, stop, group] = [proverWith(threads), new AbortController(), babyJubjub()]
    const order: number[] = []
    const calls = [0, 1, 2, 3, 4].map(async (amount) => {
      const job = jobOf(amount)
      const proven = await prover.prove(job, amount === 1 ? stop.signal : undefined)
      order.push(amount)
      return allHold(group, [readProof(() => readAmount(group, job, proven))])
    })
    stop.abort()
    const outcomes = await Promise.all(calls.map((call) => call.catch(errorCode)))
    expect(outcomes).toEqual([true, 'ERR_PROVE_ABORTED', true, true, true])
    expect(order).toEqual([0, 2, 3, 4])
  })

  test('closing fails running and queued calls, and refuses later ones', async () => {
    const prover = proverWith(threads)
    const calls = Array.from({ length: 100 }, (_, i) => prover.prove(jobOf(i)).catch(errorCode))
    await Promise.resolve()
    await prover.close()
    expect(new Set(await Promise.all(calls))).toEqual(new Set(['ERR_PROVE_CLOSED']))
    await expect(prover.prove(jobOf(1))).rejects.toMatchObject({ code: 'ERR_PROVE_CLOSED' })
  })
})

test('a thread that ends fails its calls, and the next call gets a new one', async () => {
  const prover = proverWith(1)
  await expect(prover.prove(jobOf(-1))).rejects.toMatchObject({ code: 'ERR_PROVE_FAILED' })
  expect((await prover.prove(jobOf(1))).ciphertext).toHaveLength(128)
})

test('the number of threads is bounded', () => {
  for (const threads of [-1, 1.5, 65]) expect(() => proverWith(threads)).toThrow(RangeError)
})

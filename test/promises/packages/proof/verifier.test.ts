import { setImmediate } from 'node:timers/promises'
import type { Worker } from 'node:worker_threads'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { bigintToBytes, concatBytes } from '@cipherlog/core'
import { cachedVerifier } from '../../../../packages/proof/src/cached-verifier.ts'
import { createTrapdoorKey } from '../../../../packages/proof/src/groth16/trapdoor.ts'
import { createInlineVerifier, type ProofCheck, type ProofVerifier } from '../../../../packages/proof/src/verifier.ts'
import { createLazyVerifier, createWorkerVerifier } from '../../../../packages/proof/src/worker/index.ts'

const keys = [1, 2].map((seed) => createTrapdoorKey(Uint8Array.of(seed)))
function check(n: number, keyNumber = 0): ProofCheck {
  const { verificationKey, prove } = keys[keyNumber]!
  const statement = bigintToBytes(BigInt(n) + 1_000n, 32)
  return { verificationKey, statement, proof: prove(statement, Uint8Array.of(n)) }
}
const good = Array.from({ length: 12 }, (_, i) => check(i, i % 2))
const bad: ProofCheck = { ...good[0]!, proof: good[2]!.proof }
const truncated: ProofCheck = { ...good[1]!, proof: good[1]!.proof.subarray(0, 127) }

const kinds: readonly (readonly [string, () => Promise<ProofVerifier>])[] = [
  ['worker threads with mcl', () => createWorkerVerifier({ threads: 2 })],
  ['inline with noble', () => Promise.resolve(createInlineVerifier())],
]

describe.each(kinds)('a verifier: %s', (_, create) => {
  let verifier: ProofVerifier
  beforeAll(async () => {
    verifier = await create()
  })
  afterAll(() => verifier.close())

  it('answers checks in call order, even if their keys differ', async () => {
    expect(await verifier.verify([])).toEqual([])
    expect(await verifier.verify(good)).toEqual(good.map(() => true))
    const mixed = [good[0]!, bad, good[1]!, truncated, good[3]!, bad]
    expect(await verifier.verify(mixed)).toEqual([true, false, true, false, true, false])
  })

  it('with stopAtFirstFailure, ends with the first failure of the call', async () => {
    const options = { stopAtFirstFailure: true }
    expect(await verifier.verify([good[1]!, good[0]!, bad, truncated, good[2]!], options)).toEqual([true, true, false])
    expect(await verifier.verify([truncated, bad], options)).toEqual([false])
    expect(await verifier.verify(good.slice(0, 3), options)).toEqual([true, true, true])
  })

  it('reads views into larger buffers, Node buffers too', async () => {
    const { verificationKey, statement, proof } = good[0]!
    const pool = Buffer.from(concatBytes(Uint8Array.of(9), proof, statement, verificationKey, Uint8Array.of(9)))
    const views = {
      proof: pool.subarray(1, 129),
      statement: pool.subarray(129, 161),
      verificationKey: pool.subarray(161, 449),
    }
    expect(await verifier.verify([views])).toEqual([true])
  })

  it('a malformed key or statement from the caller throws instead of giving an answer', async () => {
    const shortKey = { ...good[0]!, verificationKey: good[0]!.verificationKey.slice(1) }
    await expect(verifier.verify([good[0]!, shortKey])).rejects.toMatchObject({ code: 'ERR_PROOF_LENGTH' })
    const large = { ...good[0]!, statement: new Uint8Array(32).fill(0xff) }
    await expect(verifier.verify([large])).rejects.toMatchObject({ name: 'DecodeError', code: 'ERR_PROOF_STATEMENT' })
    expect(await verifier.verify([good[0]!])).toEqual([true])
  })

  it('concurrent calls do not mix their answers', async () => {
    const calls = Array.from({ length: 6 }, (_, i) => [good[i]!, i % 2 === 0 ? bad : good[i]!])
    const answers = await Promise.all(calls.map((checks) => verifier.verify(checks)))
    expect(answers).toEqual(calls.map((_, i) => [true, i % 2 !== 0]))
  })

  it('is closed permanently', async () => {
    const other = await create()
    await other.close()
    await other.close()
    await expect(other.verify(good)).rejects.toMatchObject({ code: 'ERR_PROOF_CLOSED' })
  })
})

describe('createWorkerVerifier()', () => {
  it('rejects running checks when it is closed', async () => {
    const verifier = await createWorkerVerifier({ threads: 1 })
    const running = verifier.verify(good)
    const rejection = expect(running).rejects.toMatchObject({ code: 'ERR_PROOF_CLOSED' })
    await verifier.close()
    await rejection
  })

  it('takes at most 16,384 checks at a time', async () => {
    const verifier = await createWorkerVerifier({ threads: 1 })
    const flood = new Array<ProofCheck>(16_385).fill(truncated)
    await expect(verifier.verify(flood)).rejects.toMatchObject({ code: 'ERR_PROOF_BUSY' })
    expect(await verifier.verify([good[0]!])).toEqual([true])
    await verifier.close()
  })

  it.each([0, 65, 1.5])('refuses %d threads', async (threads) => {
    await expect(createWorkerVerifier({ threads })).rejects.toThrow(RangeError)
  })
})

describe('createLazyVerifier()', () => {
  function watchThreads(): Worker[] {
    const threads: Worker[] = []
    const note = (thread: Worker): void => void threads.push(thread)
    process.on('worker', note)
    onTestFinished(() => void process.off('worker', note))
    return threads
  }

  it('starts no thread without a proof, nor after it is closed', async () => {
    const threads = watchThreads()
    const verifier = createLazyVerifier({ threads: 3 })
    expect(await verifier.verify([])).toEqual([])
    await verifier.close()
    await expect(verifier.verify(good)).rejects.toMatchObject({ code: 'ERR_PROOF_CLOSED' })
    await setImmediate()
    expect(threads).toHaveLength(0)
  })

  it('starts its threads once for concurrent first checks', async () => {
    const threads = watchThreads()
    const verifier = createLazyVerifier({ threads: 1 })
    onTestFinished(() => verifier.close())
    expect(await Promise.all([verifier.verify([bad]), verifier.verify([good[0]!])])).toEqual([[false], [true]])
    expect(threads).toHaveLength(1)
  })

  it('gives no verdict if a thread dies while it starts', async () => {
    process.once('worker', (thread) => void thread.terminate())
    await expect(createLazyVerifier({ threads: 1 }).verify([bad])).rejects.toMatchObject({ code: 'ERR_PROOF_WORKER' })
  })

  it('reports a close during the start as a close, also behind a cache', async () => {
    const verifier = cachedVerifier(createLazyVerifier({ threads: 1 }), 10)
    await Promise.all([expect(verifier.ready!()).rejects.toMatchObject({ code: 'ERR_PROOF_CLOSED' }), verifier.close()])
  })
})

describe('cachedVerifier()', () => {
  /** The real verifier, with a count of what reached it. */
  function counted() {
    const inner = createInlineVerifier()
    const seen: ProofCheck[][] = []
    const verifier: ProofVerifier = {
      verify(checks, options) {
        seen.push([...checks])
        return inner.verify(checks, options)
      },
      close: () => inner.close(),
    }
    return { verifier, seen }
  }

  it('verifies each proof only once, whether valid or invalid', async () => {
    const { verifier, seen } = counted()
    const cached = cachedVerifier(verifier, 10)
    for (let i = 0; i < 3; i++) expect(await cached.verify([good[0]!, bad])).toEqual([true, false])
    expect(seen).toEqual([[good[0]!, bad]])
  })

  it('a cached valid proof does not validate garbage for the same statement', async () => {
    const cached = cachedVerifier(createInlineVerifier(), 10)
    expect(await cached.verify([good[0]!])).toEqual([true])
    const garbage = good[0]!.proof.map((byte) => byte ^ 0xa5)
    expect(await cached.verify([{ ...good[0]!, proof: garbage }])).toEqual([false])
    expect(await cached.verify([{ ...good[0]!, verificationKey: keys[1]!.verificationKey }])).toEqual([false])
    expect(await cached.verify([{ ...good[0]!, statement: good[2]!.statement }])).toEqual([false])
    expect(await cached.verify([good[0]!])).toEqual([true])
  })

  it('evicts the least recently used answer when it is full', async () => {
    const { verifier, seen } = counted()
    const cached = cachedVerifier(verifier, 2)
    for (const i of [0, 1, 0, 2]) await cached.verify([good[i]!])
    expect(seen.length).toBe(3)
    await cached.verify([good[0]!])
    expect(seen.length).toBe(3)
    await cached.verify([good[1]!])
    expect(seen.length).toBe(4)
  })

  it('with stopAtFirstFailure, does not cache checks that were skipped', async () => {
    const { verifier, seen } = counted()
    const cached = cachedVerifier(verifier, 10)
    const options = { stopAtFirstFailure: true }
    expect(await cached.verify([good[0]!, bad, good[2]!], options)).toEqual([true, false])
    expect(await cached.verify([good[4]!, bad, good[2]!], options)).toEqual([true, false])
    expect(seen[1]).toEqual([good[4]!])
    expect(await cached.verify([good[2]!])).toEqual([true])
    expect(seen.length).toBe(3)
  })

  it('does not cache a failure of the verifier itself', async () => {
    const { verifier } = counted()
    const cached = cachedVerifier(verifier, 2)
    const large = { ...good[0]!, statement: new Uint8Array(32).fill(0xff) }
    for (let i = 0; i < 2; i++) {
      await expect(cached.verify([good[0]!, large])).rejects.toMatchObject({ code: 'ERR_PROOF_STATEMENT' })
    }
    await cached.close()
    await expect(cached.verify([good[0]!])).rejects.toMatchObject({ code: 'ERR_PROOF_CLOSED' })
  })
})

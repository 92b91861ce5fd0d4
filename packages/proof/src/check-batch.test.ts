import { concatBytes } from '@cipherlog/core'
import { generateElgamalKey } from '@cipherlog/crypto/seal'
import { babyJubjub, proveAmount } from '@cipherlog/crypto/zk'
import { seededRandom } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { cachedVerifier } from './cached-verifier.ts'
import { nobleEngine } from './groth16/noble.ts'
import { createTrapdoorKey } from './groth16/trapdoor.ts'
import { rekeyCheck } from './rekey.ts'
import { rangeCheck } from './statements/range.ts'
import { createInlineVerifier, verifierOn, type ProofCheck } from './verifier.ts'
import { createWorkerVerifier } from './worker/index.ts'

const random = seededRandom('kinds')
const [key, otherKey] = [generateElgamalKey(random).publicKey, generateElgamalKey(random).publicKey]

function proven(bits: 16 | 32, publicKey: Uint8Array): ProofCheck {
  const statement = { bits, publicKey, context: random.bytes(32) }
  const { ciphertext, proof } = proveAmount(babyJubjub(), statement, 5, random)
  return rangeCheck(bits, { ...statement, ciphertext }, proof)
}

const [first, second] = [proven(32, key), proven(32, key)]
const trapdoor = createTrapdoorKey(random.bytes(32))
const signal = new Uint8Array(32)
const garbage = (length: number) => new Uint8Array(length).fill(0xff)
const cases: readonly (readonly [ProofCheck, boolean])[] = [
  [first, true],
  [proven(16, key), true],
  [
    { verificationKey: trapdoor.verificationKey, statement: signal, proof: trapdoor.prove(signal, random.bytes(32)) },
    true,
  ],
  [{ ...first, proof: second.proof }, false],
  [proven(32, otherKey), true],
  [{ ...first, kind: 'range-16' }, false],
  [{ ...first, proof: garbage(1536) }, false],
  [{ ...first, statement: garbage(3) }, false],
  [{ ...first, verificationKey: garbage(64) }, false],
  [
    rekeyCheck({ keys: concatBytes(key, otherKey), context: signal, shifts: garbage(128), proof: new Uint8Array(64) }),
    false,
  ],
  [second, true],
]
const [checks, expected] = [cases.map(([check]) => check), cases.map(([, holds]) => holds)]

test.each([
  ['on noble', async () => createInlineVerifier()],
  ['in a thread, behind a cache', async () => cachedVerifier(await createWorkerVerifier({ threads: 1 }), 100)],
])('a verifier %s answers proofs of all kinds in one call, and malformed bytes with false', async (_name, create) => {
  const verifier = await create()
  try {
    expect(await verifier.verify(checks, { stopAtFirstFailure: true })).toEqual(expected.slice(0, 4))
    expect(await verifier.verify(checks)).toEqual(expected)
  } finally {
    await verifier.close()
  }
})

test('a fault of the WebAssembly program stops the verifier instead of giving a verdict', async () => {
  const group = babyJubjub()
  const faulty = verifierOn({ groth16: nobleEngine, group: () => ({ ...group, sum: () => group.G }) })
  await expect(faulty.verify([first])).rejects.toMatchObject({ code: 'ERR_INVARIANT' })
  expect(await faulty.verify([{ ...first, proof: second.proof }])).toEqual([false])
})

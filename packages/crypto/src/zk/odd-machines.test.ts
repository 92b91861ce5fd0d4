import { systemRandom, toHex } from '@cipherlog/core'
import { afterEach, expect, test, vi } from 'vitest'
import { elgamalPop, encryptElgamal, generateElgamalKey } from '../seal/elgamal.ts'
import { dealKey, proveShares } from '../seal/trustee.ts'
import { babyJubjub, proveAmount, proveBallot } from './index.ts'

const { publicKey, secretKey } = generateElgamalKey(systemRandom)
const filled = (n: number) => new Uint8Array(32).fill(n)
const statement = { publicKey, context: filled(0), bits: 16, least: 1, most: 1 } as const
const random = { bytes: (length: number) => new Uint8Array(length).fill(1) }
const sums = encryptElgamal({ publicKey, amount: 3n, random }).ciphertext
const version = (n: number) => ({ cluster: filled(n), keyset: new Uint8Array(16), keyEpoch: 1 })

afterEach(() => void vi.restoreAllMocks())

// Each gives bytes that begin with a nonce times G.
test.each<[string, (n: number) => Uint8Array]>([
  ['amounts', (n) => proveAmount(babyJubjub(), statement, n, random).ciphertext],
  ['contexts', (n) => proveAmount(babyJubjub(), { ...statement, context: filled(n) }, 5, random).ciphertext],
  ['votes', (n) => proveBallot(babyJubjub(), statement, [n, 1 - n], random).ciphertext],
  ['amounts for Groth16', (n) => encryptElgamal({ publicKey, amount: BigInt(n), random }).ciphertext],
  ['possessions', (n) => elgamalPop({ ...version(n), secretKey, random })],
  ['dealings', (n) => dealKey({ threshold: 2, trustees: 3 }, version(n), random).possession],
  [
    'openings',
    (n) => proveShares({ publicShare: publicKey, context: filled(n), sums }, secretKey, random).proof.subarray(-96),
  ],
])('two %s share no nonce, even if the random generator repeats its output', (_name, prove) => {
  const [first, again, second] = [0, 0, 1].map((n) => toHex(prove(n).subarray(0, 64)))
  expect([first === again, first === second]).toEqual([true, false])
})

test('without WebAssembly, verification gives the same results, and proving fails with the cause', async () => {
  const ballot = proveBallot(babyJubjub(), statement, [0, 1], systemRandom)
  vi.spyOn(WebAssembly, 'Module').mockImplementation(function () {
    throw new WebAssembly.CompileError('Wasm SIMD unsupported')
  })
  // A second instance of the module has not started its program yet.
  const again = './baby-jubjub.ts?again'
  const zk = { ...(await import('./index.ts')), ...((await import(again)) as object) }
  const group = zk.babyJubjub()
  const holds = (n: number) =>
    zk.allHold(group, [zk.readProof(() => zk.readBallot(group, { ...statement, context: filled(n) }, ballot))])
  expect([zk.hasFastProofs(), holds(0), holds(1)]).toEqual([false, true, false])
  expect(() => zk.proveAmount(group, statement, 1, systemRandom)).toThrow('SSE4.1')
})

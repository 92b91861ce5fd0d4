// SPDX-License-Identifier: GPL-3.0-or-later
import { readFile } from 'node:fs/promises'
import { afterAll, describe, expect, it } from 'vitest'
import { systemRandom } from '@cipherlog/core'
import { encryptElgamal, generateElgamalKey } from '@cipherlog/crypto/seal'
import { circuits, createInlineVerifier, proofBytes } from '@cipherlog/proof'
import {
  artifactPaths,
  createProver,
  type ProveStage,
  type SealedAmountWitness,
} from '../../../../packages/prover/src/index.ts'

const random = systemRandom
const { publicKey } = generateElgamalKey(random)
const prover = createProver()
afterAll(() => prover.close())

function sealed(amount: bigint, bits: 16 | 32 = 32): SealedAmountWitness {
  const context = random.bytes(32)
  return { bits, amount, publicKey, context, ...encryptElgamal({ publicKey, amount, random }) }
}

async function holds(witness: SealedAmountWitness, proof: Uint8Array): Promise<boolean> {
  const circuit = circuits[`sealed-amount-${witness.bits}`]
  const verificationKey = await prover.verificationKey(circuit.id)
  const [answer] = await createInlineVerifier().verify([
    { verificationKey, statement: circuit.statement(witness), proof },
  ])
  return answer!
}

describe('proveSealedAmount()', () => {
  it.each([
    [32, 2n ** 32n - 1n],
    [16, 0n],
  ] as const)('of %d bits gives 128 bytes that the verifier accepts only for this command', async (bits, amount) => {
    const witness = sealed(amount, bits)
    const stages: ProveStage[] = []
    const proof = await prover.proveSealedAmount(witness, { onProgress: (stage) => stages.push(stage) })
    expect(proof.length).toBe(proofBytes)
    expect(proof.constructor).toBe(Uint8Array)
    expect(stages).toEqual(['queued', 'witness', 'proving', 'checked'])
    expect(await holds(witness, proof)).toBe(true)
    expect(await holds({ ...witness, context: random.bytes(32) }, proof)).toBe(false)
    expect(await holds({ ...witness, ciphertext: sealed(amount).ciphertext }, proof)).toBe(false)
  })

  it('a ciphertext of another amount, randomness or key is refused before it is proven', async () => {
    const witness = sealed(5n)
    const stages: ProveStage[] = []
    const onProgress = (stage: ProveStage) => stages.push(stage)
    for (const other of [
      { ...witness, amount: 6n },
      { ...witness, randomness: witness.randomness ^ 1n || 1n },
      { ...witness, publicKey: generateElgamalKey(random).publicKey },
    ]) {
      await expect(prover.proveSealedAmount(other, { onProgress })).rejects.toMatchObject({
        code: 'ERR_PROVE_MISMATCH',
      })
    }
    expect(stages).not.toContain('proving')
    expect((await prover.proveSealedAmount(witness)).length).toBe(proofBytes)
  })

  it('refuses what is out of range before anything is queued', async () => {
    const refused = (witness: SealedAmountWitness) =>
      expect(prover.proveSealedAmount(witness)).rejects.toThrow(RangeError)
    await refused({ ...sealed(5n), amount: 2n ** 32n })
    await refused({ ...sealed(5n), amount: -1n })
    await refused({ ...sealed(5n, 16), amount: 2n ** 16n })
    await refused({ ...sealed(5n), randomness: 0n })
    await refused({ ...sealed(5n), randomness: 2n ** 250n })
    await refused({ ...sealed(5n), context: new Uint8Array(31) })
    await expect(prover.proveSealedAmount({ ...sealed(5n), ciphertext: new Uint8Array(128) })).rejects.toMatchObject({
      name: 'DecodeError',
    })
  })

  it('refuses to prove with a key that the cluster does not accept', async () => {
    const verificationKey = await prover.verificationKey('sealed-amount-16')
    await expect(prover.proveSealedAmount({ ...sealed(5n), verificationKey })).rejects.toMatchObject({
      code: 'ERR_PROVE_KEY',
    })
  })

  it('keeps at most 256 proofs waiting; closing rejects them', async () => {
    const other = createProver()
    const witness = sealed(5n)
    const results = Promise.allSettled(Array.from({ length: 258 }, () => other.proveSealedAmount(witness)))
    await new Promise<void>((resolve) => {
      void other.proveSealedAmount(witness).catch((error: unknown) => {
        expect(error).toMatchObject({ code: 'ERR_PROVE_BUSY' })
        resolve()
      })
    })
    await other.close()
    const codes = (await results).map((result) =>
      result.status === 'rejected' ? (result.reason as { code: string }).code : '',
    )
    expect(codes.filter((code) => code === 'ERR_PROVE_CLOSED').length).toBe(257)
    expect(codes.filter((code) => code === 'ERR_PROVE_BUSY').length).toBe(1)
    await expect(other.proveSealedAmount(witness)).rejects.toMatchObject({ code: 'ERR_PROVE_CLOSED' })
  })

  it.each([0, 17, 1.5])('refuses %d threads', (threads) => {
    expect(() => createProver({ threads })).toThrow(RangeError)
  })
})

describe('artifacts', () => {
  it('the paths are those of the manifest', async () => {
    const { verificationKey } = await artifactPaths('sealed-amount-32')
    expect(new Uint8Array(await readFile(verificationKey))).toEqual(await prover.verificationKey('sealed-amount-32'))
    await expect(artifactPaths('sealed-amount-64')).rejects.toMatchObject({ code: 'ERR_PROOF_ARTIFACT' })
  })
})

// SPDX-License-Identifier: GPL-3.0-or-later
/** Tests of the prover that each make several proofs. */
import { execFile } from 'node:child_process'
import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, describe, expect, vi, it } from 'vitest'
import { systemRandom } from '@cipherlog/core'
import { encryptElgamal, generateElgamalKey } from '@cipherlog/crypto/seal'
import { circuits, createInlineVerifier } from '@cipherlog/proof'
import { ceremonyWithOtherKeys } from '../ceremony/other-keys.fixture.ts'
import { artifactPaths, createProver, defaultArtifactsDirectory, type SealedAmountWitness } from '../index.ts'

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
  it('two proofs of the same statement differ: they are zero-knowledge', async () => {
    const witness = sealed(5n)
    const [a, b] = await Promise.all([prover.proveSealedAmount(witness), prover.proveSealedAmount(witness)])
    expect(a).not.toEqual(b)
  })

  it('proves with the keys of the cluster’s ceremony, and fetches them once', async () => {
    const { file, verificationKey } = await ceremonyWithOtherKeys()
    const ceremony = vi.fn(() => Promise.resolve(file))
    const witness = { ...sealed(5n, 16), verificationKey }
    const proofs = await Promise.all([1, 2].map(() => prover.proveSealedAmount(witness, { ceremony })))
    expect(ceremony).toHaveBeenCalledTimes(1)
    const statement = circuits['sealed-amount-16'].statement(witness)
    const queries = proofs.map((proof) => ({ verificationKey, statement, proof }))
    expect(await createInlineVerifier().verify(queries)).toEqual([true, true])
    expect(await holds(witness, proofs[0]!), 'under the key of this release').toBe(false)
    const released = sealed(6n, 16)
    expect(await holds(released, await prover.proveSealedAmount(released)), 'in the same thread').toBe(true)
  })

  it('can be aborted before it starts, in the queue and while it runs, and the next proof still works', async () => {
    const [running, queued] = [new AbortController(), new AbortController()]
    const results = Promise.allSettled([
      prover.proveSealedAmount(sealed(1n), {
        signal: running.signal,
        onProgress: (stage) => stage === 'proving' && running.abort(),
      }),
      prover.proveSealedAmount(sealed(2n), { signal: queued.signal, onProgress: () => queued.abort() }),
      prover.proveSealedAmount(sealed(3n), { signal: AbortSignal.abort() }),
      prover.proveSealedAmount(sealed(4n)),
    ])
    const aborted = { status: 'rejected', reason: { code: 'ERR_PROVE_ABORTED' } }
    expect(await results).toMatchObject([aborted, aborted, aborted, { status: 'fulfilled' }])
  })

  it('a process that does not close the prover still exits, and prints nothing', async () => {
    const script = `
      import { systemRandom as random } from '@cipherlog/core'
      import { encryptElgamal, generateElgamalKey } from '@cipherlog/crypto/seal'
      import { createProver } from '@cipherlog/prover'
      const { publicKey } = generateElgamalKey(random)
      const witness = { bits: 16, amount: 5n, publicKey, context: random.bytes(32) }
      const prover = createProver()
      const proof = await prover.proveSealedAmount({ ...witness, ...encryptElgamal({ ...witness, random }) })
      console.log(proof.length)`
    const run = promisify(execFile)(process.execPath, ['--input-type=module', '-e', script], {
      cwd: import.meta.dirname,
      timeout: 25_000,
    })
    expect(await run).toEqual({ stdout: '128\n', stderr: '' })
  })
})

describe('artifacts', () => {
  it('a proving key with one byte changed is refused until it is repaired', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'cipherlog-prover-'))
    try {
      for (const path of ['manifest.json', 'artifacts/sealed-amount-16']) {
        await cp(join(defaultArtifactsDirectory, path), join(directory, path), { recursive: true })
      }
      const { provingKey } = await artifactPaths('sealed-amount-16', directory)
      const whole = await readFile(provingKey)
      await writeFile(provingKey, whole.with(100_000, whole[100_000]! ^ 1))
      const other = createProver({ artifactsDirectory: directory })
      const witness = sealed(5n, 16)
      await expect(other.proveSealedAmount(witness)).rejects.toMatchObject({ code: 'ERR_PROOF_ARTIFACT' })
      await writeFile(provingKey, whole)
      expect(await holds(witness, await other.proveSealedAmount(witness))).toBe(true)
      await other.close()
      const missing = createProver({ artifactsDirectory: join(directory, 'nowhere') })
      await expect(missing.proveSealedAmount(witness)).rejects.toMatchObject({ code: 'ERR_PROOF_ARTIFACT' })
    } finally {
      await rm(directory, { recursive: true })
    }
  })
})

/** The signature tables of nodes give the verdicts of OpenSSL on the golden vectors. */
import { decode, fromHex, toHex } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { verify, verifyLabelled } from '@cipherlog/crypto/signature'
import { group0, signedCommandBundle, signedSessionOpening, type TrustPolicy } from '@cipherlog/format'
import { openGenesis, openPolicyChain, verifyReceipt } from '@cipherlog/registry'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { expect } from 'vitest'
import { useTables } from '../../packages/crypto/src/signature/signature.ts'
import { nativeTables, tableVerifierFor } from '../../packages/crypto/src/signature/tables/tables.fixture.ts'
import { goldenFile } from './formats/golden.ts'
import * as world from './formats/world.ts'

testUnless(needs('the native addon', nativeTables !== undefined))(
  'tables accept every signature of the golden vectors, and agree with OpenSSL when one bit is flipped',
  ({ onTestFinished }) => {
    const vectors = new Map(goldenFile().vectors.map(({ name, hex }) => [name, fromHex(hex)]))
    const trustPolicy: TrustPolicy = {
      version: 1,
      cluster: world.cluster,
      group: group0,
      generation: 0,
      witnesses: [],
      witnessesRequired: 0,
    }
    const asked = new Map<string, readonly [Uint8Array, Uint8Array, Uint8Array]>()
    // Records the questions, and leaves the answers to OpenSSL.
    useTables({
      verify: (...question) => void asked.set(toHex(question[2]), question),
      countGood: () => undefined,
    })
    onTestFinished(() => useTables(undefined))
    openGenesis(vectors.get('genesis/signedGenesis')!)
    openPolicyChain(vectors.get('policy-chain/policyChain')!, trustPolicy).verifyCheckpoint(world.transitionCheckpoint)
    verifyReceipt({ receipt: vectors.get('receipt/receipt')!, trustPolicy })
    for (const [name, codec, label] of [
      ['session-opening/signedSessionOpening', signedSessionOpening, labels.openSession],
      ['command-bundle/signedCommandBundle', signedCommandBundle, labels.bundle],
    ] as const) {
      verifyLabelled(world.clientKey.publicKey, label, ...decode(codec, vectors.get(name)!))
    }
    useTables(undefined)

    expect(asked.size).toBeGreaterThan(10)
    for (const [publicKey, message, signature] of asked.values()) {
      const byTable = tableVerifierFor(publicKey)
      expect(byTable(message, signature)).toBe(true)
      for (let bit = 0; bit < 512; bit += 73) {
        const flipped = signature.map((byte, i) => (i === bit >> 3 ? byte ^ (1 << (bit & 7)) : byte))
        expect(byTable(message, flipped)).toBe(verify(publicKey, message, flipped))
      }
    }
  },
)

/** The published vectors notice a verifier that lacks any one check of the example. */
import crypto from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { createRequire, syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ed25519 } from '@noble/curves/ed25519.js'
import { expect, onTestFinished, test, vi } from 'vitest'
import type * as disclosures from '../../../../examples/verifier/disclosure.ts'
import type * as evidence from '../../../../examples/verifier/evidence.ts'
import type * as exported from '../../../../examples/verifier/export.ts'
import type * as receipts from '../../../../examples/verifier/receipt.ts'
import type * as trails from '../../../../examples/verifier/trail.ts'
import { folderWith, optionsOf } from '../../../conformance/verifier/both-verifiers.ts'
import { writeSwitchable, type Switches } from '../../../conformance/verifier/removed-checks.ts'
import {
  bytesOf,
  exportInputOf,
  joinParts,
  publishedExports,
  readVectors,
  type ProofVectors,
} from '../../../conformance/verifier/vectors.ts'

/** Newer versions of Node refuse points of small order by themselves, which would hide the checks that older ones need. */
function acceptSmallOrders(): void {
  const { verify } = crypto
  const lenient = (_: null, message: Buffer, key: crypto.KeyObject, signature: Buffer): boolean =>
    verify(null, message, key, signature) ||
    ed25519.verify(signature, message, Buffer.from(key.export({ format: 'jwk' }).x!, 'base64url'), { zip215: true })
  const spy = vi.spyOn(crypto, 'verify').mockImplementation(lenient as never)
  syncBuiltinESMExports()
  onTestFinished(() => {
    spy.mockRestore()
    syncBuiltinESMExports()
  })
}

test('each check of the example verifier is the reason for the outcome of a published vector', () => {
  const folder = mkdtempSync(join(tmpdir(), 'cipherlog-checks-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  acceptSmallOrders()
  const checks = writeSwitchable(folder)
  const load = createRequire(join(folder, 'main.ts'))
  const { state } = load('./switches.js') as { state: Switches }
  const { verifyReceipt } = load('./receipt.ts') as typeof receipts
  const { verifyDisclosure } = load('./disclosure.ts') as typeof disclosures
  const { verifyExport } = load('./export.ts') as typeof exported
  const { matchEvents } = load('./evidence.ts') as typeof evidence
  const { Trails } = load('./trail.ts') as typeof trails

  const proofs = readVectors('proofs') as ProofVectors
  const ofProofs = proofs.vectors.map((vector) => {
    const [file, policy] = [joinParts(proofs, vector), bytesOf(vector.trustPolicy)]
    const verify = () =>
      vector.kind === 'receipt' ? verifyReceipt(file, policy) : verifyDisclosure(file, policy, optionsOf(vector))
    return { ...vector, verify }
  })
  const ofExports = publishedExports().flatMap(({ file, vector }) => {
    const [{ name, offline }, { text, policy, directory, options }] = [vector, exportInputOf(file, vector)]
    const alone = offline ? [{ name, refused: offline.refused, verify: () => matchEvents(text, policy, options) }] : []
    // A trail would refuse most of these files a second time, and so hide a missing check.
    if (offline?.line !== undefined) return alone
    const path = folderWith(file, vector)
    const verify = () => verifyExport(text, new Trails(path, policy), { ...options, directory })
    return [...alone, { name, refused: vector.refused, verify }]
  })
  /** The step of a refusal, as the vectors state it. A verifier that crashes passes no vector either. */
  const outcomeOf = (verify: () => unknown): string | undefined => {
    try {
      return void verify()
    } catch (error) {
      return (error as { step?: string }).step ?? String(error)
    }
  }

  const unnoticed = new Set(checks.keys())
  for (const { name, verify, refused } of [...ofProofs, ...ofExports]) {
    state.removed = undefined
    state.failed.clear()
    expect(outcomeOf(verify), name).toBe(refused?.[0])
    for (const id of [...state.failed].filter((each) => unnoticed.has(each))) {
      state.removed = id
      if (outcomeOf(verify) !== refused?.[0]) unnoticed.delete(id)
    }
  }
  expect(checks.length).toBeGreaterThan(200)
  expect([...unnoticed].map((id) => checks[id])).toEqual([])
})

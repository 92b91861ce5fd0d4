/** The auditor checks the proofs of an application's circuit, also after an erasure. */
import { auditTrail, trailFiles } from '@cipherlog/audit'
import { decode } from '@cipherlog/core'
import { group0, leafRecord } from '@cipherlog/format'
import { createInlineVerifier } from '@cipherlog/proof'
import { bundleOfLeaf, withoutBodies } from '@cipherlog/storage'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { ledgerWithRule } from '../../../packages/machine/src/fixtures/rules.fixture.ts'
import { findUnjudged } from '../../../packages/storage/src/trail/check-leaf.ts'
import { firstReplicas, noteOf, plainLeaf, storeTrail, type PlainLeaf } from './rich-trail.ts'

/** A log whose replicas take every proof, and in which the name `a` is erased after `puts`. */
async function erasedLog(hasBadProof: boolean) {
  const { cluster, driver, alice, put, erase } = await ledgerWithRule()
  const [first, second] = [put('a', undefined, 'v1'), put('a', 'v1', 'v2')]
  const borrowed = {
    head: { ...second.head, proof: first.head.proof },
    bodies: { ...second.bodies, proof: first.bodies.proof },
  }
  const expiring = put('a', 'v2', 'v3', { args: { expiry: { type: 'after', ms: 1 } } })
  const at = driver.ledger.treeSize
  const puts = [first, hasBadProof ? borrowed : second, put('a', 'v1', 'late'), expiring]
  await driver.apply(alice.bundle(puts), (proofs) => proofs.map(() => true))
  await driver.apply(alice.bundle([erase({ key: opaque('key a', 33) })]))
  const { size, rootHash } = (await driver.mark())!
  const leaves = driver.leaves.map(plainLeaf)
  const { record, signed, body } = leaves[at]!
  const found = { bundle: bundleOfLeaf({ entry: record, signed })!, decided: decode(leafRecord, record).verdicts! }
  const erased = { record, signed, body: withoutBodies(found, body, [0, 1, 2, 3]) }
  const audit = async (leaf: PlainLeaf) => {
    const checkpoint = noteOf(driver.ledger.origin, { treeSize: size, rootHash }, { cosigners: firstReplicas })
    const policyChain = driver.ledger.registry.policyChain(() => undefined)
    const files = await storeTrail(leaves.with(at, leaf), [{ size, checkpoint, policyChain }])
    const trustPolicy = {
      version: 1 as const,
      cluster: cluster.id,
      group: group0,
      generation: 0,
      witnesses: [],
      witnessesRequired: 0,
    }
    return auditTrail(trailFiles(files), { trustPolicy, verifier: createInlineVerifier() })
  }
  return { puts, erased, audit }
}

test('an erasure leaves the proofs that verdicts depend on, and the audit checks them', async () => {
  const { puts, erased, audit } = await erasedLog(false)
  const has = (bytes: Uint8Array | undefined) => Buffer.from(erased.body).includes(Buffer.from(bytes!))
  expect(puts.map(({ bodies }) => has(bodies.ciphertext))).toEqual([false, false, false, false])
  expect(puts.map(({ bodies }) => has(bodies.proof))).toEqual([true, true, true, false])
  expect(await audit(erased)).toMatchObject({ problems: [], proofsChecked: 3 })

  const body = new Uint8Array(erased.body.length)
  expect((await audit({ ...erased, body })).problems[0]).toMatchObject({ code: 'ERR_AUDIT_BODY' })
  const fromPeer = (bytes: Uint8Array) => findUnjudged({ entry: erased.record, signed: erased.signed, body: bytes })
  expect(fromPeer(erased.body)).toEqual([0, 1, 2, 3])
  expect(() => fromPeer(body)).toThrow('a body does not have the digest in its head')
})

test('replicas that have applied a false proof cannot hide it by an erasure', async () => {
  const { erased, audit } = await erasedLog(true)
  expect((await audit(erased)).problems[0]?.message).toMatch(/proof/)
})

/** Disclosures that miss a demand of their recipient, or whose writer or content breaks one rule. */
import { concatBytes, encode, fromHex, toBase64, toHex } from '@cipherlog/core'
import { policyChain, type PolicyChainLink } from '@cipherlog/format'
import { ed25519 } from '@noble/curves/ed25519.js'
import { bytesToNumberLE, numberToBytesLE } from '@noble/curves/utils.js'
import { sha512 } from '@noble/hashes/sha2.js'
import * as paper from '../../../packages/registry/src/example-cluster.fixture.ts'
import { afterRestore, type Case, type Cases, flipLast, restored, toNewSet, toNina } from './cases.ts'
import { addClient, eventOf, keyChangeBy, linkOf, otherTree, startOf, withSignature } from './paper-proofs.ts'

const chainOf = (...links: PolicyChainLink[]) => ({
  demands: { policyChain: toBase64(encode(policyChain, [paper.signedGenesis, links])) },
})
const keyOf = (name: string) => ({ demands: { writerKey: toBase64(paper.keyOf(name)) } })
const withKey = (publicKey: Uint8Array) => ({ addClient: eventOf({ ...paper.addClient('wanda'), publicKey }).signed })
const addedByNina = {
  operatorChanges: [toNina.signed],
  addClient: eventOf(paper.addClient('wanda'), ['nina'], toNina.after).signed,
}
const newKey = { signer: 'wanda 2', writerKey: { keyChanges: [keyChangeBy('wanda')] } }
const showsRestore = { shows: { name: 'ada', restores: [{ generation: 1, startedAt: paper.createdAt }] } }
/** The first operators sign a restore and another key of the writer, whether or not they are still in office. */
const byOperators: Case = { ...afterRestore(), signer: 'eve', writerKey: withKey(paper.keyOf('eve')) }

export const demandCases: Cases = {
  valid: {
    'demanded-key': keyOf('wanda'),
    'demanded-new-key': { ...newKey, ...keyOf('wanda 2') },
    'made-by-operators-alone': { ...byOperators, ...showsRestore },
    'restore-in-the-newer-chain': { ...afterRestore(), ...chainOf(startOf()), ...showsRestore },
    'operators-in-the-newer-chain': { writerKey: addedByNina, ...chainOf(linkOf(toNina)) },
    'kept-by-a-later-restore': chainOf(startOf({ end: otherTree(9) })),
  },
  'disclosures ERR_POLICY_WRITER_KEY': {
    'key-that-operators-have-substituted': { ...byOperators, ...keyOf('wanda') },
    'later-key-than-the-demanded-one': { ...newKey, ...keyOf('wanda') },
  },
  'disclosures ERR_POLICY_SIGNATURE': { 'demanded-key-in-version-1': { writerKey: 'none', ...keyOf('wanda') } },
  'disclosures ERR_POLICY_CHAIN': {
    'restore-by-former-operators': { ...byOperators, ...chainOf(linkOf(toNina)) },
    'restore-after-the-newer-chain': { ...byOperators, ...chainOf() },
    'other-restore-than-the-newer-chain-has': { ...afterRestore(), ...chainOf(startOf({ startedAt: 1 })) },
    'operators-that-the-newer-chain-lacks': { writerKey: addedByNina, ...chainOf() },
  },
  'receipts ERR_POLICY_RESTORED': { 'lost-in-a-later-restore': chainOf(startOf({ end: otherTree(6) })) },
  'receipts ERR_POLICY_GENERATION': {
    'restore-that-only-the-newer-chain-has': { note: restored, ...chainOf(startOf()) },
  },
  'checkpoints ERR_VERIFY_NOTE_UNSIGNED': { 'replicas-that-the-newer-chain-replaces': chainOf(toNewSet) },
}

const neutral = ed25519.Point.ZERO.toBytes()

/** The equation of Ed25519 holds for this signature, whose nonce is zero. */
function withNeutralR(message: Uint8Array): Uint8Array {
  const { scalar, pointBytes } = ed25519.utils.getExtendedPublicKey(paper.seedOf('wanda'))
  const challenge = bytesToNumberLE(sha512(concatBytes(neutral, pointBytes, message)))
  return concatBytes(neutral, numberToBytesLE((challenge * scalar) % ed25519.Point.Fn.ORDER, 32))
}

const wrongChange = withSignature(toNina, ([role, index, signature]) => [role, index, flipLast(signature)])

export const writerCases: Cases = {
  valid: { 'bundle-for-another-log': { bundle: { group: paper.idOf('next'), generation: 7 } } },
  'disclosures ERR_VERIFY_WRITER': {
    'bundle-of-another-client': { bundle: { client: paper.idOf('eve') } },
    'client-as-a-change-of-operators': { writerKey: { operatorChanges: [addClient] } },
    'operators-in-place-of-the-client': { writerKey: { addClient: toNina.signed } },
    'signature-with-the-neutral-point': { signature: withNeutralR },
    'neutral-point-as-the-key-of-the-writer': {
      writerKey: withKey(neutral),
      signature: () => concatBytes(ed25519.Point.BASE.toBytes(), numberToBytesLE(1n, 32)),
    },
  },
  'signatures-of-operators ERR_VERIFY_WRITER': {
    'wrong-signature-on-a-change-of-operators': {
      writerKey: { ...addedByNina, operatorChanges: [wrongChange.signed] },
    },
    'writer-added-for-other-operators': {
      writerKey: { addClient: eventOf(paper.addClient('wanda'), undefined, { operatorSetVersion: 1 }).signed },
    },
  },
  'disclosures ERR_NOT_DISCLOSABLE': {
    'leaf-of-a-session': { leaf: { kind: 2 } },
    'other-suite': { head: { suite: 2 } },
    'no-envelope': { head: { envelope: undefined } },
  },
  'disclosures ERR_VERIFY_LEAF': { 'leaf-without-a-client': { leaf: { client: undefined } } },
  'disclosures ERR_DECODE_VALUE': { 'empty-arguments': { head: { args: fromHex('a0') } } },
}

const contents = (all: Record<string, string>) =>
  Object.fromEntries(Object.entries(all).map(([name, content]) => [name, { content }]))

export const encodingCases: Cases = {
  valid: {
    'deepest-value': { content: `8260${'81'.repeat(64)}00`, shows: { name: '' } },
    'largest-bigint': { content: `82601b${'ff'.repeat(8)}`, shows: { name: '', value: String(2n ** 64n - 1n) } },
  },
  'values ERR_VERIFY_MESSAGE_KEY': { 'plaintext-without-a-length': { plaintext: () => new Uint8Array(2) } },
  'encoding ERR_DECODE_VALUE': {
    'unknown-kind-of-expiry': { head: { args: fromHex('a1038203a10101') } },
    'capital-in-a-namespace': {
      encoded: (bytes) => fromHex(toHex(bytes).replace(toHex(Buffer.from('consents')), toHex(Buffer.from('Consents')))),
    },
  },
  'encoding ERR_DECODE_CONTENT': contents({
    'bytes-that-end-early': '82604261',
    'integer-of-128-bits': `82601c01${'00'.repeat(15)}`,
    'number-as-a-key': '8260a10000',
    'unknown-tag': '8260c44101',
    'text-that-is-no-utf-8': '826061ff',
    'bigint-of-65-bits': `8260c24901${'00'.repeat(8)}`,
  }),
  'content ERR_DECODE_CONTENT': contents({
    'text-in-place-of-the-array': '626162',
    'number-as-the-author-and-reason': '856000f6a16161616100',
    'six-items': '866000f6f6a1626279616100',
    'neither-author-nor-reason': '856000f6f6a0',
    'empty-author': '856000f6f6a162627960',
    'author-of-1025-bytes': `856000f6f6a1626279790401${'61'.repeat(1025)}`,
    'unknown-field-beside-the-author': '856000f6f6a2616161616262796161',
    'number-as-the-name': '820000',
    'no-value': '8160',
    'number-as-the-partition': '83600000',
    'five-tags': `846000f6a5${[1, 2, 3, 4, 5].map((at) => `616${at}60`).join('')}`,
    'number-as-a-tag': '846000f6a1616100',
    'value-nested-too-deeply': `8260${'81'.repeat(65)}00`,
    'date-after-the-last-one': `8260c11b${(8.64e12 + 1).toString(16).padStart(16, '0')}`,
    'date-between-milliseconds': '8260c1f91000',
    'date-of-negative-zero': '8260c1f98000',
    'bigint-with-a-leading-zero': '8260c2420001',
    'tagged-bigint-of-54-bits': '8260c24720000000000000',
  }),
}

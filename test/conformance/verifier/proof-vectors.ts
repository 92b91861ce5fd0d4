/** The vectors for receipts and disclosures. Each expected outcome is stated here, and none comes from a verifier. */
import { concatBytes, encode, toBase64, toHex, utf8 } from '@cipherlog/core'
import { commandArguments, trustPolicy, verdicts } from '@cipherlog/format'
import { encodeContent } from '../../../packages/value/src/content.ts'
import * as paper from '../../../packages/registry/src/example-cluster.fixture.ts'
import { afterChange, afterRestore, bothSets, type Cases, entry, flipLast, newSet, other, recorded } from './cases.ts'
import { rescued, rescuedGroup, restored, toNewSet, toNina, withKey, witnessed } from './cases.ts'
import { chainCases } from './chain-cases.ts'
import { demandCases, encodingCases, writerCases } from './disclosure-cases.ts'
import { noteCases } from './note-cases.ts'
import { addClient, build, eventOf, group, keyChangeBy, linkOf, originOf, otherTree } from './paper-proofs.ts'
import { rescueOf, seal, setOperators, startOf } from './paper-proofs.ts'
import { splitParts, type ProofVector, type ProofVectors } from './vectors.ts'

const receipts: Cases = {
  valid: {
    'one-log': {},
    'rejected-command': { leaf: { verdicts: [verdicts.grant] } },
    'line-of-an-unknown-key': { note: { witnesses: ['w1'] } },
    witnessed: { trust: witnessed, note: { witnesses: ['w1'] } },
    'new-cosigners': afterChange(),
    'new-operators': { links: () => [linkOf(toNina)] },
    'operators-from-the-recovery-set': { links: () => [linkOf(eventOf(setOperators, ['rita']))] },
    'after-a-restore': afterRestore(),
    'end-of-an-older-generation': { links: (end) => [startOf({ end })], trust: { generation: 1 } },
    'end-of-a-rescue': rescued,
    group: { entry },
    'witnessed-group': { entry: recorded, trust: witnessed, root: { note: { witnesses: ['w1'] } } },
    'end-of-a-rescued-group': {
      ...rescuedGroup,
      entry: (tree) => ({ recorded: tree, successors: [paper.idOf('next')] }),
    },
  },
  'inclusion ERR_VERIFY_INCLUSION': {
    'other-index': { proof: (text) => text.replace('index 6', 'index 7') },
    'one-hash-too-many': { proof: (text) => text.replace('index 6\n', `$&${toBase64(other)}\n`) },
    'one-hash-too-few': { proof: (text) => text.replace(/(index 6\n).*\n/, '$1') },
    'entry-outside-the-directory': { entry, root: { directory: other } },
  },
  'checkpoints ERR_POLICY_QUORUM': {
    'one-cosigner': { note: { replicas: ['r1'] } },
    'one-cosigner-twice': { note: { replicas: ['r1', 'r1'] } },
    'directory-without-quorum': { entry, root: { note: { replicas: ['r1'] } } },
  },
  'checkpoints ERR_POLICY_ORIGIN': { 'no-log-signature': { note: { logs: [] } } },
  'checkpoints ERR_VERIFY_NOTE_SIGNATURE': { 'changed-size': { proof: (text) => text.replace('\n8\n', '\n9\n') } },
  'checkpoints ERR_VERIFY_NOTE_UNSIGNED': {
    'replaced-cosigners': { links: () => [toNewSet] },
    'group-signed-by-other-nodes': { entry, note: { replicas: ['r1', 'r2'] } },
    'rescue-line-without-a-rescue': { links: (end) => [startOf({ end })], note: 'rescue' },
    'rescue-line-of-a-running-group': { ...rescuedGroup, entry: recorded },
  },
  'checkpoints ERR_VERIFY_POLICY_CHAIN': {
    'transition-without-the-old-set': afterChange(linkOf(eventOf(newSet), { replicas: ['r4'] })),
    'transition-without-the-new-set': afterChange(linkOf(eventOf(newSet))),
  },
  'signatures-of-operators ERR_VERIFY_POLICY_CHAIN': {
    'link-by-one-operator': afterChange(linkOf(eventOf(newSet, ['olga']), bothSets)),
    'link-by-one-operator-twice': afterChange(linkOf(eventOf(newSet, ['olga', 'olga']), bothSets)),
    'cosigners-from-the-recovery-set': afterChange(linkOf(eventOf(newSet, ['rita']), bothSets)),
    'restore-by-a-stranger': afterRestore(startOf({}, 'r4', ['eve', 'otto'])),
  },
  'policy-chains ERR_POLICY_GENESIS': { 'other-cluster': { trust: { cluster: other } } },
  'policy-chains ERR_VERIFY_GENESIS_POSSESSION': { 'changed-possession': { genesis: flipLast(paper.signedGenesis) } },
  'policy-chains ERR_POLICY_GENERATION': { 'chain-below-the-trusted-generation': { trust: { generation: 1 } } },
  'policy-chains ERR_POLICY_WITNESSES': {
    'replica-as-witness': { trust: { witnesses: [paper.witnessVkey('r3 cosigner')] } },
  },
  'policy-chains ERR_VERIFY_POLICY_CHAIN': {
    'link-moved-to-a-later-leaf': { links: () => [{ ...toNewSet, leafIndex: 8 }] },
    'link-after-another-event': afterChange(
      linkOf(eventOf(newSet, undefined, { head: { number: 0, digest: other } }), bothSets),
    ),
    'key-with-two-uses': withKey(paper.keyOf('olga')),
    'key-of-small-order': withKey(new Uint8Array(32)),
    'operators-that-the-log-lacks': {
      links: () => [linkOf({ ...toNina, after: { ...toNina.after, head: { number: 1, digest: other } } })],
    },
    'restore-with-an-old-replica': { links: () => [startOf({}, 'r1')], note: { ...restored, replicas: ['r1'] } },
    'restore-of-another-log': afterRestore(startOf({ oldOrigin: originOf(7) })),
  },
  'receipts ERR_POLICY_GENERATION': {
    'older-generation': { links: () => [startOf({ end: otherTree(9) })], trust: { generation: 1 } },
  },
  'receipts ERR_POLICY_WITNESSES': {
    'missing-witness': { trust: witnessed },
    'rescue-under-witnesses': { ...rescued, trust: witnessed },
    'unrecorded-group-under-witnesses': { entry, trust: witnessed, root: { note: { witnesses: ['w1'] } } },
  },
  'receipts ERR_VERIFY_SPLIT_VIEW': {
    'fork-of-the-trusted-start': { trust: { start: otherTree(8) } },
    'fork-of-a-restored-end': { links: () => [startOf({ end: otherTree(8) })] },
    'fork-of-the-recorded-checkpoint': { entry: () => recorded(otherTree(8)) },
  },
  'receipts ERR_VERIFY_GROUP': {
    'state-root-of-cells': { entry, root: { algorithm: 1 } },
    'batch-record-before-the-end': { entry, root: { size: 7 } },
  },
  'receipts ERR_VERIFY_LEAF': { 'leaf-of-another-group': { leaf: { group } } },
}

const firstFormat = { head: { valueFormat: undefined } }
const everyType = {
  a: [null, -1, 1.5, 0.1, -0, NaN, 5n, -(2n ** 64n)],
  at: new Date(1500),
  10: Uint8Array.of(255),
  text: 'é\n\u202e',
}

const disclosures: Cases = {
  valid: {
    put: { options: { requireSignature: true } },
    'put-with-expiry': { head: { args: encode(commandArguments, { expiry: { type: 'after', ms: 1000 } }) } },
    delete: { head: { op: 'delete' }, shows: { name: 'ada' } },
    'append-of-every-type': {
      head: { op: 'append', key: paper.idOf('acme') },
      content: toHex(encodeContent('', everyType, 'acme', { actor: 'ada' })),
      shows: {
        name: '',
        value:
          '{"10":"ff","a":[null,-1,1.5,0.1,-0,"NaN",5,-18446744073709551616],"at":"1970-01-01T00:00:01.500Z","text":"é\\n\\u202e"}',
      },
    },
    'put-with-author-and-reason': {
      content: toHex(encodeContent('ada', 1, undefined, undefined, { by: 'staff-7', reason: 'typing error' })),
      shows: { name: 'ada', value: '1' },
    },
    group: { entry },
    'version-1': { writerKey: 'none' },
    'trusted-writer': { ...firstFormat, options: { trustWriter: true } },
    'new-key-of-the-writer': { signer: 'wanda 2', writerKey: { keyChanges: [keyChangeBy('wanda')] } },
    'writer-added-by-new-operators': {
      writerKey: {
        operatorChanges: [toNina.signed],
        addClient: eventOf(paper.addClient('wanda'), ['nina'], toNina.after).signed,
      },
    },
  },
  'receipts ERR_POLICY_RESTORED': {
    'leaf-lost-in-a-restore': { links: () => [startOf({ end: otherTree(6) })] },
    'tree-lost-in-a-rescue': { links: () => [rescueOf(otherTree(9))] },
  },
  'disclosures ERR_POLICY_SIGNATURE': {
    'downgrade-to-version-1': { writerKey: 'none', options: { requireSignature: true } },
  },
  'disclosures ERR_VERIFY_BUNDLE': { 'other-bundle': { leaf: { digest: other } } },
  'disclosures ERR_VERIFY_LEAF': {
    'command-beyond-the-bundle': { fields: { command: 1 } },
    'one-verdict-too-many': { leaf: { verdicts: [0, 0] } },
  },
  'disclosures ERR_VERIFY_NOT_APPLIED': {
    'rejected-command': { leaf: { verdicts: [verdicts.grant] } },
    'prepared-command': { leaf: { verdicts: [verdicts.prepared] } },
  },
  'disclosures ERR_NOT_DISCLOSABLE': {
    'other-operation': { head: { op: 'check' } },
    circuit: { head: { circuit: 'stock' } },
  },
  'disclosures ERR_DECODE_CHECKSUM': { 'other-checksum': { fields: { receiptSha256: other } } },
  'disclosures ERR_VERIFY_WRITER': {
    'bundle-signed-by-a-stranger': { signer: 'eve' },
    'bundle-for-another-cluster': { bundle: { cluster: other } },
    'key-of-another-client': { signer: 'eve', writerKey: { addClient: eventOf(paper.addClient('eve')).signed } },
    'key-changed-by-a-stranger': { signer: 'wanda 2', writerKey: { keyChanges: [keyChangeBy('eve')] } },
  },
  'signatures-of-operators ERR_VERIFY_WRITER': {
    'writer-added-by-a-stranger': {
      writerKey: { addClient: eventOf(paper.addClient('wanda'), ['eve', 'otto']).signed },
    },
    'writer-added-in-another-cluster': {
      writerKey: { addClient: eventOf(paper.addClient('wanda'), undefined, { cluster: other }).signed },
    },
  },
  'values ERR_POLICY_BINDING': { 'no-key-commitment': firstFormat },
  'values ERR_VERIFY_BODY': {
    'other-ciphertext': {
      fields: (({ ciphertext, messageKey }) => ({ ciphertext, messageKey }))(seal({ content: '826000' })),
    },
  },
  'values ERR_VERIFY_MESSAGE_KEY': {
    'other-message-key': { fields: { messageKey: other } },
    'changed-key-commitment': { ciphertext: flipLast },
    'value-moved-to-another-namespace': { headAfterSealing: { namespace: 'orders' } },
    'nonzero-padding': { plaintext: flipLast },
    'long-padding': { plaintext: (padded) => concatBytes(padded, new Uint8Array(2)) },
  },
  'content ERR_DECODE_CONTENT': {
    'repeated-name': { content: '8260a2616100616101' },
    'undefined-value': { content: '8260f7' },
    'empty-tags': { content: '846000f6a0' },
  },
  'encoding ERR_DECODE_CONTENT': {
    'trailing-byte': { content: '82600000' },
    'non-shortest-integer': { content: '82601801' },
  },
}

export function makeProofVectors(): ProofVectors {
  const { tlogProof, bundle } = build({})
  const parts = { $genesis: paper.signedGenesis, $tlogProof: utf8(tlogProof), $bundle: bundle, $addClient: addClient }
  const vectorsOf = (kind: ProofVector['kind'], all: Cases) =>
    Object.entries(all).flatMap(([outcome, cases]) =>
      Object.entries(cases).map(([name, recipe]): ProofVector => {
        const {
          options,
          demands,
          trust,
          policy = (bytes) => bytes,
          shows = { name: 'ada', value: '{"newsletters":true}' },
        } = recipe
        const { position, [kind]: file } = build(recipe)
        const [step, code] = outcome.split(' ')
        const result = kind === 'receipt' ? { position } : { position: `${position}.0`, ...shows }
        return {
          name,
          kind,
          options,
          demands,
          ...(code === undefined ? { result } : { refused: [step!, code] }),
          trustPolicy: toBase64(policy(encode(trustPolicy, paper.trustPolicyOf(trust)))),
          file: splitParts(Buffer.from(file), parts),
        }
      }),
    )
  return {
    values: [
      { name: 'put', ...seal({}).steps },
      { name: 'trusted-writer', ...seal(firstFormat).steps },
    ],
    parts: Object.fromEntries(Object.entries(parts).map(([name, bytes]) => [name, toBase64(bytes)])),
    vectors: [
      ...vectorsOf('receipt', receipts),
      ...vectorsOf('disclosure', disclosures),
      ...[noteCases, chainCases].flatMap((cases) => vectorsOf('receipt', cases)),
      ...[demandCases, writerCases, encodingCases].flatMap((cases) => vectorsOf('disclosure', cases)),
    ],
  }
}

/** Receipts whose notes, inclusion proofs or trust policies break one rule. */
import { concatBytes, toBase64, toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import * as paper from '../../../packages/registry/src/example-cluster.fixture.ts'
import {
  bothSets,
  type Case,
  type Cases,
  entry,
  flipLast,
  newSet,
  other,
  rescued,
  rescuedGroup,
  restored,
  toNina,
  witnessed,
} from './cases.ts'
import { eventOf, group, linkOf, originOf, otherTree, rescueOf, signText, startOf } from './paper-proofs.ts'

const withLines = (lines: string): Case => ({ proof: (text) => text + lines })
const lineOf = (name: string, bytes: number) => `— ${name} ${toBase64(new Uint8Array(bytes))}\n`
/** Changes the key ID and the payload of the last line. */
const withLastLine = (change: (bytes: Uint8Array) => Uint8Array): Case => ({
  proof: (text) => text.replace(/\S+(?=\n$)/, (base64) => toBase64(change(Buffer.from(base64, 'base64')))),
})
const textOf = (note: string): string => note.slice(0, note.indexOf('\n\n') + 1)
const signedAgain = (sign: (text: string) => string) => (proof: string) =>
  proof.replace(/(?<=\n\n)[^]*/, (note) => sign(textOf(note)))

function withWitness(name: string, type: number, key: Uint8Array, id?: string): Case {
  const keyId = toHex(sha256(concatBytes(utf8(`${name}\n`), Uint8Array.of(4), key)).subarray(0, 4))
  return { trust: { witnesses: [`${name}+${id ?? keyId}+${toBase64(Uint8Array.of(type, ...key))}`] } }
}

const witnessKey = paper.keyOf('w1')
const transition = linkOf(toNina)
const [g1, g2] = paper.cosignerSetOf(['g1', 'g2']).members
const ofGroup = originOf(2, group)
const endedGroup = (tree: ReturnType<typeof otherTree>) => ({ recorded: tree, successors: [paper.idOf('next')] })
const lostGroup = (tree: ReturnType<typeof otherTree>) => ({ ...endedGroup(tree), endedAt: 1_800_000_000_000 })
const byFormerMembers = { entry: lostGroup, note: { replicas: ['r8', 'r9'] } }
const duringTransition = [linkOf(eventOf(newSet), bothSets, { size: 9 })]

export const noteCases: Cases = {
  valid: {
    'sixteen-lines': withLines(lineOf('stranger', 5).repeat(13)),
    'both-sets-below-a-transition': { links: () => duringTransition, note: bothSets },
    'witnessed-end-of-a-lost-group': { entry: lostGroup, trust: witnessed, root: { note: { witnesses: ['w1'] } } },
    'end-of-a-lost-group-by-former-members': byFormerMembers,
    'end-of-a-lost-group-by-one-member': { entry: lostGroup, note: { replicas: ['g1'] } },
  },
  'checkpoints ERR_VERIFY_NOTE_SIGNATURE': {
    'wrong-cosignature': withLastLine(flipLast),
    'wrong-cosignature-of-a-group': { entry, ...withLastLine(flipLast) },
    'wrong-cosignature-of-a-lost-group': { entry: lostGroup, ...withLastLine(flipLast) },
    'wrong-cosignature-of-a-witness': { trust: witnessed, note: { witnesses: ['w1'] }, ...withLastLine(flipLast) },
    'byte-inside-a-cosignature': withLastLine((bytes) =>
      Uint8Array.of(...bytes.subarray(0, 12), 0, ...bytes.subarray(12)),
    ),
  },
  'checkpoints ERR_POLICY_QUORUM': {
    'no-previous-set-below-a-transition': { links: () => duringTransition, note: { ...bothSets, replicas: ['r4'] } },
  },
  'checkpoints ERR_POLICY_VERIFIER_KEYS': {
    'one-key-for-two-cosigners': {
      entry: () => ({ members: { quorum: 2, members: [g1!, { ...g2!, cosignerKey: g1!.cosignerKey }] } }),
      proof: signedAgain((text) =>
        signText(text, ofGroup, [
          ['g1', 'g1'],
          ['g2', 'g1'],
        ]),
      ),
    },
  },
  'checkpoints ERR_DECODE_NOTE': {
    'plus-in-a-key-name': withLines(lineOf('a+b', 5)),
    'line-without-a-payload': withLines(lineOf('stranger', 4)),
    'text-in-the-empty-line': { proof: (text) => text.replace('\n\n—', '\ntext\n—') },
    'no-last-line-feed': { proof: (text) => text.slice(0, -1) },
  },
  'checkpoints ERR_DECODE_LIMIT': {
    'seventeen-lines': withLines(lineOf('stranger', 5).repeat(14)),
    'long-note': withLines(lineOf('stranger', 49_000)),
  },
  'checkpoints ERR_DECODE_CHECKPOINT': {
    'short-root': {
      proof: signedAgain((text) => signText(text.replace(/\S+\n$/, `${toBase64(other.subarray(1))}\n`))),
    },
  },
  'checkpoints ERR_DECODE_TLOG_PROOF': {
    'other-version-of-the-proof': { proof: (text) => text.replace('@v1', '@v2') },
    'index-with-a-leading-zero': { proof: (text) => text.replace('index 6', 'index 06') },
    'index-of-54-bits': { proof: (text) => text.replace('index 6', `index ${2 ** 53}`) },
  },
  'encoding ERR_DECODE_TLOG_PROOF': { 'hash-without-its-padding': { proof: (text) => text.replace('=\n', '\n') } },
  'checkpoints ERR_POLICY_WITNESSES': {
    'space-in-the-name-of-a-witness': withWitness('a b', 4, witnessKey),
    'short-key-of-a-witness': withWitness('w1', 4, witnessKey.subarray(1)),
    'log-key-as-witness': withWitness('w1', 1, witnessKey),
    'other-key-id-of-a-witness': withWitness('w1', 4, witnessKey, '00000000'),
  },
  'checkpoints ERR_VERIFY_POLICY_CHAIN': {
    'transition-of-another-log': {
      links: () => [
        {
          ...transition,
          transitionCheckpoint: signText(textOf(transition.transitionCheckpoint!).replace('/0\n', '/1\n')),
        },
      ],
    },
  },
  'checkpoints ERR_VERIFY_NOTE_UNSIGNED': {
    'rescued-end-signed-by-strangers': { ...rescued, note: { replicas: ['r8', 'r9'] } },
    'former-members-for-another-tree': { ...byFormerMembers, entry: () => lostGroup(otherTree(9)) },
    'former-members-of-a-group-without-an-end-time': { ...byFormerMembers, entry: endedGroup },
    'former-members-of-a-split-group': {
      ...byFormerMembers,
      entry: (tree) => ({ ...lostGroup(tree), order: { number: 1, change: { type: 'split', at: Uint8Array.of(1) } } }),
    },
    'former-members-of-a-group-in-a-group-start': {
      ...byFormerMembers,
      links: (end) => [startOf({ groups: [{ group, end }] })],
      root: { note: restored },
    },
    'rescue-line-with-another-name': { ...rescued, proof: (text) => text.replace('— rescue', '— other') },
    'rescue-line-with-a-payload': { ...rescued, ...withLastLine(flipLast) },
    'rescue-line-beside-another': { ...rescued, ...withLines(lineOf('stranger', 5)) },
    'rescue-line-for-another-tree': { ...rescued, links: () => [rescueOf(otherTree(9))] },
    'rescue-line-for-another-tree-of-a-group': {
      ...rescuedGroup,
      links: () => [rescueOf(otherTree(4), otherTree(9))],
      entry: endedGroup,
    },
  },
  'receipts ERR_POLICY_WITNESSES': {
    'former-members-under-witnesses': { ...byFormerMembers, trust: witnessed, root: { note: { witnesses: ['w1'] } } },
    'rescued-group-under-witnesses': {
      ...rescuedGroup,
      entry: endedGroup,
      trust: witnessed,
      root: { note: { ...restored, witnesses: ['w1'] } },
    },
  },
  'receipts ERR_POLICY_ORIGIN': {
    'checkpoint-of-another-group': { entry, note: { origin: originOf(2, paper.idOf('next')) } },
  },
  'receipts ERR_POLICY_GENERATION': { 'unknown-generation': { note: { origin: originOf(7) } } },
  'receipts ERR_POLICY_RESTORED': {
    'fork-of-a-rescued-group': { entry, links: () => [rescueOf(otherTree(4), otherTree(8))], root: { note: restored } },
  },
  'receipts ERR_DECODE_VALUE': { 'leaf-with-the-kind-of-a-batch': { leafRecord: (bytes) => bytes.with(2, 5) } },
  'inclusion ERR_VERIFY_INCLUSION': {
    'other-hash-in-the-path': { proof: (text) => text.replace(/(?<=index 6\n).*/, toBase64(other)) },
    'entry-beyond-the-directory': { entry: () => ({ number: 3 }) },
    'batch-record-outside-its-tree': { entry, root: { note: { rootHash: other } } },
  },
  'encoding ERR_DECODE_VALUE': {
    'unknown-field': { policy: (bytes) => Uint8Array.of(bytes[0]! + 1, ...bytes.subarray(1), 7, 0) },
    'missing-field': { policy: (bytes) => Uint8Array.of(bytes[0]! - 1, ...bytes.subarray(1, -2)) },
  },
}

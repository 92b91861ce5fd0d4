/** Receipts whose genesis or policy chain breaks one rule. */
import { decode, encode, fromHex } from '@cipherlog/core'
import * as format from '@cipherlog/format'
import { origin } from '@cipherlog/merkle/verify'
import { clusterOf, signGenesis } from '@cipherlog/registry'
import * as paper from '../../../packages/registry/src/example-cluster.fixture.ts'
import {
  afterChange,
  afterRestore,
  bothSets,
  type Case,
  type Cases,
  flipLast,
  newSet,
  other,
  restored,
  toNewSet,
  toNina,
  withKey,
} from './cases.ts'
import {
  eventOf,
  group,
  linkOf,
  originOf,
  otherTree,
  rescueOf,
  setOperators,
  startOf,
  withSignature,
} from './paper-proofs.ts'

type Possessions = ReturnType<typeof format.signedGenesis.read>[1]

/** A receipt of a cluster with another genesis. */
function withGenesis(changes: Partial<format.Genesis>, change = (all: Possessions) => all) {
  const genesis = paper.genesisOf(changes)
  const [cluster, secrets] = [clusterOf(genesis), [...paper.genesisSecrets(), paper.seedOf('r1 tls')]]
  const [bytes, possessions] = decode(format.signedGenesis, signGenesis(genesis, secrets))
  const note = { origin: origin({ name: paper.name, cluster, group: format.group0, generation: 0 }) }
  return { genesis: encode(format.signedGenesis, [bytes, change(possessions)]), trust: { cluster }, note }
}

const withPossessions = (change: (all: Possessions) => Possessions): Case => withGenesis({}, change)
const withWrongPossession = (of: number) =>
  withPossessions((all) => all.map(([role, index, proof]) => [role, index, role === of ? flipLast(proof) : proof]))
const withLink = (link: format.PolicyChainLink): Case => ({ links: () => [link] })
const withSet = (event: typeof newSet, replicas: string[]): Case => ({
  links: () => [linkOf(eventOf(event), { ...bothSets, replicas: ['r1', 'r2', ...replicas] })],
  note: { replicas },
})
const withTail = (change: Parameters<typeof rescueOf>[2]) => afterRestore(rescueOf(otherTree(4), undefined, change))
const wronglySigned = (event: ReturnType<typeof eventOf>) =>
  withSignature(event, ([role, index, signature]) => [role, index, flipLast(signature)])

function withoutRecoverySet(): Case {
  const base = withGenesis({ recovery: undefined })
  const { cluster } = base.trust
  const event = eventOf(setOperators, ['rita'], { cluster, head: { number: 0, digest: cluster } })
  return { ...base, links: () => [{ ...linkOf(event, base.note), origin: base.note.origin }] }
}

function withElevenCosigners(): Case {
  const [seven, four] = [
    ['a', 'b', 'c', 'd', 'e', 'f', 'g'],
    ['h', 'i', 'j', 'k'],
  ]
  const first = eventOf(paper.cosignerSetEvent(seven))
  const second = eventOf(paper.cosignerSetEvent(four), undefined, first.after)
  const links = [
    linkOf(first, { replicas: ['r1', 'r2', ...seven], logs: ['r1', 'a'] }),
    linkOf(second, { replicas: [...seven, ...four], logs: ['a', 'h'] }, { leafIndex: 4 }),
  ]
  return { links: () => links, note: { replicas: four } }
}

const circuit = paper.circuitOf('stock')
const rule = { fields: [{ name: 'count', bits: 8 }], source: other, file: other }
const twoReplicas = paper.cosignerSetEvent(['r4', 'r5'])
const [r4, r5] = twoReplicas.set.members
const newOperators = linkOf(toNina)
const [otherGenesis] = decode(format.signedGenesis, withGenesis({ createdAt: 1 }).genesis)

export const chainCases: Cases = {
  valid: {
    'operators-without-possessions': withLink(
      linkOf(eventOf({ ...setOperators, possessions: [] } as format.KeyOperation)),
    ),
    'genesis-without-a-recovery-set': withGenesis({ recovery: undefined }),
    'rules-7': withGenesis({ rulesVersion: 7 }),
    'rules-8': withGenesis({ rulesVersion: 8 }),
    'rescue-under-rules-7': { links: (tree) => [rescueOf(tree, undefined, undefined, 7)], note: 'rescue' },
  },
  'policy-chains ERR_VERIFY_GENESIS_POSSESSION': {
    'other-genesis-with-the-same-proofs': {
      genesis: encode(format.signedGenesis, [otherGenesis, decode(format.signedGenesis, paper.signedGenesis)[1]]),
    },
    'wrong-possession-of-an-operator': withWrongPossession(format.roles.operator),
    'wrong-possession-of-a-recovery-key': withWrongPossession(format.roles.recovery),
    'one-possession-too-many': withPossessions((all) => [...all, all[0]!]),
    'one-possession-in-place-of-another': withPossessions((all) => all.with(1, all[0]!)),
  },
  'policy-chains ERR_RULES_UNKNOWN': {
    'unknown-rules': withGenesis({ rulesVersion: 99 }),
    'rules-of-a-rescue-in-a-genesis': withGenesis({ rulesVersion: 6 }),
  },
  'policy-chains ERR_VERIFY_GENESIS_QUORUM': {
    'threshold-above-its-keys': withGenesis({ operators: { ...paper.genesis.operators, threshold: 4 } }),
  },
  'policy-chains ERR_VERIFY_GENESIS_CEREMONY': {
    'circuit-without-a-ceremony': withGenesis({ circuits: [paper.circuitOf('stock', false)] }),
  },
  'policy-chains ERR_VERIFY_GENESIS_CIRCUITS': {
    'circuit-with-a-rule': withGenesis({ circuits: [{ ...circuit, rule }] }),
    'one-circuit-twice': withGenesis({ circuits: [circuit, circuit] }),
  },
  'policy-chains ERR_VERIFY_GENESIS_KEYS': {
    'operator-with-the-key-of-a-replica': withGenesis({ operators: { threshold: 1, keys: [paper.keyOf('r1 tls')] } }),
  },
  'policy-chains ERR_POLICY_ORIGIN': { 'trust-in-a-group': { trust: { group } } },
  'signatures-of-operators ERR_VERIFY_POLICY_CHAIN': {
    'wrong-signature-on-a-link': afterChange(linkOf(wronglySigned(eventOf(newSet)), bothSets)),
    'wrong-signature-of-the-recovery-set': withLink(linkOf(wronglySigned(eventOf(setOperators, ['rita'])))),
    'signature-with-another-role': afterChange(
      linkOf(
        withSignature(eventOf(newSet), ([, index, signature]) => [format.roles.recovery, index, signature]),
        bothSets,
      ),
    ),
    'signature-beyond-the-keys': withLink(linkOf(withSignature(toNina, ([role, , signature]) => [role, 9, signature]))),
    'recovery-without-a-recovery-set': withoutRecoverySet(),
    'link-for-other-operators': withLink(linkOf(eventOf(setOperators, undefined, { operatorSetVersion: 5 }))),
    'restore-for-other-operators': afterRestore(startOf({ operatorSetVersion: 5 })),
    'restore-for-another-cluster': afterRestore(startOf({ cluster: other })),
  },
  'inclusion ERR_VERIFY_POLICY_CHAIN': {
    'end-of-a-link-outside-its-tree': withLink(linkOf(toNina, { rootHash: other })),
  },
  'policy-chains ERR_VERIFY_POLICY_CHAIN': {
    'link-with-another-origin': withLink({ ...newOperators, origin: originOf(1) }),
    'link-before-what-its-signers-saw': withLink(linkOf(toNina, {}, { leafIndex: 1 })),
    'transition-after-the-batch': withLink(linkOf(toNina, {}, { size: 259 })),
    'link-that-adds-a-client': withLink(linkOf(eventOf(paper.addClient('eve')), {}, { hasEnd: true })),
    'operators-without-an-end': withLink({ ...newOperators, end: undefined }),
    'end-with-another-number': withLink(
      linkOf({ ...toNina, after: { ...toNina.after, head: { ...toNina.after.head, number: 2 } } }),
    ),
    'quorum-of-a-half': withSet(paper.cosignerSetEvent(['r4', 'r5'], 1), ['r4']),
    'quorum-above-the-members': withSet(paper.cosignerSetEvent(['r4'], 2), ['r4']),
    'one-peer-id-twice': withSet(
      { ...twoReplicas, set: { quorum: 2, members: [r4!, { ...r5!, peerId: r4!.peerId }] } },
      ['r4', 'r5'],
    ),
    'eleven-cosigners': withElevenCosigners(),
    'neutral-point-as-a-key': withKey(fromHex('01'.padEnd(64, '0'))),
    'key-of-order-two': withKey(fromHex(`ec${'ff'.repeat(30)}7f`)),
    'restore-after-leaf-0': afterRestore({ ...startOf(), leafIndex: 1 }),
    'restore-of-a-group': afterRestore(startOf({ group })),
    'restore-to-the-same-generation': {
      links: () => [startOf({}, 'r5'), startOf({ oldOrigin: originOf(1) })],
      note: restored,
    },
    'restore-before-the-last-event': {
      links: () => [toNewSet, startOf({}, 'r5')],
      note: { ...restored, replicas: ['r5'] },
    },
    'restore-before-the-first-batch': afterRestore(startOf({ end: otherTree(1) })),
    'restore-after-another-event': afterRestore(startOf({ registryHead: { number: 0, digest: other } })),
    'rescue-of-one-log-twice': withTail((log) => [log, log]),
    'rescue-without-the-root-log': withTail((log) => [{ ...log, origin: originOf(2, group) }]),
    'rescue-with-another-end': withTail((log) => [{ ...log, end: otherTree(5) }]),
    'rescue-with-more-cosigned-than-held': withTail((log) => [{ ...log, cosigned: 4, held: 3 }]),
    'rescue-with-parts-before-what-is-held': withTail((log) => [{ ...log, partsFrom: 3 }]),
    'rescue-with-parts-after-its-end': withTail((log) => [{ ...log, partsFrom: 5 }]),
  },
}

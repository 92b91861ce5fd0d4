import { encode, utf8 } from '@cipherlog/core'
import {
  directoryRootAlgorithm,
  groupEntry,
  group0,
  groupReceipt as groupReceiptCodec,
  leafRecord as leafRecordCodec,
  type GroupEntry,
  type GroupReceipt,
  type TrustPolicy,
} from '@cipherlog/format'
import { formatTlogProof, leafHash, origin as originOf } from '@cipherlog/merkle/verify'
import { describe, expect, test } from 'vitest'
import {
  auditPath,
  cluster,
  codeOf,
  cosignerSetOf,
  ExampleCluster,
  name,
  rootOf,
  trustPolicyOf,
} from '../example-cluster.fixture.ts'
import { routingKeyOf, rangeContains, successorId } from './group-directory.ts'
import { verifyReceipt } from './receipt.ts'

const group = successorId(cluster, 0, 0)
const groupOrigin = originOf({ name, cluster, group, generation: 0 })
const members = ['r2', 'r3', 'r4']

/** The trail of the group: its leaf 5 is the one that the receipt is about. */
const leaves = Array.from({ length: 9 }, (_, i) =>
  encode(leafRecordCodec, {
    kind: 3,
    group,
    logIndex: i,
    logTime: 1_000,
    digest: new Uint8Array(32).fill(i),
    verdicts: [0, 3],
  }),
)
const rootHash = rootOf(leaves)

const ended: GroupEntry = {
  number: 0,
  group: group0,
  generation: 0,
  height: 0,
  from: new Uint8Array(0),
  members: cosignerSetOf(['r1', 'r2', 'r3']),
  successors: [group],
}
const entryOf = (changes: Partial<GroupEntry> = {}): GroupEntry => ({
  number: 1,
  group,
  generation: 0,
  height: 1,
  from: new Uint8Array(0),
  members: cosignerSetOf(members),
  ...changes,
})

function receiptOf(
  options: {
    entry?: Partial<GroupEntry>
    signers?: readonly string[]
    /** What the group's checkpoint claims. */
    rootHash?: Uint8Array
    /** A leaf of the root log after the batch record. */
    later?: boolean
    changes?: Partial<GroupReceipt>
  } = {},
): Uint8Array {
  const root = new ExampleCluster()
  const entries = [ended, entryOf(options.entry)].map((entry) => encode(groupEntry, entry))
  root.addLeaf(3, new Uint8Array(0), [])
  const size = root.closeBatch([directoryRootAlgorithm, rootOf(entries)])
  if (options.later === true) root.addLeaf(3, new Uint8Array(0), [])
  return encode(groupReceiptCodec, {
    version: 2,
    leafRecord: leaves[5]!,
    tlogProof: formatTlogProof({
      index: 5,
      proof: auditPath(leaves, 5),
      checkpoint: root.note(9, {
        replicas: options.signers ?? ['r3', 'r4'],
        origin: groupOrigin,
        rootHash: options.rootHash ?? rootHash,
      }),
    }),
    entry: { entry: entries[1]!, entryCount: 2, path: [leafHash(entries[0]!)] },
    rootBatchRecord: root.leaves[size - 1]!,
    rootTlogProof: formatTlogProof({
      index: size - 1,
      proof: root.inclusionProof(size - 1),
      checkpoint: root.note(root.leaves.length, { replicas: ['r1', 'r2'] }),
    }),
    policyChain: root.policyChain(),
    ...options.changes,
  })
}
const refusal = (receipt: Uint8Array, trustPolicy: TrustPolicy = trustPolicyOf()) =>
  codeOf(() => verifyReceipt({ receipt, trustPolicy, requireApplied: false }))

describe('the receipt of a group', () => {
  test('is verified with only the attestation of the root log', () => {
    const { position, verdict, checkpoint } = verifyReceipt({
      receipt: receiptOf(),
      trustPolicy: trustPolicyOf(),
      command: 1,
      requireApplied: false,
    })
    expect(position).toBe(`${groupOrigin}#5.1`)
    expect(verdict).toBe(3)
    expect(checkpoint).toMatchObject({ size: 9, rootHash })
  })

  test.each<[string, Uint8Array, string]>([
    ['too few members of the group signed', receiptOf({ signers: ['r3'] }), 'ERR_POLICY_QUORUM'],
    ['replicas signed that are no members', receiptOf({ signers: ['r1', 'r2'] }), 'ERR_POLICY_ORIGIN'],
    [
      'the leaf is not in the tree that they signed',
      receiptOf({ rootHash: new Uint8Array(32) }),
      'ERR_VERIFY_INCLUSION',
    ],
    ['the root log went on after its batch record', receiptOf({ later: true }), 'ERR_VERIFY_GROUP'],
    [
      'the entry is not the one of the directory',
      receiptOf({
        changes: { entry: { entry: encode(groupEntry, entryOf({ height: 2 })), entryCount: 2, path: [rootHash] } },
      }),
      'ERR_VERIFY_INCLUSION',
    ],
    [
      'the root log has recorded another root for this size',
      receiptOf({ entry: { recorded: { treeSize: 9, rootHash: new Uint8Array(32) } } }),
      'ERR_VERIFY_SPLIT_VIEW',
    ],
    ['the entry is of another group', receiptOf({ entry: { group: successorId(cluster, 1, 0) } }), 'ERR_POLICY_ORIGIN'],
  ])('is refused if %s', (_, receipt, code) => {
    expect(refusal(receipt)).toBe(code)
  })
})

test('a range excludes its upper bound, and a command without a key is routed by the empty key', () => {
  const at = routingKeyOf('orders', Uint8Array.of(7))
  expect(rangeContains({ from: new Uint8Array(0) }, at)).toBe(true)
  expect(rangeContains({ from: at }, at)).toBe(true)
  expect(rangeContains({ from: new Uint8Array(0), to: at }, at)).toBe(false)
  expect(rangeContains({ from: new Uint8Array(0), to: at }, routingKeyOf('orders'))).toBe(true)
  expect(routingKeyOf('orders')).toEqual(utf8('orders\0'))
  expect(rangeContains({ from: routingKeyOf('orders') }, routingKeyOf('order'))).toBe(false)
})

test('successor groups get their own ids', () => {
  const ids = [successorId(cluster, 0, 0), successorId(cluster, 1, 0), successorId(cluster, 1, 1)]
  expect(new Set(ids.map(String)).size).toBe(3)
  expect(ids.every(({ length }) => length === 16)).toBe(true)
})

/** Builds trails with all keys at hand: a real ledger makes an honest log, and its quorum then signs a forged batch. */
import { decode, encode, toHex, utf8 } from '@cipherlog/core'
import { recordLine } from '@cipherlog/verify/export-lines'
import { labelledHash, labels, sha256 } from '@cipherlog/crypto/hash'
import { messageKeyOf, sealValue } from '@cipherlog/crypto/seal'
import { batchRecord, contextBytes, group0, leafKinds, leafRecord, suites, type LeafRecord } from '@cipherlog/format'
import { rootOfBatch } from '@cipherlog/merkle/batch'
import { leafHash } from '@cipherlog/merkle/verify'
import { decodeKeyEvent } from '@cipherlog/registry'
import { FixtureCluster, namespace, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque, seededRandom } from '@cipherlog/testkit/paper-keys'
import { encodeContent } from '../../../packages/value/src/content.ts'
import { LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { rootOf } from '../../../packages/registry/src/example-cluster.fixture.ts'
import { noteOf, plainLeaf, storeTrail, type PlainLeaf } from '../audit/rich-trail.ts'

export const createLog = (name: string) => namespace(name, 'log', suites.hpkeXwing, 'records')

function setUp(cluster: FixtureCluster) {
  const version = cluster.xwingVersion('records', 1)
  return [
    cluster.createKeyset('records', suites.hpkeXwing, version),
    cluster.activate('records', 1, version),
    createLog('events'),
    createLog('faulty'),
    namespace('orders', 'kv', suites.hpkeXwing, 'records'),
    cluster.addClient('alice', [{ namespaces: '*', operations: ['envelope', 'append'] }]),
  ]
}

/** A log whose writer has a session and an envelope. */
export async function startLog(rulesVersion = 5) {
  const cluster = await FixtureCluster.build({ rulesVersion, setUp })
  const root = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  const envelope = alice.envelope({ namespace: 'events' })
  await root.apply(alice.open())
  await root.apply(alice.bundle([envelope]))

  /** Appends a record that is sealed for a partition, under any partition id. @returns its line in an export. */
  async function append(
    to: string,
    key: Uint8Array | undefined,
    partition: string,
    under = envelope.id,
  ): Promise<string> {
    const { head } = alice.append(under, { namespace: to, key, valueFormat: 2 })
    const context = labelledHash(labels.context, contextBytes(cluster.id, alice.id, head))
    const sealing = { contentKey: opaque('content key', 32), context, valueFormat: 2 } as const
    const value = 'caf\ufffd'
    const ciphertext = sealValue({
      ...sealing,
      content: encodeContent('', value, partition),
      random: seededRandom(to),
    })
    const command = { head: { ...head, ciphertext: { sha256: sha256(ciphertext), bytes: ciphertext.length } } }
    const position = `${root.ledger.origin}#${root.leaves.length}.0`
    await root.apply(alice.bundle([{ ...command, bodies: { ciphertext } }]))
    const messageKey = messageKeyOf({ ...sealing, sealed: ciphertext })
    return recordLine({ position, logTime: root.now, client: alice.id, partition, value, messageKey, ciphertext })
  }
  return { cluster, root, alice, envelope: envelope.id, append }
}

export interface ForgedLeaf extends Partial<LeafRecord> {
  readonly kind: LeafRecord['kind']
  readonly signed: Uint8Array
}

/** The leaves of a log, one more, and a batch record that fits it. */
export function withForged(
  { leaves, batchRecord: last }: LedgerDriver,
  { signed, ...fields }: ForgedLeaf,
): PlainLeaf[] {
  const stamp = { group: group0, logIndex: last.logIndex + 1, logTime: last.logTime }
  const record = encode(leafRecord, { ...stamp, digest: sha256(signed), ...fields })
  const opened = fields.kind === leafKinds.keyEvent ? decodeKeyEvent(signed) : undefined
  const batch = encode(batchRecord, {
    ...last,
    logIndex: stamp.logIndex + 1,
    firstLeaf: leaves.length,
    leafCount: 1,
    batchRoot: rootOfBatch([leafHash(record)]),
    registryHead: opened ? { number: opened.event.number, digest: opened.digest } : last.registryHead,
  })
  const none = new Uint8Array(0)
  return [...leaves.map(plainLeaf), { record, signed, body: none }, { record: batch, signed: none, body: none }]
}

export const treeOf = (leaves: readonly Pick<PlainLeaf, 'record'>[]) => ({
  treeSize: leaves.length,
  rootHash: rootOf(leaves.map(({ record }) => record)),
})

export const checkpointOf = ({ ledger, leaves }: LedgerDriver, signers: Parameters<typeof noteOf>[2]): Uint8Array =>
  utf8(noteOf(ledger.origin, treeOf(leaves), signers))

export function folderOf({ leaves }: LedgerDriver): string {
  const group = toHex(decode(leafRecord, leaves[0]!.record).group)
  return group === toHex(group0) ? 'trail/' : `groups/${group}/trail/`
}

/** The files of a log by their paths in a backup, without the bodies, which the verifier of an export does not read. */
export async function filesOf(
  log: LedgerDriver,
  leaves = log.leaves.map(plainLeaf),
): Promise<Record<string, Uint8Array>> {
  const checkpoint = noteOf(log.ledger.origin, treeOf(leaves), { cosigners: ['r1', 'r2'] })
  const policyChain = log.ledger.registry.policyChain(() => undefined)
  const files = [...(await storeTrail(leaves, [{ checkpoint, size: leaves.length, policyChain }]))]
  const needed = files.filter(([path]) => /^(?:checkpoint|policy-chain|tile\/(?!body))/.test(path))
  return Object.fromEntries(needed.map(([path, bytes]) => [folderOf(log) + path, bytes]))
}

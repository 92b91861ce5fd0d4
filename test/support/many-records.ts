/** Writes a trail with any number of records, and its trust policy, without a server. */
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { group0 } from '@cipherlog/format'
import { encodeTrustPolicy } from '@cipherlog/registry'
import { keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { LedgerDriver } from '../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { firstReplicas, noteOf, plainLeaf, storeTrail } from '../conformance/audit/rich-trail.ts'

export interface WrittenTrail {
  readonly trail: string
  readonly policy: string
  readonly leaves: number
}

/** @param bundle - commands in a bundle. Each bundle is a leaf. */
export async function writeTrail(folder: string, commands: number, bundle: number): Promise<WrittenTrail> {
  const cluster = await FixtureCluster.build()
  const driver = await LedgerDriver.start(cluster)
  const [alice, bob] = [new Writer(cluster), new Writer(cluster, 'bob')]
  const envelope = alice.envelope()
  await driver.apply(alice.open())
  await driver.apply(bob.open())
  await driver.apply(alice.bundle([envelope]))
  for (let written = 0; written < commands; written += bundle) {
    // The load peaks in the middle, as during a day.
    driver.now += Math.round(2000 * bundle * (1.1 + Math.cos((2 * Math.PI * written) / commands)))
    await driver.apply(
      alice.bundle(
        Array.from({ length: bundle }, (_, i) =>
          i % 3 === 2 ? alice.append(envelope.id) : alice.put(`order ${written + i}`, envelope.id),
        ),
      ),
    )
    // Bob may not delete.
    if (written % (64 * bundle) === 0) await driver.apply(bob.bundle([bob.put('a', envelope.id, { op: 'delete' })]))
  }
  await driver.apply(keyEvent(cluster.event({ type: 'revokeClient', client: bob.id, reason: 'has left' })))
  await driver.mark()
  const { ledger, leaves, closed } = driver
  const { size, rootHash } = closed.at(-1)!
  const checkpoint = noteOf(ledger.origin, { treeSize: size, rootHash }, { cosigners: firstReplicas })
  const policyChain = ledger.registry.policyChain(() => undefined)
  const trail = join(folder, 'trail')
  for (const [path, bytes] of await storeTrail(leaves.map(plainLeaf), [{ size, checkpoint, policyChain }])) {
    await mkdir(dirname(join(trail, path)), { recursive: true })
    await writeFile(join(trail, path), bytes)
  }
  const policy = join(folder, 'trust-policy.cbor')
  const plain = { version: 1, cluster: cluster.id, group: group0, generation: 0 } as const
  await writeFile(policy, encodeTrustPolicy({ ...plain, witnesses: [], witnessesRequired: 0 }))
  return { trail, policy, leaves: size }
}

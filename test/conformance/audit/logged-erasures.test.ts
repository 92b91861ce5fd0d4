/** The erasures in a trail, as a restore reads them from old nodes and newer backups. */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { encode, toHex, utf8 } from '@cipherlog/core'
import { commandArguments, suites } from '@cipherlog/format'
import { loggedChanges, loggedErasures } from '@cipherlog/storage'
import { keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { endOf, newReplicas } from '../../../packages/machine/src/fixtures/restored.fixture.ts'
import { plainLeaf, storeTrail } from './rich-trail.ts'

let folder: string
beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'cipherlog-erasures-'))))
afterEach(() => rm(folder, { recursive: true }))

async function write(driver: LedgerDriver): Promise<void> {
  for (const [path, bytes] of await storeTrail(driver.leaves.map(plainLeaf), [])) {
    await mkdir(dirname(join(folder, path)), { recursive: true })
    await writeFile(join(folder, path), bytes)
  }
}

const keyOf = (name: string) => opaque(`key ${name}`, 33)

test('a trail lists the erasures from a given leaf on, without rejected ones', async () => {
  const cluster = await FixtureCluster.build({ rulesVersion: 3 })
  const driver = await LedgerDriver.start(cluster)
  await driver.apply(keyEvent(cluster.event(cluster.addClient('dpo', [{ namespaces: '*', operations: ['erase'] }]))))
  const [alice, dpo] = [new Writer(cluster), new Writer(cluster, 'dpo')]
  for (const writer of [alice, dpo]) await driver.apply(writer.open())
  const head = { namespace: 'orders', op: 'erase', keyset: idOf('records'), suite: suites.hpkeXwing }
  const erase = (writer: Writer, name: string) => writer.command({ ...head, key: keyOf(name) }, {})
  const forget = dpo.command({ ...head, args: encode(commandArguments, { subject: utf8('ada') }) }, {})
  const leaf = driver.ledger.treeSize
  await driver.apply(dpo.bundle([erase(dpo, 'a'), forget]))
  // Without the right.
  await driver.apply(alice.bundle([erase(alice, 'b')]))
  // More than one tile.
  for (let i = 0; i < 300; i++) await driver.apply(alice.bundle([erase(alice, `${i}`)]))
  const later = driver.ledger.treeSize
  await driver.apply(dpo.bundle([erase(dpo, 'c')]))
  await driver.mark()
  await write(driver)
  const both = [
    { leaf, names: [['orders', keyOf('a')]], subjects: [utf8('ada')] },
    { leaf: later, names: [['orders', keyOf('c')]], subjects: [] },
  ]
  expect(await loggedErasures(folder, 0)).toEqual(both)
  const scope = { namespace: 'orders', keyset: idOf('records'), client: idOf('dpo') }
  expect((await loggedChanges(folder, 0))!.erasures.map(({ scopes }) => scopes)).toEqual([[scope], []])
  expect(await loggedErasures(folder, leaf)).toEqual(both)
  expect(await loggedErasures(folder, leaf + 1)).toEqual(both.slice(1))
  expect(await loggedErasures(folder, later + 50)).toEqual([])
  await rm(join(folder, 'tile', 'entries', '000'))
  expect([await loggedErasures(folder, 0), await loggedErasures(folder, later)]).toEqual([undefined, both.slice(1)])
})

test('the trail of a restored log also names what the restore did not bring back', async () => {
  const cluster = await FixtureCluster.build({ rulesVersion: 3 })
  const old = await LedgerDriver.start(cluster)
  const erasures = { names: [['orders', keyOf('a')] as [string, Uint8Array]], subjects: [utf8('ada')] }
  await write(await old.restored(cluster.groupStart(old.ledger, endOf(old), newReplicas, { erasures })))
  const found = (await loggedErasures(folder, 0))!
  expect(found.map(({ leaf, names }) => [leaf, names.map(([namespace, key]) => `${namespace} ${toHex(key)}`)])).toEqual(
    [[0, [`orders ${toHex(keyOf('a'))}`]]],
  )
})

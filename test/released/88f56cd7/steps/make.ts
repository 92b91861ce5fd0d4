/**
 * Fills two local nodes with what was new in this release, and notes what must read back.
 * Arguments: the folder of the data, and the file for the notes.
 */
import { equal } from 'node:assert/strict'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { encodeTrustPolicy } from 'cipherlog'
import { billOf, namespaces, openNotes, openShop, signUp } from '../program/application.ts'
import type { Expected } from '../program/expected.ts'
import { Folder } from '../program/kit.ts'

const [data, out] = process.argv.slice(2) as [string, string]
const [me, damaged] = [new Folder(join(data, 'shop')), new Folder(join(data, 'damaged'))]
const files = join(data, 'files')
await mkdir(files, { recursive: true })

async function fillShop() {
  await (await openShop(me.path, 'reporter')).close()
  await using shop = await openShop(me.path, 'service')
  const { position } = await signUp(shop, 'acme')
  await signUp(shop, 'globex')
  const partitionIds: Record<string, string> = {}
  for (const partition of ['acme', 'globex']) {
    const [activity, bills] = [shop.log('activity', { partition }), shop.kv('bills', { partition })]
    await bills.put('b-1', billOf('ada', 1))
    await shop.transaction((tx) => {
      tx.put(bills, 'b-1', billOf('ada', 1999, 'An engine for Łódź'))
      tx.append(activity, { action: 'order' })
    })
    await shop.files('attachments', { partition }).put('terms.txt', new Blob([`The terms for ${partition}`]))
    await writeFile(join(files, `${partition}.jsonl`), activity.exportWithProof())
    partitionIds[partition] = await activity.partitionId()
  }
  await writeFile(join(files, 'trust-policy.cbor'), encodeTrustPolicy(shop.trustPolicy))
  await shop.kv('bills', { partition: 'globex' }).put('b-2', billOf('eve', 5, 'zeppelin'))
  await (await shop.sql(['bills'], { file: join(files, 'bills.db') })).close()

  // The view's file lacks this erasure and these writes.
  const erased = await shop.erasePartition('globex', { namespaces })
  await shop.untilErased(erased, { timeoutMs: 120_000 })
  await shop.kv('bills', { partition: 'acme' }).put('b-3', billOf('bob', 700, 'A new engine'))
  await shop.kv('bills', { partition: 'globex' }).put('b-4', billOf('cy', 80))
  return { signUp: position, erasure: erased.map((each) => each.position), partitionIds }
}

async function loseValue(): Promise<string> {
  const app = await openNotes(damaged.path)
  await app.kv('notes').put('before', 1)
  const { position } = await app.kv('notes').put('lost', 2)
  // The value must be older than the edge of a snapshot, which has another copy. An erasure ends with a snapshot.
  for (let count = 0; count < 260; count++) await app.kv('notes').put('filler', count)
  await app.untilErased(await app.kv('notes').erase('filler'), { timeoutMs: 120_000 })
  await app.close()
  await damaged.cli('down')

  const trail = join(damaged.path, 'nodes/1/data/trail')
  const pack = await readFile(join(trail, 'tile/body/000'))
  const row = 8 * parseInt(position.split('#')[1]!)
  const offset = pack.readUInt32BE(row)
  await writeFile(join(trail, 'tile/body/000'), pack.fill(0, offset, offset + pack.readUInt32BE(row + 4)))
  await rm(join(trail, 'trail-open'))

  await using later = await openNotes(damaged.path)
  const { losses } = JSON.parse((await damaged.outcome(['cluster', 'losses'])).out)
  equal(losses.length, 1)
  await damaged.cli('cluster', 'accept-loss', losses[0].name)
  await later.kv('notes').put('after', 3)
  return position
}

const noted = await fillShop()
await me.cli('down')
const lost = await loseValue()
await damaged.cli('down')
const expected: Expected = { endedAt: Date.now(), ...noted, lost }
await writeFile(out, `${JSON.stringify(expected, undefined, 1)}\n`)

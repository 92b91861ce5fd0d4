/**
 * Fills four local nodes with what was new in this release, and notes what must read back.
 * Arguments: the folder of the data, and the file for the notes.
 */
import { equal } from 'node:assert/strict'
import { cp, mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { encodeTrustPolicy } from 'cipherlog'
import { createCopy, set, type MergingSet } from 'cipherlog/merging'
import { Folder } from '../../harness/kit.ts'
import { addJanuary, mailer, openNotes, openShop } from '../program/application.ts'
import type { Expected } from '../program/expected.ts'

const [data, out] = process.argv.slice(2) as [string, string]
const [me, damaged, restored] = ['shop', 'damaged', 'restored'].map((name) => new Folder(join(data, name), null)) as [Folder, Folder, Folder]
const files = join(data, 'files')
await mkdir(files, { recursive: true })

async function fillShop() {
  await using shop = await openShop(me.path)
  for (const partition of ['ada', 'bob', 'cy']) await shop.kv('carts', { partition }).put('lamp', 1)
  const { expiresAt } = (await shop.kv('carts', { partition: 'ada' }).get('lamp'))!
  await addJanuary(shop)

  const activity = shop.log('activity', { partition: 'acme' })
  for (const action of ['sign up', 'order', 'pay']) await activity.append(action)
  let resume: string | undefined
  for await (const change of activity.changes(mailer)) {
    resume ??= change.resume
    if (change.value === 'pay') break
  }
  await writeFile(join(files, 'acme.jsonl'), activity.exportWithProof({ selfContained: true }))
  await writeFile(join(files, 'trust-policy.cbor'), encodeTrustPolicy(shop.trustPolicy))

  const streets = shop.kv('streets')
  for (const [name, street] of Object.entries({ a: 'Hauptstraße', b: 'Ελλάδα', c: 'Zeppelin' })) await streets.put(name, { street })
  const { entries, next } = await streets.page({ limit: 1 })
  await (await shop.sql(['streets'], { file: join(files, 'streets.db') })).close()
  await sleep(1500)
  const beforeChanges = Date.now()
  await sleep(1500)
  await streets.put('c', { street: 'Kurze Straße' })

  const copy = createCopy(set)
  copy.change((list, writer) => set.add(list, writer, 'tea'))
  await copy.sync(shop.kv<MergingSet>('shopping'), 'list')
  copy.change((list, writer) => set.add(list, writer, 'milk'))

  await me.cli('apply', join(import.meta.dirname, '../program/application.ts'), '--secret', 'reporter', '--out', join(files, 'reporter.secret'))
  await me.cli('backup', join(files, 'backup'))
  // The backup lacks this erasure, which ends with a snapshot.
  await shop.untilErased(await shop.eraseSubject('bob'), { timeoutMs: 120_000 })
  await me.cli('erase', '--export', join(files, 'erasures.txt'))
  const page = { next: next!, name: entries[0]!.name }
  return { partitionId: await activity.partitionId(), expiresAt: expiresAt!, resume: resume!, page, beforeChanges, savedCopy: copy.state }
}

async function loseRecord(): Promise<string> {
  const app = await openNotes(damaged.path)
  await app.log('events').append(1)
  const { position } = await app.log('events').append(2)
  await app.log('events').append(3)
  // The record must be older than the edge of a snapshot, which has another copy. An erasure ends with a snapshot.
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

  const { losses } = JSON.parse((await damaged.outcome(['cluster', 'losses'])).out)
  equal(losses.length, 1)
  await damaged.cli('down')
  // After its digest, the marker file is a map whose first field is its version.
  equal((await readFile(join(trail, 'trail-open')))[34], 2)
  await cp(damaged.path, join(data, 'unaccepted'), { recursive: true })

  const later = await openNotes(damaged.path)
  await damaged.cli('cluster', 'accept-loss', losses[0].name)
  await later.log('events').append(4)
  await damaged.cli('backup', join(files, 'backup-with-loss'))
  await later.close()
  await damaged.cli('down')
  return position
}

/** The restore repeats more than 4 KiB of erasures, so it needs `settle` leaves. */
async function restoreWithManyErasures(): Promise<void> {
  const backup = join(data, 'before-erasures')
  const app = await openNotes(restored.path)
  const notes = app.kv('notes')
  const names = Array.from({ length: 250 }, (_, at) => `erased-${at}`)
  await Promise.all(['kept', ...names].map((name) => notes.put(name, name)))
  await restored.cli('backup', backup)
  await app.untilErased((await Promise.all(names.map((name) => notes.erase(name)))).flat(), { timeoutMs: 120_000 })
  await app.close()
  await restored.cli('down')
  await restored.cli('restore', backup, '--nodes', '1')
  await (await openNotes(restored.path)).close()
  await restored.cli('down')
  await rm(backup, { recursive: true })
}

const noted = await fillShop()
await me.cli('down')
const lost = await loseRecord()
await restoreWithManyErasures()
const expected: Expected = { endedAt: Date.now(), ...noted, lost }
await writeFile(out, `${JSON.stringify(expected, undefined, 1)}\n`)

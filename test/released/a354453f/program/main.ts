/** Reads the data of a354453f, and goes on with each feature where that release had stopped. */
import { createHash } from 'node:crypto'
import { cp, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cipherlog } from 'cipherlog'
import { decodeTrustPolicy, verifyDisclosure } from 'cipherlog/verify'
import { openHall, scan, schema } from './application.ts'
import type { Expected } from './expected.ts'
import {
  all,
  codeOf,
  finish,
  Folder,
  has,
  movePorts,
  part,
  passphrase,
  passphraseOf,
  readBytes,
  same,
} from '../../harness/kit.ts'

const [data, expectedFile] = process.argv.slice(2) as [string, string]
const expected = JSON.parse(await readFile(expectedFile, 'utf8')) as Expected
const me = new Folder(join(data, 'cluster'))
const files = join(data, 'files')
const policyFile = join(me.path, 'trust-policy.cbor')
const trustPolicy = decodeTrustPolicy(await readBytes(policyFile))

const hashOf = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')
const permissionsOf = async (log: Cipherlog): Promise<string[]> =>
  (await all(log.kv('permissions').list())).map(({ name }) => name).sort()

/** What the cluster and both backups hold. */
async function readBack(log: Cipherlog): Promise<void> {
  const scans = log.files('scans')
  const file = await scans.get('ada/mri')
  has('a file', file, { size: scan.length, meta: { type: 'application/dicom' } })
  same('its content', hashOf(Buffer.concat(await all(file!.stream()))), hashOf(scan))
  same(
    'the files that are not erased',
    (await all(scans.list())).map(({ name }) => name),
    ['ada/mri'],
  )
  has('the write in the tail', await log.kv('permissions').get('ada'), { value: { newsletter: true } })
}

async function changeFiles(log: Cipherlog): Promise<void> {
  const scans = log.files('scans')
  has(
    'a replaced file',
    await scans.put('ada/mri', Uint8Array.of(7), {
      subject: 'ada',
      ifPosition: (await scans.get('ada/mri'))!.position,
    }),
    { size: 1 },
  )
  await scans.erase('ada/mri')
  same('an erased file', await scans.get('ada/mri'), undefined)
}

async function queryView(log: Cipherlog): Promise<void> {
  const view = await log.sql(['bills'], { schema, file: join(files, 'bills.db') })
  try {
    const found = await view.query(
      `select name, value->>'total' total from notes(?) join bills on id = notes.rowid order by name`,
      ['engine'],
    )
    same('the rows after a write and an erasure', found, [
      { name: 'b-1', total: 1999 },
      { name: 'b-3', total: 700 },
    ])
  } finally {
    await view.close()
  }
}

async function replicate(log: Cipherlog): Promise<void> {
  const { hall, applied } = await openHall(log)
  try {
    const state = await hall.read(({ seats, refused, opened }) => [[...seats], [...refused], opened])
    same('the state', state, [
      [
        ['A1', 0],
        ['A2', 1],
        ['A3', 3],
        ['A4', 4],
      ],
      [2n],
      new Date(0),
    ])
    same(
      'commands of the snapshot that were applied again',
      applied.filter((order) => order < 4),
      [],
    )
    const book = (seat: string, order: number) => hall.propose({ seat, order }, { idempotencyKey: `order-${order}` })
    same(
      'the first results of repeated commands',
      [await book('A1', 0), await book('A1', 2), await book('A4', 4)],
      ['booked', 'taken', 'booked'],
    )
    same('another command with a used key', await codeOf(book('B1', 1)), 'ERR_REJECTED_REPEATED')
    same('new commands', [await book('A2', 5), await book('A5', 6)], ['taken', 'booked'])
  } finally {
    await hall.close()
  }
}

async function disclosures(log: Cipherlog): Promise<void> {
  for (const [which, name] of [
    ['tail', 'ada'],
    ['later', 'cy'],
  ] as const) {
    const [file, position] = [join(files, `${which}.disclosure`), expected.disclosed[which]]
    const record = {
      namespace: 'permissions',
      name,
      value: { newsletter: true },
      restsOn: 'signature',
      position,
      client: Buffer.from(expected.client, 'hex'),
    }
    const verify = (disclosure: Uint8Array) => verifyDisclosure({ disclosure, trustPolicy, requireSignature: true })
    has(`the stored disclosure of ${name}`, verify(await readBytes(file)), record)
    has('a new one of the same record', verify(await log.disclose(position)), record)
    await me.cli('receipt', 'verify', file, '--policy', policyFile, '--require-signature')
  }
}

async function follow(): Promise<void> {
  await me.use((log) => log.kv('permissions').put('new', { newsletter: true }))
  await me.cli('backup', join(files, 'continued'), '--follow', '--once')
}

/** Only the kit and one backup are left. */
async function recover(backup: string, permissions: readonly string[], ...words: string[]): Promise<void> {
  const recovered = new Folder(join(data, `from-${backup}`))
  const passphrases = { CIPHERLOG_KIT_PASSPHRASE: passphraseOf('kit'), CIPHERLOG_NEW_PASSPHRASE: passphrase }
  has('the recovery', await recovered.outcome(['kit', 'recover', join(files, 'me.kit')], passphrases), { code: 0 })
  await recovered.cli('restore', join(files, backup), '--yes', ...words)
  await movePorts(recovered.path)
  await recovered.up()
  await recovered.use(async (log) => {
    await readBack(log)
    same('the names', await permissionsOf(log), permissions)
  })
  await recovered.reachRules()
  await recovered.cli('down')
}

await movePorts(data)
await cp(join(files, 'followed'), join(files, 'continued'), { recursive: true })
if (await part('start', () => me.up())) {
  await part('rules', async () => has('the rules', await me.cli('cluster', 'rules'), { rulesVersion: 6 }))
  await part('newer rules', () => me.reachRules())
  await part('stored data', () => me.use(readBack))
  await part('view', () => me.use(queryView))
  await part('replicated machine', () => me.use(replicate))
  await part('disclosures', () => me.use(disclosures))
  await part('continued backup', follow)
  await part('files', () => me.use(changeFiles))
  await part('audit', () => me.stopAndAudit())
  await part('rescued backup', () => recover('rescued', ['ada']))
  await part('followed backup', () => recover('followed', ['ada', 'cy'], '--until', expected.beforeLastWrite))
  await part(
    'test of the continued backup',
    async () => void (await me.cli('backup', 'test', join(files, 'continued'))),
  )
}
finish()

/**
 * Lets 0.4.0 damage a cluster: it copies zeros from one node's trail to the nodes that replace the two others.
 * Arguments: the folder of the data, and the file for the notes.
 */
import { ok } from 'node:assert/strict'
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { openKeyringFile } from '@cipherlog/client'
import { listGroups } from '@cipherlog/client/operator'
import { Folder } from '../../harness/kit.ts'

const [data, out] = process.argv.slice(2) as [string, string]
const passphrase = 'a passphrase of the tests'
const me = new Folder(join(data, 'cluster'), passphrase)
const ofNode = (node: number, ...path: string[]) => join(me.path, 'nodes', String(node), ...path)

function bodyAt(node: number, position: string) {
  const [, group, leaf] = /\/(\w{32})\/\d+#(\d+)/.exec(position)!
  const file = ofNode(node, 'data/groups', group!, 'trail/tile/body', String(Number(leaf) >> 8).padStart(3, '0'))
  const pack = readFileSync(file)
  const row = 8 * (Number(leaf) % 256)
  return { file, pack, offset: pack.readUInt32BE(row), length: pack.readUInt32BE(row + 4) }
}

const created = await me.outcome(['init', '--nodes', '3', '--base-port', '0', '--rules', '5'], { CIPHERLOG_NEW_PASSPHRASE: passphrase })
ok(created.code === 0, created.err)
await (await openKeyringFile(join(me.path, 'me.keyring'), { passphrase, logN: 14 })).save()
appendFileSync(ofNode(1, 'node.toml'), '\n[storage]\nscrub_bytes_per_second = 1000000000\n')
await me.up()
await me.cli('namespaces', 'create', 'patients', '--machine', 'kv', '--keep', '90d')
await me.cli('cluster', 'groups', 'on', '--yes')
const written: string[] = []
await me.use(async (log) => {
  while (written.length < 520) written.push((await log.kv('patients').put(`p${written.length}`, written.length)).position)
})
const { group } = (await me.use(listGroups)).find(({ successors }) => successors.length === 0)!
await me.cli('cluster', 'groups', 'split', group, '--at', 'patients')

// A new node asks its peers in turn, so one of two packs comes from node 1.
for (const at of [100, 350]) {
  const { file, pack, offset } = bodyAt(1, written[at]!)
  writeFileSync(file, pack.fill(0, offset + 30, offset + 30 + 4096), { flag: 'r+' })
}
while (readFileSync(ofNode(1, 'node.log'), 'utf8').split('were repaired').length <= 2) await sleep(200)
for (const node of ['2', '3']) await me.cli('cluster', 'replace', node)
await me.cli('down')
const lost = written.filter((position) =>
  [1, 2, 3].map((node) => bodyAt(node, position)).every(({ pack, offset, length }) => !pack.subarray(offset, offset + length).some(Boolean)),
)
ok(lost.length > 10)
writeFileSync(out, `${JSON.stringify({ written, lost }, undefined, 1)}\n`)

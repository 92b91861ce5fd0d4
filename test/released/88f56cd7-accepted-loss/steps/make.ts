/**
 * Lets 0.5.0 accept the loss of the second of four records.
 * Arguments: the folder of the data, and the file for the notes.
 */
import { equal } from 'node:assert/strict'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { openKeyringFile } from '@cipherlog/client'
import { Folder } from '../../harness/kit.ts'

const [data, out] = process.argv.slice(2) as [string, string]
const passphrase = 'a passphrase of the tests'
const me = new Folder(join(data, 'cluster'), passphrase)

const append = (...values: number[]): Promise<string[]> =>
  me.use(async (log) => {
    const written = []
    for (const value of values) written.push(await log.log('events').append(value))
    await written.at(-1)!.receipt({ published: true })
    return written.map(({ position }) => position)
  })

equal((await me.outcome(['init', '--nodes', '1', '--base-port', '0'], { CIPHERLOG_NEW_PASSPHRASE: passphrase })).code, 0)
await (await openKeyringFile(join(me.path, 'me.keyring'), { passphrase, logN: 14 })).save()
await me.up()
await me.cli('namespaces', 'create', 'events', '--machine', 'log')
const [, hole] = (await append(1, 2, 3)) as [string, string]
await me.cli('down')

const trail = join(me.path, 'nodes/1/data/trail')
const pack = await readFile(join(trail, 'tile/body/000'))
const row = 8 * parseInt(hole.split('#')[1]!)
const offset = pack.readUInt32BE(row)
await writeFile(join(trail, 'tile/body/000'), pack.fill(0, offset, offset + pack.readUInt32BE(row + 4)))
await rm(join(trail, 'trail-open'), { force: true })

await me.up()
const { losses } = JSON.parse((await me.outcome(['cluster', 'losses'])).out)
equal(losses.length, 1)
await me.cli('cluster', 'accept-loss', losses[0].name)
await append(4)
await me.cli('down')
await writeFile(out, `${JSON.stringify({ hole }, undefined, 1)}\n`)

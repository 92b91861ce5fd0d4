/** A command that ends with 0 has synced every file that it wrote, and every folder that got a new name. It needs strace. */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdtemp, readdir, readFile, realpath, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { generateX25519Identity, identityToRecipient } from 'age-encryption'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { passphrase } from '../integration/processes.ts'

const program = fileURLToPath(new URL('../../packages/cli/bin/cipherlog.js', import.meta.url))
let folder: string
const run = (command: string, args: string[]) =>
  promisify(execFile)(command, args, { cwd: folder, env: { ...process.env, CIPHERLOG_PASSPHRASE: passphrase } })
const cipherlog = (line: string) => run(process.execPath, [program, ...line.split(' ')])

beforeAll(async () => void (folder = await realpath(await mkdtemp(join(tmpdir(), 'cipherlog-synced-')))))
afterAll(async () => {
  await cipherlog('down')
  await rm(folder, { recursive: true, force: true })
})

/** @returns the files and folders whose changes a power cut could undo after the command. */
async function unsyncedBy(command: string, args: string[]): Promise<string[]> {
  const trace = join(folder, 'trace')
  const calls = 'trace=/^(open|mkdir|rename|link|unlink|p?write|f(data)?sync|ftruncate|copy_file_range|sendfile)'
  const entries = await readdir(folder, { recursive: true })
  const existing = new Set(entries.map((entry) => join(folder, entry)))
  // `-b execve` leaves out the nodes that a command starts, and `-z` the calls that fail.
  await run('strace', ['-f', '-b', 'execve', '-z', '-y', '-s0', '-e', calls, '-o', trace, command, ...args])
  /** For each path, whether its content and its name are not synced. */
  const [contents, names, synchronous] = [new Set<string>(), new Set<string>(), new Set<string>()]
  for (const line of (await readFile(trace, 'utf8')).split('\n')) {
    const call = /^\d+\s+(\w+)\(/.exec(line)?.[1] ?? ''
    const open = [...line.matchAll(/\d+<([^>]*)>/g)].map(([, path]) => path!)
    const named = [...line.matchAll(/"([^"]+)"/g)].map(([, path]) =>
      path!.startsWith('/') ? path! : join(folder, path!),
    )
    if (call.startsWith('open')) {
      if (/O_D?SYNC/.test(line)) synchronous.add(named[0]!)
      if (line.includes('O_CREAT') && !existing.has(named[0]!)) names.add(named[0]!)
      existing.add(named[0]!)
    } else if (call.startsWith('unlink')) existing.delete(named[0]!)
    else if (call.startsWith('mkdir') || call.startsWith('link')) names.add(named.at(-1)!)
    else if (call.startsWith('rename')) {
      const [from, to] = named as [string, string]
      // LevelDB replaces this file whenever it opens a database, and the earlier one serves as well.
      const isReopened = to.endsWith('/CURRENT') && existing.has(to) && !names.has(to)
      contents.delete(to)
      for (const path of existing) if (path.startsWith(`${to}/`)) existing.delete(path)
      for (const paths of [contents, names, existing]) {
        for (const path of [...paths].filter((each) => `${each}/`.startsWith(`${from}/`))) {
          paths.delete(path)
          paths.add(to + path.slice(from.length))
        }
      }
      if (isReopened) names.delete(to)
      else names.add(to)
    } else if (call.endsWith('sync')) {
      contents.delete(open[0]!)
      for (const path of names) if (dirname(path) === open[0]) names.delete(path)
    } else if (open.length > 0) {
      const target = open[call === 'copy_file_range' ? 1 : 0]!
      if (!synchronous.has(target)) contents.add(target)
    }
  }
  const kept = (paths: Set<string>, what: string) =>
    [...paths]
      .filter((path) => path.startsWith(folder) && existsSync(path))
      .map((path) => `${what} ${relative(folder, path)}`)
  // A lock, a process id or a diagnostic log means nothing after a power cut.
  return [...kept(contents, 'content of'), ...kept(names, 'name of')].filter(
    (each) => !/(lock|\.pid|[./]log|\/LOG\.old)$/i.test(each),
  )
}

async function expectSynced(line: string): Promise<void> {
  expect.soft(await unsyncedBy(process.execPath, [program, ...line.split(' ')]), line).toEqual([])
}

test('the check finds a file that was written without a sync', async () => {
  const unsynced = await unsyncedBy(process.execPath, ['-e', 'fs.writeFileSync("plain", "text")'])
  expect(unsynced).toEqual(['content of plain', 'name of plain'])
})

test('init, every kind of backup, both kinds of restore and a new node are on disk', async () => {
  await expectSynced('--dir other/cluster init --hosts a.example.test,b.example.test,c.example.test')
  await expectSynced('init --nodes 1 --base-port 0')
  await cipherlog('up --detach')
  await cipherlog('namespaces create orders --machine kv')
  await cipherlog('put orders a 1')
  const identity = await generateX25519Identity()
  await writeFile(join(folder, 'key.txt'), identity)
  await expectSynced('backup new/series --keep 2')
  await expectSynced('backup new/single')
  await expectSynced(`backup new/encrypted --encrypt-to ${await identityToRecipient(identity)}`)
  await expectSynced('backup later/followed --follow --once')
  await cipherlog('cluster groups on --members-min 1 --yes')
  await expectSynced('backup new/groups')
  await expectSynced('backup later/followed --follow --once')
  await cipherlog('down')
  await expectSynced('backup new/stopped --node 1 --published')
  await expectSynced('restore 1 later/followed --nodes 1')
  await expectSynced('restore new/groups --fast --nodes 1 --yes')
  await expectSynced('restore new/encrypted --identity key.txt --nodes 1 --yes')
  await cipherlog('up --detach')
  await expectSynced('cluster add')
}, 900_000)

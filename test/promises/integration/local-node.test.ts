/** The life of the node that `open` starts. Each user is a process of its own, which decrypts all records that it finds. */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { appendFile, mkdir, mkdtemp, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { listNodes, nodeFiles, readProfile, stopRunning } from '@cipherlog/cluster'
import { generateIdentity, identityToRecipient } from 'age-encryption'
import { commandLine } from '@cipherlog/core/processes'
import { passphraseCostOf } from '@cipherlog/crypto/seal'
import { createServer as createVite } from 'vite'
import { expect, test, type TestContext } from 'vitest'

const program = join(import.meta.dirname, '../../support/local-user.ts')
const command = join(import.meta.dirname, '../../../packages/cli/bin/cipherlog.js')
const patiently = { timeout: 120_000 }

async function project({ onTestFinished, expect }: TestContext) {
  const parent = await mkdtemp(join(tmpdir(), 'cipherlog-local-'))
  // Longer than the path of a Unix socket may be.
  const folder = join(parent, `Zoë's data ${'x'.repeat(110)}`)
  const children: ChildProcess[] = []
  onTestFinished(async () => {
    for (const child of children) if (child.kill()) await once(child, 'close')
    for (const each of [folder, join(parent, 'moved')]) await Promise.all((await listNodes(each)).map(stopRunning))
    await rm(parent, { recursive: true, force: true })
  })
  function start(args: string[], env: NodeJS.ProcessEnv = {}) {
    const child = spawn(process.execPath, args, { env: { ...process.env, ...env } })
    children.push(child)
    let output = ''
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text))
    return {
      child,
      ended: once(child, 'close').then(([code, signal]) => `${output}ended with ${code ?? signal}`),
      prints: (line: string, times = 1) =>
        expect.poll(() => output.split(`${line}\n`).length > times || output, patiently).toBe(true),
    }
  }
  const pid = async () => Number(await readFile(nodeFiles(folder, 1).pidFile, 'utf8'))
  return {
    parent,
    folder,
    start,
    pid,
    store: (name: string, env?: NodeJS.ProcessEnv, at = folder) => start([program, at, name], env).ended,
    cipherlog: (line: string, env?: NodeJS.ProcessEnv) =>
      start([command, '--dir', folder, ...line.split(' ')], env).ended,
    ends: (id: number) => expect.poll(() => commandLine(id), patiently).toBe(''),
    cost: async () => passphraseCostOf(new Uint8Array(await readFile(join(folder, 'me.keyring')))),
  }
}

const has = (names: string) => expect.stringContaining(`has ${names}\nended with 0`)
const succeeds = expect.stringMatching(/ended with 0$/)

test('eight first starts at once make one cluster, whose node gets no secret, ends, and starts for commands and after a restore', async (context) => {
  const { parent, folder, store, pid, ends, cipherlog } = await project(context)
  const names = [...'abcdefgh']
  const outputs = await Promise.all(names.map((name) => store(name, { DATABASE_PASSWORD: 'hunter2' })))
  expect(outputs).toEqual(names.map(() => succeeds))
  expect(await readFile(`/proc/${await pid()}/environ`, 'utf8')).not.toContain('hunter2')
  expect(await store('i')).toEqual(has('a,b,c,d,e,f,g,h,i'))
  expect(await readdir(parent)).toHaveLength(1)
  expect((await stat(join(folder, 'me.keyring.generated-passphrase.pem'))).mode & 0o777).toBe(0o600)
  expect(await readFile(join(folder, '.gitignore'), 'utf8')).toMatch(/^\*$/m)
  await ends(await pid())
  expect(await cipherlog('get notes c', { CIPHERLOG_PASSPHRASE: 'of another cluster' })).toMatch(
    /"text":"c".*ended with 0$/s,
  )
  expect(await cipherlog('doctor')).toContain('The keys lie beside the data')
  expect(await cipherlog(`backup ${parent}/saved`)).toEqual(succeeds)
  // The second start remembers a checkpoint that the restore removes.
  for (const name of ['lost', 'lost too']) expect(await store(name)).toEqual(succeeds)
  for (const line of ['down', `restore ${parent}/saved`]) expect(await cipherlog(line)).toEqual(succeeds)
  expect(await store('j')).toEqual(has('a,b,c,d,e,f,g,h,i,j'))
}, 400_000)

test.concurrent('a first start continues after a kill at each of its stages', async (context) => {
  const { parent, store, pid } = await project(context)
  const stages = [
    'draft.lock.holder$',
    'draft/.*me.keyring$',
    'draft/cluster$',
    'xxx$',
    '^spawn$',
    'node.pid$',
    'setup.lock.holder$',
    'client-api.keyring$',
    // The file was empty at first, and now has the client's own keys.
    'client-api.keyring$',
    'xxx/me.keyring$',
  ]
  for (const stage of stages) expect(await store('never', { KILL_AFTER: stage }), stage).toMatch(/ended with SIGKILL$/)
  expect(await store('a', { KILL_AFTER: '^put$' })).toMatch(/ended with SIGKILL$/)
  process.kill(await pid(), 'SIGKILL')
  expect(await store('b')).toEqual(has('a,b'))
  expect(await readdir(parent)).toHaveLength(1)
}, 400_000)

test.concurrent('a program restarts a killed node, but not one that `down` has stopped, and `up` makes the node last', async (context) => {
  const { folder, start, pid, cipherlog } = await project(context)
  const { child, prints, ended } = start([program, folder, 'a', 'stay'])
  await prints('has a')
  process.kill(await pid(), 'SIGKILL')
  child.stdin.write('b\n')
  await prints('has a,b')
  // The program is starting the node again as `down` arrives.
  process.kill(await pid(), 'SIGKILL')
  expect(await cipherlog('down')).toEqual(succeeds)
  await sleep(3000)
  expect(existsSync(nodeFiles(folder, 1).pidFile)).toBe(false)
  expect(await cipherlog('status')).toEqual(succeeds)
  expect(await cipherlog('up --detach')).toEqual(succeeds)
  const lasting = await pid()
  child.stdin.end('c\n')
  expect(await ended).toEqual(has('a,b,c'))
  await sleep(11_000)
  expect(await cipherlog('up --detach')).toMatch(/ended with 78$/)
  expect(await cipherlog('up --detach --if-stopped')).toEqual(succeeds)
  expect(await pid()).toBe(lasting)
}, 400_000)

test('a program under `node --watch` finds its records after each restart', async (context) => {
  const { parent, folder, start } = await project(context)
  const main = join(parent, 'main.mjs')
  await writeFile(
    main,
    `setInterval(() => {}, 1000)\nprocess.argv[3] = name()\nawait import(${JSON.stringify(program)})\nfunction name() { return 'a' }\n`,
  )
  const { prints } = start(['--watch', main, folder])
  await prints('has a')
  await writeFile(main, (await readFile(main, 'utf8')).replace("'a'", "'b'"))
  await prints('has a,b')
  await appendFile(main, '\n')
  await prints('has a,b', 2)
}, 400_000)

test.concurrent('a folder can be moved, or deleted and made again, while its node runs', async (context) => {
  const { parent, folder, store, pid, ends, cost } = await project(context)
  expect(await store('a')).toEqual(has('a'))
  const [first, moved] = [await pid(), join(parent, 'moved')]
  await rename(folder, moved)
  expect(await Promise.all([store('b', {}, moved), store('new')])).toEqual([has('a,b'), has('new')])
  await ends(first)
  await rm(folder, { recursive: true, maxRetries: 10 })
  expect(await store('own', { CIPHERLOG_PASSPHRASE: 'chosen by a person' })).toEqual(has('own'))
  expect(await cost()).toBe(17)
  expect(await store('never')).toContain('ERR_PASSPHRASE')
}, 400_000)

test('after `rm -rf folder/*` a running program closes without an error, and the next one makes a new cluster', async (context) => {
  const { folder, start, store, pid, ends } = await project(context)
  const { child, prints, ended } = start([program, folder, 'a', 'stay'])
  await prints('has a')
  const node = await pid()
  for (const name of await readdir(folder))
    if (!name.startsWith('.')) await rm(join(folder, name), { recursive: true, maxRetries: 10 })
  await ends(node)
  child.stdin.end()
  expect(await ended).toEqual(has('a'))
  expect(await readdir(folder)).toEqual(['.gitignore'])
  expect(await store('b')).toEqual(has('b'))
}, 400_000)

test('Vite does not serve a generated passphrase, and the name that 0.5.0 gave its file still works', async (context) => {
  const { folder, store, cipherlog, cost } = await project(context)
  expect(await store('a')).toEqual(has('a'))
  const passphraseFiles = async () => (await readdir(folder)).filter((name) => name.includes('passphrase'))
  const [name] = (await passphraseFiles()) as [string]
  const server = { host: '127.0.0.1', port: 0, watch: null }
  const vite = await createVite({ root: folder, configFile: false, logLevel: 'silent', server })
  context.onTestFinished(() => vite.close())
  await vite.listen()
  const statusOf = async (path: string) => (await fetch(new URL(path, vite.resolvedUrls!.local[0]))).status
  expect([await statusOf('me.keyring'), await statusOf(name), await statusOf(`${name}?raw`)]).toEqual([200, 403, 403])

  await rename(join(folder, name), join(folder, 'me.keyring.generated-passphrase'))
  expect(await store('b')).toEqual(has('a,b'))
  expect(await cipherlog('doctor')).toContain('The keys lie beside the data')
  expect(await cipherlog('keys change-passphrase', { CIPHERLOG_NEW_PASSPHRASE: 'my own' })).toEqual(succeeds)
  expect([await cost(), await passphraseFiles()]).toEqual([17, []])
}, 400_000)

test.concurrent('a cluster whose ports are taken moves, grows to three nodes under a program, and gets a passphrase', async (context) => {
  const { folder, start, store, cipherlog, pid, cost } = await project(context)
  expect(await store('a')).toEqual(has('a'))
  await stopRunning(nodeFiles(folder, 1))
  const { endpoints } = await readProfile(folder)
  for (const [, port] of (await readFile(nodeFiles(folder, 1).configFile, 'utf8')).matchAll(/127\.0\.0\.1:(\d+)/g)) {
    const other = createServer((socket) => socket.destroy()).listen(Number(port), '127.0.0.1')
    context.onTestFinished(() => void other.close())
    await once(other, 'listening')
  }
  const { child, prints, ended } = start([program, folder, 'b', 'stay'])
  await prints('has a,b')
  expect(await cipherlog('cluster add')).toEqual(succeeds)
  expect(await cipherlog('cluster add')).toEqual(succeeds)
  child.stdin.end('c\n')
  expect(await ended).toEqual(has('a,b,c'))
  expect(await ended).toContain(`has moved from ${endpoints[0]}`)

  expect(await cost()).toBe(14)
  expect(await cipherlog('keys change-passphrase', { CIPHERLOG_NEW_PASSPHRASE: 'my own' })).toEqual(succeeds)
  expect(await cost()).toBe(17)
  expect((await readdir(folder)).filter((name) => name.includes('passphrase'))).toEqual([])
  await sleep(11_000)
  const first = await pid()
  expect(await commandLine(first)).toContain('cipherlog-node')
  process.kill(first, 'SIGKILL')
  expect(await store('d', { CIPHERLOG_PASSPHRASE: 'my own' })).toEqual(has('a,b,c,d'))
  expect(await pid()).toBe(first)
}, 400_000)

test('a signal removes the scratch folders of a restore, and no leftover of a killed one stops the application', async (context) => {
  const { parent, folder, start, store, cipherlog } = await project(context)
  const [backup, key, identity] = [join(parent, 'saved'), join(parent, 'key.txt'), await generateIdentity()]
  await writeFile(key, identity)
  expect(await store('a')).toEqual(succeeds)
  expect(await cipherlog(`backup ${backup} --encrypt-to ${await identityToRecipient(identity)}`)).toEqual(succeeds)
  expect(await cipherlog('down')).toEqual(succeeds)
  const scratch = async () =>
    (await readdir(folder)).flatMap((name) => /^(?:decrypted|replaying|restoring)-/.exec(name) ?? []).sort()
  async function interrupt(signal: NodeJS.Signals, awaited: string, ...words: string[]): Promise<void> {
    const { child, ended } = start([command, '--dir', folder, ...words, backup, '--identity', key])
    while (child.exitCode === null && !(await scratch()).includes(awaited)) await sleep(2)
    child.kill(signal)
    expect(await ended).toContain(`ended with ${signal}`)
  }

  await interrupt('SIGINT', 'replaying-', 'restore', '--dry-run')
  await interrupt('SIGTERM', 'replaying-', 'restore')
  await interrupt('SIGHUP', 'decrypted-', 'restore', '--dry-run')
  expect(await scratch()).toEqual([])

  await interrupt('SIGKILL', 'replaying-', 'restore', '--dry-run')
  // A restore leaves this folder if it is killed before it has moved a node, and so did a dry run of 0.5.0.
  await mkdir(join(folder, 'restoring-killed'))
  expect(await scratch()).toEqual(['decrypted-', 'replaying-', 'restoring-'])
  expect(await store('b')).toEqual(has('a,b'))
  expect(await cipherlog('down')).toEqual(succeeds)
  expect(await cipherlog(`restore ${backup} --identity ${key}`)).toEqual(succeeds)
  expect(await scratch()).toEqual([])
})

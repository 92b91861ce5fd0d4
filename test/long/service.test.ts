/** The systemd unit: systemd accepts it, and a node does what it says. The test stands for systemd, with a socket of its own. */
import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { chmod, mkdir, mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { createCluster } from '@cipherlog/cluster'
import { afterAll, beforeAll, expect, test } from 'vitest'

const root = join(import.meta.dirname, '../..')
const run = promisify(execFile)
const program = join(root, 'packages/server/bin/cipherlog-node.js')

let folder: string
let unit: string
const running: ChildProcess[] = []
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-service-'))
  unit = await readFile(join(root, 'deploy/cipherlog-node.service'), 'utf8')
})
afterAll(async () => {
  for (const child of running) child.kill('SIGKILL')
  await rm(folder, { recursive: true, force: true })
})

test('systemd finds nothing wrong with the unit', async () => {
  // systemd looks for programs in its own places.
  const installed = join(folder, 'cipherlog-node')
  await writeFile(installed, '#!/bin/sh\n')
  await chmod(installed, 0o755)
  const file = join(folder, 'cipherlog-node.service')
  const verify = async (text: string) => {
    await writeFile(file, text)
    const { stderr } = await run('systemd-analyze', ['verify', file])
    return stderr
  }
  const placed = unit.replaceAll('=cipherlog-node', `=${installed}`)
  expect(await verify(placed)).toBe('')
  expect(await verify(placed.replace('LimitNOFILE', 'LimitNofiles'))).toContain('LimitNofiles')
})

/** Receives datagrams, and prints each as a line: Node has no such sockets. */
const receiver = `
import socket, sys
s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
s.bind(sys.argv[1])
print("bound", flush=True)
while True:
    data, fds, _flags, _from = socket.recv_fds(s, 4096, 4)
    print(data.decode().strip(), flush=True)
    for fd in fds: __import__("os").close(fd)
`

test('a node reports when it is ready, reloads its settings, and reports when it stops', async () => {
  const directory = join(folder, 'cluster')
  await mkdir(directory)
  await createCluster(directory, { name: 'example.test/service', nodes: 1, passphrase: 'p' })
  const socket = join(folder, 'notify')
  const systemd = spawn('python3', ['-c', receiver, socket])
  running.push(systemd)
  let told = ''
  systemd.stdout.on('data', (chunk: Buffer) => (told += chunk.toString()))
  await expect.poll(() => told).toBe('bound\n')

  const setting = (name: string): string => new RegExp(`^${name}=(.*)$`, 'm').exec(unit)![1]!
  const [, ...words] = setting('ExecStart').replace('/var/lib/cipherlog', join(directory, 'nodes/1')).split(' ')
  const node = spawn(process.execPath, [program, ...words], { env: { ...process.env, NOTIFY_SOCKET: socket } })
  running.push(node)
  let said = ''
  for (const stream of [node.stdout, node.stderr]) stream.on('data', (chunk: Buffer) => (said += chunk.toString()))
  await expect.poll(() => told).toContain('READY=1')

  const [, ...again] = setting('ExecReload')
    .replace('$MAINPID', String(node.pid))
    .replace('/var/lib/cipherlog', join(directory, 'nodes/1'))
    .split(' ')
  const config = join(directory, 'nodes/1/node.toml')
  const settings = await readFile(config, 'utf8')
  await writeFile(config, `${settings}[log]\nlevel = "loud"\n`)
  await expect(run(process.execPath, [program, ...again])).rejects.toMatchObject({
    code: 78,
    stderr: expect.stringContaining('log.level'),
  })
  await writeFile(config, settings)
  await run(process.execPath, [program, ...again])
  await expect.poll(() => said).toContain('the configuration was read again')
  expect(said).not.toContain('the configuration stays as it was')
  expect(told).not.toContain('STOPPING=1')

  const ended = new Promise((resolve) => node.once('exit', resolve))
  node.kill('SIGTERM')
  expect(await ended).toBe(0)
  await expect.poll(() => told).toContain('STOPPING=1')
})

test('after logrotate has moved the log file, SIGHUP reopens it under its name', async () => {
  const [log, moved] = [join(folder, 'node.log'), join(folder, 'node.log-20261224')]
  const config = join(folder, 'cluster/nodes/1/node.toml')
  const node = spawn(process.execPath, [program, 'run', '--config', config, '--log-file', log], { stdio: 'ignore' })
  running.push(node)
  const text = (file: string) => readFile(file, 'utf8').catch(() => '')
  await expect.poll(() => text(log)).toContain('the node is up')
  await rename(log, moved)
  node.kill('SIGHUP')
  await expect.poll(() => text(log)).toContain('the configuration was read again')
  expect(await text(moved)).not.toContain('the configuration was read again')
})

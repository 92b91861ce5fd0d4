import { spawn, spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { mkdir, mkdtemp, open, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { needsLinux, needsUnix, testUnless } from '@cipherlog/testkit/skipping'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { nodeFiles } from '../layout.ts'
import { forgetEnded, removePidFile, runningPid, stopRunning } from './pid-file.ts'
import { startNodes } from './run-nodes.ts'

let directory: string
beforeAll(async () => (directory = await mkdtemp(join(tmpdir(), 'cipherlog-run-'))))
afterAll(() => rm(directory, { recursive: true }))

/** A process in the place of a node that never serves. */
const startWith = () => [process.execPath, '-e', 'setTimeout(() => {}, 20_000)', '--']

test("startNodes() records a node's pid before it serves, so that `down` finds it if the command is interrupted", async () => {
  const node = nodeFiles(directory, 1)
  await mkdir(node.directory, { recursive: true })
  const started = expect(startNodes([node], { startWith })).rejects.toMatchObject({ code: 'ERR_NODE_START' })
  await expect.poll(() => runningPid(node)).toBeDefined()
  await expect(startNodes([node], { startWith })).rejects.toMatchObject({ code: 'ERR_ALREADY_RUNNING' })
  expect(await stopRunning(node)).toBe(true)
  await started
  expect(await readdir(node.directory)).toEqual(['node.log'])
})

test.each([
  ['', 'ended with 3: it has logged nothing.'],
  ['No space is left.', 'ended with 3: No space is left.'],
])('a failed start reports its own output (%j), and not that of an earlier run', async (output, expected) => {
  const node = nodeFiles(directory, 7)
  await mkdir(node.directory, { recursive: true })
  await writeFile(node.logFile, 'ERR_WAL_LOST: The disk is not mounted.\n')
  const failing = () => [process.execPath, '-e', `console.log('${output}'); process.exitCode = 3`, '--']
  await expect(startNodes([node], { startWith: failing })).rejects.toThrow(expected)
})

test('a process that exits does not hide a newer process of the same node', async () => {
  const node = nodeFiles(directory, 3)
  await mkdir(node.directory, { recursive: true })
  const started = expect(startNodes([node], { startWith })).rejects.toMatchObject({ code: 'ERR_NODE_START' })
  await expect.poll(() => runningPid(node)).toBeDefined()
  await forgetEnded(node)
  expect(await stopRunning(node)).toBe(true)
  await started
  await forgetEnded(node)
  expect(await readdir(node.directory)).toEqual(['node.log'])
})

test('of two commands that start a node at the same moment, one is refused, and the node is still found', async () => {
  const node = nodeFiles(directory, 2)
  await mkdir(node.directory, { recursive: true })
  const both = Promise.allSettled([startNodes([node], { startWith }), startNodes([node], { startWith })])
  await expect.poll(() => runningPid(node)).toBeDefined()
  expect(await stopRunning(node)).toBe(true)
  const codes = (await both).map(
    (outcome) => outcome.status === 'rejected' && (outcome.reason as { code: string }).code,
  )
  expect(codes.toSorted()).toEqual(['ERR_ALREADY_RUNNING', 'ERR_NODE_START'])
})

testUnless(needsUnix('the signals'))(
  '`down` finds a node that restarts while `down` checks whether the old process has exited',
  async () => {
    const node = nodeFiles(directory, 4)
    await mkdir(node.directory, { recursive: true })
    const again = spawn(process.execPath, ['-e', 'setInterval(() => {}, 1000)', '--', node.configFile])
    const ended = new Promise((resolve) => again.once('exit', (_code, signal) => resolve(signal)))
    // The question about the ended process is answered after the node runs again.
    const { pid } = spawnSync('true')
    await writeFile(node.pidFile, `${pid}\n`)
    const stopping = stopRunning(node)
    writeFileSync(node.pidFile, `${again.pid}\n`)
    try {
      expect(await stopping).toBe(true)
      expect(await ended).toBe('SIGTERM')
      expect(await readdir(node.directory)).toEqual([])
    } finally {
      again.kill('SIGKILL')
    }
  },
)

test('a pid file is removed only if it still names the same process', async () => {
  const node = nodeFiles(directory, 5)
  await mkdir(node.directory, { recursive: true })
  await writeFile(node.pidFile, '12\n')
  removePidFile(node, '11\n')
  expect([await readdir(node.directory), await readFile(node.pidFile, 'utf8')]).toEqual([['node.pid'], '12\n'])
  removePidFile(node, '12\n')
  removePidFile(node, '12\n')
  expect(await readdir(node.directory)).toEqual([])
})

testUnless(needsLinux)('`down` stops a node on a machine without ps', async ({ onTestFinished }) => {
  const node = nodeFiles(directory, 6)
  await mkdir(node.directory, { recursive: true })
  const child = spawn(process.execPath, ['-e', 'setInterval(() => {}, 1000)', '--', node.configFile])
  const ended = new Promise((resolve) => child.once('exit', (_code, signal) => resolve(signal)))
  onTestFinished(() => void child.kill('SIGKILL'))
  onTestFinished(() => void vi.unstubAllEnvs())
  await writeFile(node.pidFile, `${child.pid}\n`)
  vi.stubEnv('PATH', node.directory)
  expect([await stopRunning(node), await ended, await runningPid(node)]).toEqual([true, 'SIGTERM', undefined])
})

testUnless(needsUnix('the links'))(
  'a node is found in any locale and through any path to its folder, and no other node is',
  async ({ onTestFinished }) => {
    const [node, linked, other] = ['журнал 1', 'link', 'other'].map((name) => nodeFiles(join(directory, name), 1))
    const words = ['run', '--config', node!.configFile]
    const child = spawn(process.execPath, ['-e', 'setInterval(() => {}, 1000)', '--', ...words])
    onTestFinished(() => void child.kill('SIGKILL'))
    onTestFinished(() => void vi.unstubAllEnvs())
    for (const each of [node!, other!]) {
      await mkdir(each.directory, { recursive: true })
      await writeFile(each.configFile, '')
      await writeFile(each.pidFile, `${child.pid}\n`)
    }
    await symlink('журнал 1', join(directory, 'link'))
    vi.stubEnv('LC_ALL', 'POSIX')
    expect(await Promise.all([node!, linked!, other!].map(runningPid))).toEqual([child.pid, child.pid, undefined])
  },
)

testUnless(needsLinux)('a detached node keeps no file of the calling script open', async () => {
  const node = nodeFiles(directory, 20)
  await mkdir(node.directory, { recursive: true })
  await using lock = await open(join(directory, 'script.lock'), 'w')
  const command = `
    import { startNodeProcess } from ${JSON.stringify(new URL('node-process.ts', import.meta.url))}
    await startNodeProcess(${JSON.stringify(node)}, { detached: true, startWith: () => ['sh', '-c', 'ls -l /proc/self/fd'] })`
  const stdio = Array.from({ length: 100 }, (_, fd) => ([7, 64, 99].includes(fd) ? lock.fd : 'ignore'))
  spawnSync(process.execPath, ['--input-type=module', '-e', command], { stdio })
  const openFiles = await readFile(node.logFile, 'utf8')
  expect(openFiles).toContain('node.log')
  expect(openFiles).not.toContain('script.lock')
})

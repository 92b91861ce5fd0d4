/** The other systems are imitated on Linux: by their names, and by a script in place of PowerShell. */
import { spawnSync } from 'node:child_process'
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { imitatePlatform, needsLinux, testUnless } from '@cipherlog/testkit/skipping'
import { beforeEach, expect, vi } from 'vitest'
import { nodeFiles, type NodeFiles } from '../layout.ts'
import { runningPid } from './pid-file.ts'

const test = testUnless(needsLinux)
let folder: string
let node: NodeFiles
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog pid '))
  node = nodeFiles(join(folder, 'cluster'), 1)
  await mkdir(node.directory, { recursive: true })
  await Promise.all([writeFile(node.configFile, ''), writeFile(node.pidFile, `${process.pid}\n`)])
  return async () => {
    vi.unstubAllEnvs()
    await rm(folder, { recursive: true })
  }
})

/** Makes this script the only program in `PATH`. */
async function install(name: string, script: string): Promise<void> {
  await writeFile(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
  vi.stubEnv('PATH', folder)
}

test('on Windows, a node is found by its quoted command line, through any path to its folder', async () => {
  await symlink('cluster', join(folder, 'link'))
  const { configFile } = nodeFiles(join(folder, 'link'), 1)
  imitatePlatform('win32')
  await install(
    'powershell.exe',
    `case "$*" in *' ${process.pid}') echo 'node.exe x run --config "${configFile}"'; esac`,
  )
  expect(await runningPid(node)).toBe(process.pid)
  await install('powershell.exe', 'echo notepad.exe')
  expect(await runningPid(node)).toBeUndefined()
})

for (const [platform, program] of [
  ['win32', 'powershell.exe'],
  ['darwin', 'ps'],
] as const) {
  test(`on ${platform}, a failure of ${program} does not make a running node count as ended`, async () => {
    const { pid: ended } = spawnSync(process.execPath, ['--version'])
    imitatePlatform(platform)
    await install(program, 'echo refused >&2; exit 1')
    await expect(runningPid(node)).rejects.toThrow('refused')
    await writeFile(node.pidFile, `${ended}\n`)
    expect(await runningPid(node)).toBeUndefined()
  })
}

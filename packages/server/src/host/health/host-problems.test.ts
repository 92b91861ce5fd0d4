import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { needsLinux, testUnless } from '@cipherlog/testkit/skipping'
import { expect, test } from 'vitest'
import { HostProblems, lookAtHost, type HostFacts } from './host-problems.ts'

async function codesOf(facts: HostFacts): Promise<string[]> {
  const host = new HostProblems({ selfId: 'a1', clock: { monotonic: () => 0 }, look: () => Promise.resolve(facts) })
  expect(host.problems(), 'nothing is known before the first look').toEqual([])
  await Promise.resolve()
  return host.problems().map(({ code }) => code)
}

test('host findings come only from values that the system reports', async () => {
  expect(await codesOf({})).toEqual([])
  const good = { openFilesMax: 65_536, swappedBytes: 4096, isClockSet: true, keysMode: 0o100600 }
  expect(await codesOf(good)).toEqual([])
  const bad = { openFilesMax: 1024, swappedBytes: 5e8, isClockSet: false, keysMode: 0o100640 }
  expect(await codesOf(bad)).toEqual(['files-few', 'swapped', 'clock-free', 'keys-readable'])
})

testUnless(needsLinux)(
  'on Linux, the open-file limit and the mode of the key file are read from the system',
  async () => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-host-'))
    const keys = join(folder, 'node.keys')
    await writeFile(keys, '', { mode: 0o644 })
    const { openFilesMax, swappedBytes, keysMode } = await lookAtHost(keys)
    expect([openFilesMax! > 100, swappedBytes! >= 0, keysMode! & 0o777]).toEqual([true, true, 0o644])
    await rm(folder, { recursive: true })
  },
)

/** Commands that begin at one node reach the groups that only other nodes have, or say that they have not. */
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { createCluster, readProfile } from '@cipherlog/cluster'
import type { GroupInfo } from '@cipherlog/operator'
import { expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { passphrase } from '../integration/processes.ts'

test('audits, lists of erasures and restores mind the groups that a node lacks', async () => {
  const folder = fs.mkdtempSync(join(tmpdir(), 'cipherlog-groups-elsewhere-'))
  const at = (path: string): string => join(folder, path)
  async function attempt(...words: string[]) {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, XDG_CACHE_HOME: at('cache') })
    return { code: await run(['--dir', at('cluster'), '--json', ...words], io), out: io.out(), err: io.err() }
  }
  async function cipherlog(...words: string[]) {
    const { code, out, err } = await attempt(...words)
    expect(code, `${words.join(' ')}: ${out} ${err}`).toBe(0)
    return JSON.parse(out)
  }
  onTestFinished(async () => {
    await attempt('down')
    fs.rmSync(folder, { recursive: true })
  })
  const groups = (...words: string[]): Promise<GroupInfo[]> => cipherlog('cluster', 'groups', ...words)
  const serving = async () => (await groups()).filter(({ successors }) => successors.length === 0)
  await createCluster(at('cluster'), { name: 'test.example', nodes: 1, passphrase, logN: 14 })
  await cipherlog('up', '--detach')
  await cipherlog('namespaces', 'create', 'people', '--machine', 'kv')
  await groups('on', '--yes')
  await groups('pause')
  await cipherlog('put', 'people', 'ada', '1')
  const [ended] = await serving()
  await groups('split', ended!.group, '--at', 'people')
  await cipherlog('put', 'people', 'bob', '2')
  await cipherlog('backup', at('early'))
  const backedUpAt = Date.now()
  await cipherlog('cluster', 'add', '--for-groups')
  for (const { group } of await serving()) await groups('move', group, '--from', '1', '--to', '2')
  await cipherlog('erase', 'people', 'bob', '--yes')
  const first = at('cluster/nodes/1')
  await expect
    .poll(() => fs.globSync('data/groups/*/trail/checkpoint', { cwd: first }), { timeout: 240_000 })
    .toEqual([])

  // The only member of the ended group no longer has its trail.
  const [address] = (await readProfile(at('cluster'))).endpoints as [string]
  expect(await cipherlog('audit', 'verify', address)).toMatchObject({ valid: true, complete: true })
  const { groups: watched } = await cipherlog('audit', 'watch', address, '--once')
  expect(watched).toContainEqual(expect.objectContaining({ group: ended!.group, size: expect.any(Number) }))

  const partial = await attempt('erase', '--export', at('partial'), '--from', first)
  expect([partial.code, partial.out + partial.err]).toEqual([
    expect.toSatisfy(Boolean),
    expect.stringContaining('no trail of group'),
  ])
  expect(await cipherlog('erase', '--export', at('whole'))).toMatchObject({ erasures: 1 })

  await cipherlog('down')
  fs.renameSync(at('cluster/nodes'), at('old'))
  const searchedUntil = async (source: string) =>
    (await cipherlog('restore', at('early'), '--dry-run', '--erasures', at(source))).searchedUntil
  for (const source of ['partial', 'old/1']) expect(await searchedUntil(source)).toBeLessThanOrEqual(backedUpAt)
  for (const source of ['whole', 'old/2']) expect(await searchedUntil(source)).toBeGreaterThan(backedUpAt)
}, 600_000)

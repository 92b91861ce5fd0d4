/** `audit verify` of a trail that a server shows, which may be an old one. */
import { run } from '@cipherlog/cli'
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { startProcesses, type ProcessCluster } from '../../integration/processes.ts'

let cluster: ProcessCluster
beforeAll(async () => void (cluster = await startProcesses({ nodes: 1 })))
afterEach(() => void vi.useRealTimers())
afterAll(() => cluster.close())

async function verify(trail: string, ...flags: string[]) {
  const io = testIo({})
  const code = await run(['--dir', cluster.directory, 'audit', 'verify', trail, ...flags], io)
  return { code, out: io.out(), err: io.err() }
}

test('an old checkpoint is shown with its age, and is refused unless --max-age allows it', async () => {
  const url = cluster.profile.endpoints[0]!
  const fresh = await verify(url, '--max-age', '1h')
  expect([fresh.code, fresh.err]).toEqual([0, expect.not.stringContaining('old')])

  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 3 * 86_400_000 })
  const plain = await verify(url)
  expect([plain.code, plain.out]).toEqual([1, expect.stringContaining('by a quorum, 3 days ago')])
  expect(plain.err).toContain('raise --max-age')
  expect((await verify(cluster.nodes[0]!.trailDirectory)).code).toBe(0)
  const refused = await verify(url, '--max-age', '2d', '--json')
  expect(refused.code).toBe(1)
  expect(JSON.parse(refused.out)).toMatchObject({ valid: false, problems: [{ code: 'ERR_AUDIT_STALE' }] })
  expect((await verify(url, '--max-age', '4d')).code).toBe(0)
})

test('a checkpoint from the future is called so, and is refused from a server', async () => {
  const url = cluster.profile.endpoints[0]!
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() - 3.2 * 86_400_000 })
  const warned = await verify(cluster.nodes[0]!.trailDirectory)
  expect([warned.code, warned.out]).toEqual([0, expect.stringContaining('by a quorum, 3 days in the future')])
  expect(warned.err).toContain('Check the clocks')
  const refused = await verify(url, '--json')
  expect(JSON.parse(refused.out)).toMatchObject({ valid: false, problems: [{ code: 'ERR_AUDIT_STALE' }] })
})

test('--verify-certificate refuses a self-signed certificate, and a trail that has no certificate', async () => {
  const url = cluster.profile.endpoints[0]!
  const refused = await verify(url, '--verify-certificate')
  expect([refused.code, refused.err]).toEqual([69, expect.stringContaining('no certificate from a known CA')])
  for (const trail of [url.replace('https', 'http'), cluster.nodes[0]!.trailDirectory]) {
    expect((await verify(trail, '--verify-certificate')).code).toBe(2)
  }
})

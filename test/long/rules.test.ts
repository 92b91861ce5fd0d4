/**
 * The rules of a cluster that a release has made are raised by a command: not before every node knows them, and not
 * without a yes.
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { run } from '@cipherlog/cli'
import { openProfile } from '@cipherlog/client/cluster-folder'
import { afterEach, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { firstRelease } from '../released/releases.ts'
import { unpackSoftware } from '../released/software.ts'
import { caughtUp } from '../support/observe.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'

let folder: string | undefined
let cluster: ProcessCluster | undefined
afterEach(async () => {
  await cluster?.close()
  if (folder !== undefined) await rm(folder, { recursive: true, force: true })
})

test.each([firstRelease])(
  '`cluster rules 3` names the node of $name that does not support them, and asks for confirmation',
  async (release) => {
    folder = await mkdtemp(join(tmpdir(), 'cipherlog-rules-'))
    const software = await unpackSoftware(release, folder)
    const old = new Set([2])
    const { createCluster } = software.cluster
    cluster = await startProcesses({
      create: createCluster,
      startWith: ({ number }) => (old.has(number) ? software.startWith : []),
    })
    const { directory, profile, log } = cluster
    const raise = async (answer: string | undefined, ...options: string[]) => {
      const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
      const stdin = Object.assign(new PassThrough(), { isTTY: answer !== undefined })
      stdin.end(`${answer ?? ''}\n`)
      const code = await run(['--dir', directory, 'cluster', 'rules', '3', ...options], { ...io, stdin })
      return { code, out: io.out(), err: io.err() }
    }

    const refused = await raise('y')
    expect(refused.err).toMatch(/^ERR_RULES_UNSUPPORTED: .* knows [12]; update and start each/)
    expect(refused.err).toContain(profile.endpoints[1])
    expect(refused.err).not.toContain(profile.endpoints[0])
    expect(await raise(undefined, '--yes', '--json')).toMatchObject({ code: 1, out: '' })
    await cluster.stop(2)
    expect((await raise('y')).err).toContain(`${profile.endpoints[1]}) `)

    old.clear()
    await cluster.start(2)
    await caughtUp(cluster, 2)
    await createKv(cluster, 'orders')
    const { Cipherlog } = software.client
    const { endpoints, trustPolicy, identity, keyring } = { ...profile, ...(await openProfile(profile, passphrase)) }
    const earlier = await Cipherlog.connect({ endpoints, trustPolicy, identity, keyring })
    await earlier.kv('orders').put('before', 1)
    for (const answer of ['n', '', undefined]) {
      expect(await raise(answer)).toMatchObject({ code: 2, err: expect.stringContaining('add --yes') as string })
    }
    expect((await log.view.refresh()).registry.rulesVersion).toBeLessThan(3)
    const raised = await raise('y')
    expect(raised).toMatchObject({
      code: 0,
      out: expect.stringMatching(/^The log follows rules 3 from leaf/) as string,
    })
    expect(raised.err).toContain('that do not know them stop')
    expect((await log.view.refresh()).registry.rulesVersion).toBe(3)
    expect(JSON.parse((await raise(undefined, '--json')).out)).toEqual({ rulesVersion: 3, raised: false })
    await log.kv('orders').put('after', 2)
    // It stops as soon as it looks at the newest key events.
    await expect(earlier.view.refresh()).rejects.toMatchObject({
      code: 'ERR_KEY_UNPROVEN',
      details: { reason: 'rules' },
    })
    await earlier.close()
  },
)

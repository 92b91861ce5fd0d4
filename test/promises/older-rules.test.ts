/** The stored clusters of rules 2, 3 and 4 do everything but write before their rules are raised, also after a restore. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { cipherlog } from '../released/command.ts'
import { passphrase, releases, unpackData } from '../released/releases.ts'
import { quickenKeyring } from '../support/quick-keyring.ts'

interface Clients {
  readonly clients: readonly { readonly id: string; readonly label?: string; readonly revoked?: unknown }[]
}

test.each([
  { rules: 2, release: 'ac55792', path: 'cluster', namespace: 'orders', name: 'true', client: 'second' },
  {
    rules: 3,
    release: '62ad0f7',
    path: 'one-log/stopped/cluster',
    namespace: 'orders',
    name: 'true',
    client: 'second',
  },
  { rules: 4, release: '46edb00b', path: 'cluster', namespace: 'east', name: 'account', client: 'cy' },
])(
  'under rules $rules a cluster is read, erased, revoked from, backed up, audited and restored, and writes after the raise',
  async ({ rules, release, path, namespace, name, client }) => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-older-rules-'))
    const [directory, backup] = [join(folder, path), join(folder, 'new-backup')]
    if (rules === 4) vi.stubEnv('CIPHERLOG_MACHINES_DIR', join(folder, 'files/machines'))
    const run = <T>(...words: string[]) => cipherlog<T>(words, { directory, passphrase })
    onTestFinished(async () => {
      await run('down')
      vi.unstubAllEnvs()
      await rm(folder, { recursive: true, force: true })
    })
    await unpackData(
      releases.find((each) => each.name === release)!,
      folder,
    )
    await quickenKeyring(directory, passphrase)
    await run('up', '--detach')
    expect(await run('cluster', 'rules')).toMatchObject({ rulesVersion: rules })
    await run('get', namespace, name)

    const refusal = /ERR_POLICY_RULES.*cipherlog cluster rules 5/s
    for (const words of [
      ['put', namespace, 'new', '1'],
      ['namespaces', 'create', 'new', '--machine', 'kv'],
      ['clients', 'add', '--label', 'new', '--grant', `${namespace}:read`, '--secret'],
    ])
      await expect(run(...words), words.join(' ')).rejects.toThrow(refusal)

    await run('backup', backup)
    if (rules === 2) await expect(run('erase', namespace, name, '--yes')).rejects.toThrow(refusal)
    else {
      await run('erase', namespace, name, '--yes')
      await run('erase', '--subject', 'customer-1', '--yes')
    }
    await run('clients', 'revoke', client, '--reason', 'has left', '--yes')
    await run('keys', 'rotate', namespace, ...(rules === 2 ? [] : ['--grace', '0s']))
    await run('down')
    await run('audit', 'verify', join(directory, 'nodes/1/data/trail'))

    const { warnings } = await run<{ warnings: string[] }>('restore', backup)
    expect(warnings).toContainEqual(expect.stringContaining('`cipherlog cluster rules 5`'))
    await run('up', '--detach')
    if (rules > 2) await expect(run('get', namespace, name)).rejects.toThrow('ERR_NOT_FOUND')
    const { clients } = await run<Clients>('clients', 'list')
    expect(clients.find(({ label }) => label === client)!.revoked).toBeDefined()
    await expect(run('put', namespace, 'new', '1')).rejects.toThrow(refusal)
    await run('cluster', 'rules', '5', '--yes')
    await run('put', namespace, 'new', '1')
    expect(await run('get', namespace, 'new')).toMatchObject({ value: 1 })
  },
  240_000,
)

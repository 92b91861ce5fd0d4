/** Rights that were taken away after a backup stay away through several restores. Real processes, with groups. */
import { cp, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { connectAs, readProfile } from '@cipherlog/cluster'
import { inMemory, type Cipherlog } from '@cipherlog/client'
import { Operator, requestToOperate } from '@cipherlog/operator'
import { errorCode } from '@cipherlog/core'
import { afterEach, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'

const passphrase = 'of the tests'
let folder: string
afterEach(async () => {
  await cipherlog('down')
  await rm(folder, { recursive: true, force: true })
})

async function cipherlog<T>(...args: string[]): Promise<T> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_NEW_PASSPHRASE: passphrase })
  const code = await run(['--dir', join(folder, 'cluster'), '--json', ...args], io)
  expect(code, io.err() + io.out()).toBe(0)
  return JSON.parse(io.out()) as T
}

async function as<T>(name: string, use: (log: Cipherlog) => Promise<T>): Promise<T> {
  const { endpoints } = await readProfile(join(folder, 'cluster'))
  const log = await connectAs(await readProfile(join(folder, name)), passphrase, { memory: inMemory(), endpoints })
  return use(log).finally(() => log.close())
}

interface Restored {
  readonly generation: number
  readonly revocations: Readonly<Record<'repeated' | 'notRepeated', readonly { readonly kind: string }[]>>
  readonly mayHaveReturned: readonly string[]
  readonly warnings: readonly string[]
}

/** What the two clients can do with a value that is written now. */
async function rights(): Promise<unknown[]> {
  await cipherlog('up', '--detach')
  await cipherlog('put', 'plans', 'next', '"secret"')
  const read = (log: Cipherlog) => log.kv('plans').get('next')
  const write = (log: Cipherlog) => log.kv('plans').put('other', 1)
  const can = (name: string, use: (log: Cipherlog) => Promise<unknown>) =>
    as(name, use).then(
      (result) => result !== undefined,
      (error: unknown) => (errorCode(error) === undefined ? error : false),
    )
  const found = [
    await can('thief', read),
    await can('thief', write),
    await can('clerk', read),
    await can('clerk', write),
  ]
  expect(await cipherlog('get', 'plans', 'old')).toMatchObject({ value: 1 })
  await cipherlog('down')
  return found
}

test('a revocation, a removed grant, new keys and new operators survive restores from nodes and from a list', async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-restored-revocations-'))
  const [backup, list, directory] = [join(folder, 'backup'), join(folder, 'list'), join(folder, 'cluster')]
  await cipherlog('up', '-n', '1', '--base-port', '0', '--detach')
  for (const name of ['plans', 'own']) await cipherlog('namespaces', 'create', name, '--machine', 'kv')
  for (const name of ['thief', 'clerk']) {
    await cipherlog('clients', 'add', name, '--read', '--grant', 'plans', '--out', join(folder, name))
  }
  await cipherlog('put', 'plans', 'old', '1')
  await cipherlog('cluster', 'groups', 'on', '--yes')
  await cipherlog('backup', backup)
  await cp(join(directory, 'me.keyring'), join(folder, 'old.keyring'))
  await cipherlog('clients', 'revoke', 'thief', '--reason', 'stolen', '--yes')
  await as('cluster', async (log) => {
    const operator = new Operator(log)
    const { registry } = await log.view.refresh()
    const clerk = registry.clients().find(({ label }) => label === 'clerk')!
    await operator.setGrants(clerk.id, [{ namespaces: 'plans', operations: ['read'] }])
    await operator.replaceNameKey()
    const { keyset } = registry.namespace('own')!
    await operator.rotateKey({ keyset, readers: [log.keyring], graceMs: 0, recoverable: false })
    const line = requestToOperate(log.keyring, log.cluster)
    await log.keyring.save()
    await operator.setOperators({ add: [line], remove: registry.operators.keys })
  })
  await cipherlog('down')
  await cipherlog('erase', '--export', list)

  const kinds = [
    'activateKeyVersion',
    'activateKeyVersion',
    'replaceNameKey',
    'revokeClient',
    'setGrants',
    'setOperators',
  ]
  const kindsOf = (revocations: Restored['revocations']['repeated']) => revocations.map(({ kind }) => kind).sort()
  const skipped = await cipherlog<Restored>(
    'restore',
    backup,
    '--nodes',
    '1',
    '--skip-revocations',
    '--generation',
    '1',
  )
  expect([kindsOf(skipped.revocations.notRepeated), skipped.mayHaveReturned]).toEqual([kinds, []])
  expect(await rights()).toEqual([true, true, true, true])
  // Only the nodes that the first restore has set aside know the revocations now.
  const restored = await cipherlog<Restored>('restore', backup, '--nodes', '2', '--generation', '2')
  expect(kindsOf(restored.revocations.repeated)).toEqual(kinds)
  expect(restored).toMatchObject({
    generation: 2,
    mayHaveReturned: [],
    warnings: [expect.stringContaining('have later leaves'), expect.stringMatching(/keys rewrap.* of plans\.$/)],
  })
  expect(await rights()).toEqual([false, false, true, false])

  // All nodes are lost, and so is the keyring with the only secret of the lost rotation of `own`.
  for (const name of ['nodes', 'nodes.0', 'nodes.1']) await rm(join(directory, name), { recursive: true })
  await cp(join(folder, 'old.keyring'), join(directory, 'me.keyring'))
  const listed = await cipherlog<Restored>('restore', backup, '--nodes', '1', '--erasures', list)
  expect([kindsOf(listed.revocations.repeated), listed.mayHaveReturned]).toEqual([kinds, ['revocations', 'erasures']])
  expect(listed.warnings).toEqual([
    expect.stringContaining('may have returned'),
    expect.stringContaining('default settings'),
    expect.stringContaining('only copy of version 3 of the key of own'),
    expect.stringContaining('keys rewrap'),
  ])
  expect(await rights()).toEqual([false, false, true, false])
  await cipherlog('up', '--detach')
  await cipherlog('put', 'own', 'a', '2')
  expect(await cipherlog('get', 'own', 'a')).toMatchObject({ value: 2 })
}, 600_000)

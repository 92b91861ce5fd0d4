/** Clients come and go, and an operator with a recovery kit leaves. The `sh` blocks of docs/operating/access.md run word for word. */
import { execFile } from 'node:child_process'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { run } from '@cipherlog/cli'
import { Cipherlog, inMemory, openKeyringFile } from '@cipherlog/client'
import { secretOfVersion } from '@cipherlog/operator'
import { errorCode } from '@cipherlog/core'
import { expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { root } from '../../scripts/pack/entries.ts'
import { codeBlocksOf, linkPackage } from '../support/manual.ts'
import { quickenKeyring } from '../support/quick-keyring.ts'

const passphrase = 'only for this test'
const env = { CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_KIT_PASSPHRASE: 'in the safe' }
const page = 'docs/operating/access.md'

async function scriptOf(heading: string): Promise<string> {
  const blocks = await codeBlocksOf(page, heading)
  return blocks.flatMap(({ language, code }) => (language === 'sh' ? [code] : [])).join('')
}

test('after the procedure of the manual, neither the keyring nor the kit of a former operator opens a new value', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-leaving-'))
  const directoryOf = (person: string): string => join(folder, person, '.cipherlog')
  const as = async (person: string, ...args: string[]): Promise<string> => {
    const io = testIo(env)
    expect([args, await run(['--dir', directoryOf(person), ...args], io), io.err()]).toEqual([
      args,
      0,
      expect.anything(),
    ])
    return io.out().trimEnd()
  }
  const PATH = [dirname(process.execPath), join(root, 'node_modules/.bin'), process.env['PATH']].join(':')
  const shell = (script: string) =>
    promisify(execFile)('sh', ['-ec', script], { cwd: join(folder, 'olga'), env: { PATH, ...env } })
  const operatorKeys = async () =>
    (JSON.parse(await as('olga', 'operators', 'list', '--json')) as { operators: { keys: string[] } }).operators.keys
  for (const person of ['olga', 'otto', 'home', 'alice']) await mkdir(join(folder, person))
  await as('olga', 'init', '--name', 'example.test/leaving', '--nodes', '1', '--base-port', '0')
  onTestFinished(async () => {
    await as('olga', 'down')
    await rm(folder, { recursive: true, force: true })
  })
  await quickenKeyring(directoryOf('olga'), passphrase)
  await as('olga', 'up', '--detach')
  await as('olga', 'namespaces', 'create', 'people', '--machine', 'kv')
  await as('olga', 'namespaces', 'create', 'revenue', '--machine', 'counter')
  await as('olga', 'indexes', 'create', 'people', 'email', '--field', 'email')
  const olga = await Cipherlog.open(directoryOf('olga'), { passphrase, memory: inMemory() })
  onTestFinished(() => olga.close())

  const request = await as('otto', 'join', olga.replicas.preferred)
  await as('otto', 'join', await as('olga', 'clients', 'add', 'otto', '--read', '--grant', '*', request))
  const [olgasKey] = await operatorKeys()
  await as('olga', 'operators', 'change', '--add', await as('otto', 'operators', 'key'))
  const ottosKey = (await operatorKeys()).find((key) => key !== olgasKey)!
  for (const person of ['olga', 'otto']) await as(person, 'kit', 'create', join(folder, `${person}.kit`))
  await as('home', 'kit', 'recover', join(folder, 'otto.kit'))

  /** The outcome for each of Otto's keyrings and each keyset. It asks no replica, because he may find ciphertext elsewhere. */
  const triesOfOtto = async (): Promise<Set<unknown>> => {
    const { registry } = await olga.view.refresh()
    const outcomes = new Set()
    for (const place of ['otto', 'home']) {
      const keyring = await openKeyringFile(join(directoryOf(place), 'me.keyring'), { passphrase })
      for (const { id, current } of registry.keysets()) {
        outcomes.add(await secretOfVersion(keyring, registry, id, current.keyEpoch).then(() => 'opens', errorCode))
      }
    }
    return outcomes
  }
  await olga.kv('people').put('ada', { email: 'ada@example.org' })
  expect(await as('home', 'get', 'people', 'ada')).toContain('ada@example.org')
  expect(await triesOfOtto()).toEqual(new Set(['opens']))

  await shell((await scriptOf('When a person leaves')).replace('KEY', ottosKey))

  await olga.kv('people').put('ada', { email: 'new@example.org' })
  expect(await triesOfOtto()).toEqual(new Set(['ERR_KEY_MISSING']))
  for (const place of ['otto', 'home']) {
    const io = testIo(env)
    await run(['--dir', directoryOf(place), 'log', '--namespace', 'people'], io)
    await run(['--dir', directoryOf(place), 'get', 'people', 'ada'], io)
    expect(io.out()).not.toContain('new@example.org')
  }
  expect(await as('olga', 'find', 'people', 'email', 'new@example.org')).toContain('ada')
  await as('olga', 'kit', 'check', join(folder, 'olga.kit'))

  const [schema] = await codeBlocksOf(page, 'Add a service')
  await linkPackage(join(folder, 'olga'))
  await writeFile(join(folder, 'olga/schema.mjs'), schema!.code)
  await shell(await scriptOf('Add a service'))
  await as('olga', 'namespaces', 'create', 'notes', '--machine', 'kv')
  const alicesRequest = await as('alice', 'join', olga.replicas.preferred)
  await as('alice', 'join', await as('olga', 'clients', 'add', 'alice', '--read', '--grant', 'orders', alicesRequest))
  for (const heading of ['Change what a client may read', 'Revoke a client']) await shell(await scriptOf(heading))
  await shell((await codeBlocksOf('docs/operating/monitoring.md', 'Check a cluster by hand'))[0]!.code)
}, 600_000)

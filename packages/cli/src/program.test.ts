import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { run } from './program.ts'
import { testIo } from './streams.fixture.ts'

let directory: string
beforeAll(async () => (directory = await mkdtemp(join(tmpdir(), 'cipherlog-program-'))))
afterAll(() => rm(directory, { recursive: true }))

async function cipherlog(...args: string[]) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: 'p' })
  return { code: await run(args, io), out: io.out(), err: io.err() }
}

describe('cipherlog', () => {
  test('--help lists every command and exits with 0', async () => {
    const { code, out } = await cipherlog('--help')
    expect(code).toBe(0)
    const commands = [
      'init',
      'up',
      'down',
      'status',
      'namespaces',
      'keys',
      'clients',
      'put',
      'append',
      'get',
      'list',
      'history',
    ]
    for (const name of [...commands, 'delete', 'add', 'read', 'watch', 'receipt', 'audit', 'demo']) {
      expect(out).toMatch(new RegExp(`^  ${name}\\b`, 'm'))
    }
  })

  test('--help loads neither the SDK nor a node, and prints at once', async () => {
    const listing = `import { registerHooks } from 'node:module'
      registerHooks({ load: (url, context, next) => (console.error(url), next(url, context)) })`
    const bin = fileURLToPath(new URL('../bin/cipherlog.js', import.meta.url))
    const words = ['--import', `data:text/javascript,${encodeURIComponent(listing)}`, bin, '--help']
    const { stdout, stderr } = await promisify(execFile)(process.execPath, words)
    expect(stdout).toMatch(/^Usage: cipherlog/)
    // These files choose a folder, read its settings or a checkpoint, find fields, state an age, select members, and show names or a timeline. They need no other part of their packages.
    const shared =
      /\/packages\/(?:client\/src\/node\/(?:profile|choose-cluster)|value\/src\/(?:fields\/[\w-]+|realm)|auditor\/src\/earlier-checkpoints|api\/src\/members|audit\/src\/(?:checkpoint-age|timeline\/entries)|registry\/src\/model\/(?:statistics-names|grants))\.ts/g
    const packages = [...stderr.replace(shared, '').matchAll(/\/packages\/([a-z]+)\//g)].map(([, name]) => name)
    expect(new Set(packages)).toEqual(new Set(['cli', 'common', 'cluster', 'recovery', 'core', 'crypto', 'format']))
  })

  test('`witness` requires a name and an existing folder', async () => {
    const folder = join(directory, 'witness')
    expect(await cipherlog('witness', 'init', folder, '--name', '')).toMatchObject({ code: 2 })
    const { code, err } = await cipherlog('witness', 'run', folder)
    expect([code, err]).toEqual([78, expect.stringMatching(/ERR_FILE.*there is no such file or folder/)])
  })

  test('--version exits with 0', async () => {
    expect(await cipherlog('--version')).toMatchObject({
      code: 0,
      out: expect.stringMatching(/^\d+\.\d+\.\d+\n$/) as string,
    })
  })

  test.each([
    [['ststus'], 'status'],
    [['keys', 'lst'], 'list'],
    [['put', 'orders', 'a', '1', '--recipt', 'x'], '--receipt'],
  ])('%j exits with 2 and suggests %s', async (args, suggestion) => {
    const { code, err } = await cipherlog(...args)
    expect(code).toBe(2)
    expect(err).toMatch(/^ERR_USAGE: /)
    expect(err).toContain(`Did you mean ${suggestion}?`)
  })

  test.each([[[]], [['keys']]])('%j without a command shows the help and exits with 2', async (args) => {
    const { code, err } = await cipherlog(...args)
    expect(code).toBe(2)
    expect(err).toMatch(/^Usage: cipherlog/)
  })

  test.each([
    [['put', 'orders', 'a']],
    [['add', 'revenue', '1.5']],
    [['add', 'revenue', '[1.5]']],
    [['keys', 'rotate', '0'.repeat(32), '--grace', '5']],
    [['keys', 'revoke', '0'.repeat(32), '0', '--reason', 'x']],
    [['init', '--nodes', '8']],
    [['init', '--mode', 'prod']],
    [['init', '--name', 'No Name']],
    [['receipt', 'verify', 'x', '--command', '1']],
    [['namespaces', 'create', 'v', '--machine', 'vector']],
    [['namespaces', 'create', 'v', '--machine', 'tree']],
    [['clients', 'add']],
    [['clients', 'add', '--grant', 'orders:']],
    [['clients', 'add', '--public-key', '00', '--possession', '00']],
  ])('%j is a usage error', async (args) => {
    expect(await cipherlog('--dir', directory, ...args)).toMatchObject({
      code: 2,
      err: expect.stringMatching(/^ERR_USAGE: /) as string,
    })
  })

  test('--json is accepted in any position, and prints errors as an object on standard error', async () => {
    for (const args of [
      ['--json', 'status', '--dir', directory],
      ['status', '--dir', directory, '--json'],
    ]) {
      const { code, out, err } = await cipherlog(...args)
      expect([code, out]).toEqual([78, ''])
      expect(JSON.parse(err)).toMatchObject({ error: { code: 'ERR_DIRECTORY' } })
    }
    const { code, err } = await cipherlog('nothing', '--json')
    expect(code).toBe(2)
    expect(JSON.parse(err)).toMatchObject({ error: { code: 'ERR_USAGE' } })
  })

  test('`down` reports that no node is running, and `audit` and `receipt` exit with 78 for missing files', async () => {
    expect(await cipherlog('down', '--dir', directory)).toMatchObject({ code: 0, out: 'No node was running.\n' })
    const missing = join(directory, 'none')
    expect(await cipherlog('audit', 'verify', missing, '--policy', missing)).toMatchObject({ code: 78 })
    expect(await cipherlog('receipt', 'verify', missing, '--policy', missing)).toMatchObject({ code: 78 })
  })
})

describe('a file of the wrong kind is reported', () => {
  beforeAll(async () => {
    const made = await cipherlog('init', '--dir', join(directory, 'cluster'), '--nodes', '1', '--base-port', '0')
    expect(made.code).toBe(0)
  })

  test('by `receipt verify`', async () => {
    const file = join(directory, 'table.csv')
    await writeFile(file, 'id,name\n1,ada\n')
    const { code, err } = await cipherlog('receipt', 'verify', file, '--dir', join(directory, 'cluster'))
    expect([code, err]).toEqual([1, expect.stringContaining(`${file} is not a receipt.`)])
  })

  test('by `audit verify`, which does not list the files', async () => {
    const { code, out, err } = await cipherlog('audit', 'verify', directory, '--dir', join(directory, 'cluster'))
    expect([code, out, err]).toEqual([1, '', expect.stringMatching(/is not a trail.*nodes\/1\/data\/trail/)])
  })
})

/** Commands that an operator repeats after a restore, or gives with an unusual input. */
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Cipherlog } from '@cipherlog/client'
import { exitCodes } from '@cipherlog/common/exit-codes'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { run } from '../../packages/cli/src/program.ts'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { passphrase } from '../integration/processes.ts'

const folder = await mkdtemp(join(tmpdir(), 'cipherlog-slips-'))
const machines = join(folder, 'machines')
const [list, out] = [join(folder, 'roll.csv'), join(folder, 'roll.jsonl')]

async function cipherlog(...args: string[]): Promise<{ readonly result: unknown; readonly notes: string }> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_NEW_PASSPHRASE: passphrase })
  const code = await run(['--dir', join(folder, 'cluster'), '--json', ...args], io)
  expect(code, io.err() + io.out()).toBe(0)
  return { result: JSON.parse(io.out()), notes: io.err() + io.out() }
}

beforeAll(async () => {
  await mkdir(machines)
  const operations = Array.from({ length: 19 }, (_, i) => `op${i}: { apply: () => ({ state: ${i} }) }`)
  await writeFile(
    join(machines, 'wide.mjs'),
    `export default { name: 'wide', version: 1, refusals: [], operations: { ${operations.join()} } }`,
  )
  process.env['CIPHERLOG_MACHINES_DIR'] = machines
  await cipherlog('up', '-n', '1', '--base-port', '0', '--detach')
})

afterAll(async () => {
  await cipherlog('down')
  await rm(folder, { recursive: true, force: true })
})

test('a list that is imported again after a restore does not bring back a client that was revoked', async () => {
  const importList = () =>
    cipherlog('clients', 'import', list, '--label-field', 'id', '--grant', 'orders:put', '--out', out)
  await cipherlog('backup', join(folder, 'backup'))
  await writeFile(list, 'id\nleft\nstays\n')
  expect((await importList()).notes).toContain('No namespace matches the grant orders')
  await cipherlog('clients', 'revoke', 'left', '--reason', 'has left', '--yes')
  await cipherlog('down')
  await cipherlog('restore', join(folder, 'backup'), '--nodes', '1')
  await cipherlog('up', '--detach')
  await cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
  const { secret } = JSON.parse((await readFile(out, 'utf8')).split('\n')[0]!) as { secret: string }

  expect((await importList()).result).toMatchObject({ added: 1, revoked: 1 })
  const { result } = await cipherlog('clients', 'list')
  expect(JSON.stringify(result)).toContain('has left')
  await expect(
    Cipherlog.fromSecret(secret).then((log) =>
      log
        .kv('orders')
        .put('a', 1)
        .finally(() => log.close()),
    ),
  ).rejects.toMatchObject({ code: expect.stringMatching(/REVOKED|CLIENT/) as string })
})

test('a machine with more operations than one grant holds gets a namespace', async () => {
  await cipherlog('namespaces', 'create', 'wide', '--machine', join(machines, 'wide.mjs'))
  expect(JSON.stringify((await cipherlog('clients', 'list')).result)).toContain('op18')
})

test('a restore refuses a clock that is a year ahead of its sources, and changes nothing', async () => {
  await cipherlog('backup', join(folder, 'recent'))
  await cipherlog('down')
  const restore = ['restore', join(folder, 'recent'), '--nodes', '1']
  const generation = () => readFile(join(folder, 'cluster/generation'), 'utf8').catch(() => '')
  const before = await generation()
  {
    const now = Date.now
    using _ = vi.spyOn(Date, 'now').mockImplementation(() => now() + 366 * 86_400_000)
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
    expect(await run(['--dir', join(folder, 'cluster'), ...restore, '--yes'], io)).toBe(exitCodes.usage)
    expect(io.err()).toContain('Correct the clock')
    expect((await cipherlog(...restore, '--dry-run')).notes).toContain('Correct the clock')
    expect((await cipherlog(...restore, '--dry-run', '--trust-clock')).notes).not.toContain('Correct the clock')
  }
  expect(await generation()).toBe(before)
  await cipherlog(...restore)
  await cipherlog('up', '--detach')
})

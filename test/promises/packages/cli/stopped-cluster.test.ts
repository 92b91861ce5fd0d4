import { appendFile, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { run } from '../../../../packages/cli/src/program.ts'
import { testIo } from '../../../../packages/cli/src/streams.fixture.ts'

let directory: string

async function cipherlog(...words: string[]) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: 'a passphrase for this test' })
  return { code: await run(['--dir', directory, ...words], io), out: io.out(), err: io.err() }
}

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'cipherlog-stopped-'))
  expect(await cipherlog('init', '--nodes', '4', '--base-port', '0')).toMatchObject({ code: 0 })
})
afterAll(() => rm(directory, { recursive: true }))

test('`restore` demands consent before it replays a backup of which no node knows the later erasures', async () => {
  const saved = join(directory, 'saved')
  await mkdir(saved)
  const refused = { code: 2, err: expect.stringMatching(/No node here can say.*--erasures.*--yes/s) }
  expect(await cipherlog('restore', saved)).toMatchObject(refused)
  expect(await cipherlog('restore', saved, '--force')).toMatchObject(refused)
  expect((await cipherlog('restore', saved, '--yes')).err).toContain('ERR_BACKUP_FOLDER')
})

test('a list of erasures that is empty or cut off does not pass for a whole one', async () => {
  const [saved, list] = [join(directory, 'saved'), join(directory, 'list')]
  const restore = (...more: string[]) => cipherlog('restore', saved, '--erasures', list, ...more)
  await writeFile(list, '')
  for (const result of [await restore('--yes'), await cipherlog('erase', '--list', list, '--yes')])
    expect(result).toMatchObject({ code: 2, err: expect.stringContaining('is empty') })

  await writeFile(list, 'subject 07 log/0#3\n')
  expect(await restore()).toMatchObject({ code: 2, err: expect.stringMatching(/cut off.*--yes/s) })
  expect((await restore('--yes')).err).toContain('ERR_BACKUP_FOLDER')
  await appendFile(list, 'end log/0#9 1800000000000\n')
  expect((await restore()).err).toContain('ERR_BACKUP_FOLDER')
})

test('`restore` of a cluster on Kubernetes demands --allow-running', async () => {
  const release = join(directory, clusterFiles.release)
  await writeFile(release, '{}')
  onTestFinished(() => rm(release))
  const words = ['restore', join(directory, 'saved'), '--yes']
  expect((await cipherlog(...words)).err).toContain('ERR_ALREADY_RUNNING')
  expect((await cipherlog(...words, '--allow-running')).err).toContain('ERR_BACKUP_FOLDER')
})

test('`doctor` tells an archive that is away from a setting that prevents a start', async () => {
  const about = async (node: string, location: unknown) => {
    const folder = join(directory, 'nodes', node)
    await appendFile(join(folder, 'node.toml'), `\n[archive]\nlocation = ${JSON.stringify(location)}\n`)
    const { out } = await cipherlog('doctor', '--node', folder, '--json')
    const { findings } = JSON.parse(out) as { findings: { code: string; says: string }[] }
    return findings.filter(({ says }) => says.includes('archive')).map(({ code }) => code)
  }
  expect(await about('1', join(directory, 'unmounted'))).toEqual(['archive-fails'])
  expect(await about('2', 5)).toEqual(['start-fails'])
})

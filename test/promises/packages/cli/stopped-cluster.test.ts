import { appendFile, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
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

test('`restore` warns before it reads a source if its default would shrink the cluster', async () => {
  const words = ['restore', join(directory, 'saved'), '--dry-run']
  expect((await cipherlog(...words)).err).toContain('lists 4 nodes, but the restore creates only 3')
  expect((await cipherlog(...words, '--nodes', '3')).err).not.toContain('creates only')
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

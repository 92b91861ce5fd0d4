/** `cipherlog verify` gives each stored file of every release the verdict of the command for its kind. */
import { existsSync, globSync, mkdtempDisposableSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { run } from '@cipherlog/cli'
import { expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { extractData, releases } from '../released/releases.ts'

interface Case {
  readonly own: readonly string[]
  readonly verify: readonly string[]
}

/** The kinds follow from the names of the files, which `verify` does not look at. */
function casesIn(folder: string): Case[] {
  const all = (pattern: string) => globSync(pattern, { cwd: folder }).map((path) => join(folder, path))
  const both = (command: string, ...words: string[]) => ({ own: [...command.split(' '), ...words], verify: words })
  // `verify` names an encrypted backup as such, where an audit only misses its files.
  const backups = all('**/backup.json')
    .map(dirname)
    .filter((path) => !existsSync(join(path, 'trail/checkpoint.age')))
  const trails = [
    ...backups,
    ...all('**/nodes/1/data/trail/checkpoint').map(dirname),
    ...all('trail-copy'),
    ...all('backup/trail'),
  ]
  const exports = all('**/*.jsonl').filter((path) => readFileSync(path, 'utf8').startsWith('{"cipherlogExport"'))
  return [
    ...all('**/*.bundle').map((bundle) => {
      const receipt = bundle.slice(0, -'.bundle'.length)
      return { own: ['receipt', 'verify', receipt, '--bundle', bundle], verify: [bundle, receipt] }
    }),
    ...all('**/*.disclosure').flatMap((path) => [
      both('receipt verify', path),
      both('receipt verify', path, '--trust-replicas', '--trust-writer'),
    ]),
    ...trails.map((path) => both('audit verify', path)),
    ...all('**/*.disclosure').flatMap((path) =>
      trails.map((trail) => ({
        own: ['audit', 'verify', trail, '--earlier', path],
        verify: [trail, path, '--trust-replicas', '--trust-writer'],
      })),
    ),
    ...all('**/nodes/1/data')
      .filter((path) => existsSync(join(path, 'trail/checkpoint')))
      .map((path) => ({
        own: ['audit', 'verify', join(path, 'trail'), '--files-only'],
        verify: [path, '--files-only'],
      })),
    ...exports.flatMap((path) => {
      const { partitionId } = JSON.parse(readFileSync(path, 'utf8').split('\n', 1)[0]!) as { partitionId?: string }
      const demand = partitionId === undefined ? [] : ['--partition-id', partitionId]
      return ['--events-only', ...trails].map((other) => both('audit export', path, other, ...demand))
    }),
  ]
}

async function outcomeOf(words: readonly string[], policy: string) {
  const io = testIo({})
  const exitCode = await run([...words, '--policy', policy, '--json'], io)
  const printed = JSON.parse(io.out().split('\n', 1)[0] || '{}') as Record<string, unknown>
  const { warnings: _, ...result } = ((words[0] === 'verify' ? printed['result'] : printed) ?? {}) as typeof printed
  return { exitCode, error: /"code":"(ERR_\w+)"/.exec(io.err())?.[1], result }
}

test.for(releases)(
  'the files of $name get the verdicts of their own commands',
  { timeout: 600_000 },
  async (release) => {
    using folder = mkdtempDisposableSync(join(tmpdir(), 'cipherlog-verify-'))
    await extractData(release.directory, folder.path)
    const paths = globSync('**/trust-policy.cbor', { cwd: folder.path }).map((path) => join(folder.path, path))
    // Where an archive has several clusters, each file also meets the policies of the others.
    const policies = new Map(paths.map((path) => [readFileSync(path, 'hex'), path]))
    const exitCodes = new Set<number>()
    for (const { own, verify } of casesIn(folder.path)) {
      for (const policy of policies.values()) {
        const expected = await outcomeOf(own, policy)
        expect(await outcomeOf(['verify', ...verify], policy), own.join(' ')).toEqual(expected)
        exitCodes.add(expected.exitCode)
      }
    }
    expect(exitCodes).toContain(0)
  },
)

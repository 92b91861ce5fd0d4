/**
 * A restore from damaged backups returns every live value and no erased one, or names what it cannot promise.
 * `CIPHERLOG_DAMAGE_SEEDS=FIRST-LAST` plays other seeds.
 */
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { byForm } from '@cipherlog/testkit/long-form'
import { Prng } from '@cipherlog/testkit'
import { seed as nightSeed } from '@cipherlog/testkit/seed'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { attempt, command } from '../../support/damaged-backups/commands.ts'
import { change, damage, makeStale, partOf } from '../../support/damaged-backups/damage.ts'
import { Trial, type Restored } from '../../support/damaged-backups/trial.ts'
import { kinds, Workload } from '../../support/damaged-backups/workload.ts'

let workload: Workload
beforeAll(async () => {
  workload = new Workload(await mkdtemp(join(tmpdir(), 'cipherlog-damaged-')))
  await workload.run()
}, 400_000)
afterAll(() => rm(workload.folder, { recursive: true }))

const [first, last] = (process.env['CIPHERLOG_DAMAGE_SEEDS'] ?? byForm('1-6', `${nightSeed}-${nightSeed + 119}`))
  .split('-')
  .map(Number)
const seeds = Array.from({ length: last! - first! + 1 }, (_, i) => first! + i)

test.each(seeds)('a restore from damaged sources is whole, or names its gaps (seed %i)', async (seed) => {
  const [random, trial] = [new Prng(seed), await Trial.begin(workload)]
  const second = random.pick(['none', 'none', 'damaged', 'intact'])
  const chosen = [kinds[seed % kinds.length]!, ...(second === 'none' ? [] : [random.pick(kinds)])]
  const options = random.chance(0.6) && !chosen.includes('encrypted') ? ['--fast'] : []
  const story = [...chosen, ...options]
  for (const [i, kind] of chosen.entries()) {
    const { files, older } = await trial.add(kind)
    for (let left = i === 1 && second === 'intact' ? 0 : random.between(1, 3); left > 0; left--)
      story.push(`source ${i}: ${damage(random, files, older, workload.groups)}`)
  }
  const restore = async (...more: string[]): Promise<Restored | undefined> => {
    const { text, result } = await trial.restore(...options, ...more)
    story.push(text)
    if (result === undefined) expect(text, story.join('\n')).toMatch(/ERR_(?:BACKUP_|AUDIT_(?:INVALID|SOURCE))/)
    expect(trial.hasNodes).toBe(result !== undefined)
    return result
  }
  const result = (await restore()) ?? (await restore('--force'))
  if (second === 'intact') expect(result, story.join('\n')).toBeDefined()
  if (result === undefined) return
  const differences = await trial.differences().catch((cause: unknown) => {
    throw new Error(story.join('\n'), { cause })
  })
  expect(
    second === 'intact' ? differences : differences.filter((each) => !isNamed(each, result)),
    story.join('\n'),
  ).toEqual([])
})

/** A lost value excuses only its own name or position. A log that ends early excuses all. */
function isNamed(difference: string, { plan, holes }: Restored): boolean {
  const { gaps = [], lostValues = [], logs = [] } = plan ?? {}
  if (gaps.some((gap) => !/^No source has the ciphertext|^The same holds/.test(gap))) return true
  // A continuous backup with an older manifest is the backup of that time, which the plan gives for all logs.
  if (logs.length > 0 && logs.every(({ time }) => time < workload.lastWriteAt)) return true
  if (workload.appends.has(difference)) return holes.includes(difference)
  const { versions = [], isErased = true } = workload.names.get(difference) ?? {}
  // A part of a transaction has a further leaf, of which its writer does not learn.
  if (difference.endsWith('account')) return lostValues.length > 0
  return !isErased && versions.some((each) => lostValues.some(({ position }) => position === each.position))
}

test.each([[[]], [['--fast']]])(
  'a restore with %j refuses a stale group that neither the root log nor a manifest shows',
  async (options) => {
    const trial = await Trial.begin(workload)
    const { files } = await trial.add('series')
    // That backup was made a moment before.
    makeStale(files, workload.pathOf('tuesday', 'single'), `groups/${workload.groups[1]}`)
    await rm(join(files, 'backup.json'))
    const outcome = await trial.restore(...options)
    expect(outcome, outcome.text).toEqual({ text: expect.stringContaining('from before that backup') })
  },
)

test('a fast restore refuses a backup whose logs are all older than its manifest', async () => {
  const trial = await Trial.begin(workload)
  const { files, older } = await trial.add('single')
  for (const name of await readdir(files)) if (name !== 'backup.json') makeStale(files, older, name)
  expect(await trial.restore('--fast')).toEqual({ text: expect.stringMatching(/ERR_BACKUP_GAPS.*the manifest of/s) })
})

/** Changes the bodies of a leaf in the full tile before the bases. */
function changeLeaf(files: string, leaf: number, edit: (bodies: Buffer) => unknown): void {
  change(join(files, `groups/${workload.groups[0]}/trail/tile/body/000`), (pack) => (edit(partOf(pack, leaf)), pack))
}
const leafOf = (name: string): number => workload.names.get(name)!.versions[0]!.leaf

test('a fast restore joins two sources that have each lost one value of a leaf, and their manifests', async () => {
  const trial = await Trial.begin(workload)
  expect(leafOf('east parent-20')).toBe(leafOf('west parent-20'))
  for (const kind of ['followed', 'single'] as const) {
    const { files } = await trial.add(kind)
    changeLeaf(files, leafOf('east parent-20'), (bodies) => (bodies[kind === 'single' ? 0 : bodies.length - 1]! ^= 1))
    await writeFile(join(files, 'backup.json'), '{"version":')
  }
  const { text, result } = await trial.restore('--fast')
  expect(result, text).toMatchObject({ seed: expect.any(String), plan: { gaps: [] } })
  expect(text.match(/backup\.json is damaged/g)).toHaveLength(2)
  expect(await trial.differences()).toEqual([])
})

test.each(['brief parent-5', 'east parent-0'])(
  'a fast restore accepts zeros for the replaced value of %s only with a retention',
  async (name) => {
    const trial = await Trial.begin(workload)
    changeLeaf((await trial.add('followed')).files, leafOf(name), (bodies) => bodies.fill(0))
    const { text, result } = await trial.restore('--fast', '--dry-run')
    if (name.startsWith('brief')) expect(result?.seed, text).toBeDefined()
    else expect(text).toMatch(/ERR_BACKUP_GAPS.*No source has the ciphertext/s)
  },
)

test('a manifest of a later version stops a restore, although another source is intact', async () => {
  const trial = await Trial.begin(workload)
  await trial.add('single')
  await writeFile(join((await trial.add('encrypted')).files, 'backup.json'), '{"version":2}')
  expect(await trial.restore('--force')).toEqual({ text: expect.stringContaining('needs a later version') })
})

test('`backup open` fails for a damaged file, and keeps the others for a restore', async () => {
  const trial = await Trial.begin(workload)
  const { path } = await trial.add('encrypted')
  await writeFile(join(path, 'trail/policy-chain.age'), '')
  const opened = await attempt(
    trial.directory,
    'backup',
    'open',
    path,
    `${path}-plain`,
    '--identity',
    workload.identity,
  )
  expect([opened.code === 0, opened.text]).toEqual([false, expect.stringContaining('policy-chain.age is damaged')])
  expect(await readdir(`${path}-plain/trail`)).toEqual(['checkpoint', 'tile'])
})

test('a restore repeats the erasures of a newer encrypted backup that has a damaged file', async () => {
  const trial = await Trial.begin(workload)
  const { path } = await trial.add('encrypted')
  await writeFile(join(path, `groups/${workload.groups[0]}/trail/tile/bundle/000.age`), 'lost')
  const words = [workload.pathOf('monday', 'single'), '--erasures', path, '--identity', workload.identity]
  // Three names and one subject.
  expect(await command(trial.directory, 'restore', ...words, '--dry-run')).toMatchObject({ erased: 4 })
})

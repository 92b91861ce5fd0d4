/** Runs the program of a release on a copy of its data, with the software of this checkout. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { extractData, releases, type Release } from '../releases.ts'
import type { Counts, Json } from './kit.ts'

const hourMs = 3_600_000
const commands = join(import.meta.dirname, '../../../node_modules/.bin')
const ownVariables = ['CIPHERLOG_PORT_RANGE', 'CIPHERLOG_TEST_BROWSER']

export interface CheckOptions {
  /** The range of ports, if other checks run at the same time. */
  readonly ports?: string
  readonly signal?: AbortSignal
  /** The programs raise their clusters to these rules before they write. Default: 5. */
  readonly rulesVersion?: number
}

/** Runs the lanes of the program one after the other, each in its own process and on its own copy, and adds their counts. */
export async function checkData(release: Release, options: CheckOptions = {}): Promise<Counts> {
  const total: Counts = { checks: 0, problems: [] }
  for (const lane of release.lanes ?? ['main']) {
    const { checks, problems } = await runLane(release, lane, options)
    total.checks += checks
    total.problems.push(...problems.map((problem) => `${lane}, ${problem}`))
  }
  return total
}

async function runLane(
  release: Release,
  lane: string,
  { ports, signal, rulesVersion = 5 }: CheckOptions,
): Promise<Counts> {
  const work = await mkdtemp(join(tmpdir(), 'cipherlog-released-'))
  const [data, expectedFile] = [join(work, 'data'), join(release.directory, 'expected.json')]
  try {
    await mkdir(data)
    await extractData(release.directory, data)
    const endedAt = endOf(JSON.parse(await readFile(expectedFile, 'utf8')), lane)
    const inherited = Object.entries(process.env).filter(
      ([name]) => !name.startsWith('CIPHERLOG_') || ownVariables.includes(name),
    )
    const env = {
      ...Object.fromEntries(inherited),
      ...(ports !== undefined && { CIPHERLOG_PORT_RANGE: ports }),
      PATH: commands + delimiter + process.env['PATH'],
      XDG_CACHE_HOME: join(work, 'cache'),
      NODE_OPTIONS: `${process.env['NODE_OPTIONS'] ?? ''} --import=${import.meta.resolve('./clock.js')}`,
      RELEASED_RULES: String(rulesVersion),
      // A cluster comes back an hour after its end, so that its idempotency keys still hold.
      RELEASED_CLOCK_SHIFT_MS: String(endedAt === undefined ? 0 : endedAt + hourMs - Date.now()),
    }
    const words = [join(release.directory, 'program/main.ts'), data, expectedFile, lane]
    const child = spawn(process.execPath, words, { env, signal, stdio: ['ignore', 'pipe', 'pipe'] })
    const [out, err, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
    if (import.meta.main) process.stderr.write(err)
    if (code !== 0) throw new Error(`The lane ${lane} of ${release.name} ended with ${code}:\n${err}`)
    return JSON.parse(out.trimEnd().split('\n').at(-1)!) as Counts
  } finally {
    killNodes(data)
    await rm(work, { recursive: true, force: true, maxRetries: 3 })
  }
}

/** When the cluster of a lane ended. Without that time, the lane runs in the present. */
function endOf(expected: Json, lane: string): number | undefined {
  return lane.endsWith('-killed') ? expected[lane.replace('-killed', '')].killed.endedAt : expected['endedAt']
}

/** Kills the nodes that a failure has left, which are the processes whose configuration is below the folder. */
function killNodes(folder: string): void {
  const processes = execFileSync('ps', ['-ww', '-eo', 'pid=,args='], { encoding: 'utf8' }).split('\n')
  for (const line of processes.filter((each) => each.includes(` run --config ${folder}/`))) {
    try {
      process.kill(parseInt(line), 'SIGKILL')
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
    }
  }
}

if (import.meta.main) {
  const [name, ...lanes] = process.argv.slice(2)
  const release = releases.find((each) => each.name === name)
  if (release === undefined) throw new RangeError(`Give a release: ${releases.map((each) => each.name).join(', ')}.`)
  const counts = await checkData(lanes.length > 0 ? { ...release, lanes } : release)
  console.log(counts)
  process.exitCode = counts.problems.length > 0 ? 1 : 0
}

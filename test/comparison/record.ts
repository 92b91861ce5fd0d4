/** Runs every program on every package that it applies to, and collects the answers. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { byForm } from '@cipherlog/testkit/long-form'
import { seed } from '@cipherlog/testkit/seed'
import { releases } from '../released/releases.ts'
import { dividePorts } from '../support/ports.ts'
import type { Answer, Program } from './answers.ts'
import { runImports, runLocalNode, runPipes, runTargets } from './commands.ts'
import { install, Terminal } from './installation.ts'
import { readManuals } from './manuals.ts'

const compared = releases.filter(({ commit }) => commit !== undefined)

/** The oldest first. */
export const packages: readonly string[] = [...compared.map(({ version }) => version), 'checkout']

/** The answers of each package, the oldest first. Each question begins with the name of its program. */
export type Recording = ReadonlyMap<string, readonly Answer[]>

/** A file in `programs`, which gets `since` as its argument and prints each answer as a line of JSON. */
function script(file: string, since: string, name = file): Program {
  const line = `CIPHERLOG_SEED=${seed} CIPHERLOG_LONG_TESTS=${byForm(0, 1)} node "${join(import.meta.dirname, 'programs', file)}.ts" ${since}`
  const run = async (terminal: Terminal) =>
    (await terminal.outputOf(line))
      .trim()
      .split('\n')
      .map((json) => JSON.parse(json) as Answer)
  return { name, since, folder: 'generated', run }
}

const generated: readonly Program[] = [
  ...['times', 'search', 'consumers', 'grants', 'options'].map((file) => script(file, '0.4.0')),
  script('grants', '0.5.0', 'grants with options'),
  { name: 'imports', since: '0.4.0', folder: 'generated', run: runImports },
  { name: 'pipes', since: '0.4.0', folder: 'generated', run: runPipes },
  { name: 'targets', since: '0.4.0', folder: 'targets', run: runTargets },
  { name: 'local node', since: '0.5.0', folder: 'targets', run: runLocalNode },
]

/** Records the packages up to `candidate`, with the programs whose names match `only`. */
export async function record(candidate = 'checkout', only = /^/): Promise<Recording> {
  const parent = await mkdtemp(join(tmpdir(), 'cipherlog-comparison-'))
  try {
    const programs = [...generated, ...(await readManuals(compared, parent))].filter(({ name }) => only.test(name))
    const runs = packages.slice(0, packages.indexOf(candidate) + 1).map(async (name, at) => {
      await install(join(parent, name), compared[at])
      const own = programs.filter(({ since }) => packages.indexOf(since) <= at)
      return [name, await runPrograms(own, join(parent, name), dividePorts(at, packages.length))] as const
    })
    // After a failure, the other runs must still stop their nodes.
    await Promise.allSettled(runs)
    return new Map(await Promise.all(runs))
  } finally {
    await rm(parent, { recursive: true, force: true })
  }
}

async function runPrograms(programs: readonly Program[], installation: string, ports: string): Promise<Answer[]> {
  const answers: Answer[] = []
  for (const [folder, sharing] of Map.groupBy(programs, (program) => program.folder)) {
    await using terminal = new Terminal(join(installation, folder), ports)
    await terminal.createFolder()
    for (const { name, run } of sharing) {
      for (const answer of await run(terminal)) answers.push({ ...answer, question: `${name}: ${answer.question}` })
    }
  }
  return answers
}

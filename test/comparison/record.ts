/** Runs every program on the newest release and on the checkout, and collects the answers. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { byForm } from '@cipherlog/testkit/long-form'
import { seed } from '@cipherlog/testkit/seed'
import { newestRelease, type Release } from '../released/releases.ts'
import { dividePorts } from '../support/ports.ts'
import type { Answer, Program } from './answers.ts'
import { runImports, runLocalNode, runPipes, runTargets } from './commands.ts'
import { install, Terminal } from './installation.ts'
import { readManual } from './manuals.ts'

/** Each question begins with the name of its program. */
export type Recording = Readonly<Record<'release' | 'checkout', readonly Answer[]>>

/** A file in `programs`, which prints each answer as a line of JSON. */
function script(name: string): Program {
  const line = `CIPHERLOG_SEED=${seed} CIPHERLOG_LONG_TESTS=${byForm(0, 1)} node "${join(import.meta.dirname, 'programs', name)}.ts"`
  const run = async (terminal: Terminal) =>
    (await terminal.outputOf(line))
      .trim()
      .split('\n')
      .map((json) => JSON.parse(json) as Answer)
  return { name, folder: 'generated', run }
}

const inShortForm: readonly Program[] = [
  ...['times', 'options'].map(script),
  { name: 'imports', folder: 'generated', run: runImports },
]
const inLongForm: readonly Program[] = [
  ...inShortForm,
  ...['search', 'consumers', 'grants'].map(script),
  { name: 'pipes', folder: 'generated', run: runPipes },
  { name: 'targets', folder: 'targets', run: runTargets },
  { name: 'local node', folder: 'targets', run: runLocalNode },
]
const generated = byForm(inShortForm, inLongForm)

/** Records both packages, with the programs whose names match `only`. */
export async function record(only = /^/): Promise<Recording> {
  const parent = await mkdtemp(join(tmpdir(), 'cipherlog-comparison-'))
  try {
    const programs = [...generated, ...(await readManual(parent))].filter(({ name }) => only.test(name))
    const run = async (name: string, lane: number, release?: Release): Promise<Answer[]> => {
      await install(join(parent, name), release)
      return runPrograms(programs, join(parent, name), dividePorts(lane, 2))
    }
    const [release, checkout] = [run('release', 0, newestRelease), run('checkout', 1)]
    // After a failure, the other run must still stop its nodes.
    await Promise.allSettled([release, checkout])
    return { release: await release, checkout: await checkout }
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

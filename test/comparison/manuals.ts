/** The examples of the newest release's manual, read from its commit. Each one runs, unless `leftOut` gives a reason. */
import { cp, mkdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { byForm } from '@cipherlog/testkit/long-form'
import { extractCommit } from '../released/packages.ts'
import { newestRelease } from '../released/releases.ts'
import { globSync } from '../support/glob.ts'
import { codeBlocksOf, withConnection, type CodeBlock } from '../support/manual.ts'
import { parseOutput, type Answer, type Program } from './answers.ts'
import type { Terminal } from './installation.ts'

export const leftOut: Readonly<Record<string, string>> = {
  'docs/{reference,internals}/**': 'They have declarations, fragments and commands for contributors.',
  'docs/operating/**': 'Their procedures need hosts, disks and services.',
  'docs/coding/{agent,bridge,browsers,install,runtimes}.md':
    'They need fixed ports, NATS, a browser, npm or other runtimes.',
  'docs/coding/production.md': 'It starts a second cluster on fixed ports.',
  'docs/coding/import-export.md': 'Its input files do not exist. The program "imports" runs instead.',
  'docs/coding/state-machines.md': 'It has fragments. examples/jobs.ts runs instead.',
  '{docs/coding/polls.md,examples/poll.ts}': 'Their polls close by the clock, so a busy machine changes the result.',
  '{docs/coding/circuits.md,examples/stock.ts}': 'They need the prover, which is another package.',
  'examples/bank.ts': 'It kills the nodes of four groups under load, which is too much for several packages at once.',
  'examples/first-steps.ts': 'It runs as the example of README.md.',
  'examples/own-log.ts': 'It is a module of the other examples.',
  'examples/quickstart/main.ts': 'It imports internal packages.',
  'examples/voting/main.ts': 'It needs a browser.',
  'examples/{*.go,*.py,verifier/main.ts}': 'They do not import the package.',
}

/** These lines of the README and the tutorial are left out too. They install, or manage the nodes, which the comparison does itself. */
export const linesLeftOut =
  /^(?:npm|export|kill|grep|node first-steps|npx cipherlog (?:up|down|status|cluster add|kit|audit))\b/

/** These list names in the order of their blinded forms, which differs between clusters. Their lines are sorted. */
const unordered = ['examples/billing.ts', 'examples/customers.ts']

/** An upgrade step applies to these, so their failure is an answer. */
const needUpgrade = ['examples/seats.ts']

const shortForm = 'docs/coding/{readers,schema,values,watch}.md'

/** Extracts the manual below `parent`, and returns its programs. */
export async function readManual(parent: string): Promise<Program[]> {
  const programs: Program[] = []
  const cwd = join(parent, 'manual')
  await mkdir(cwd)
  await extractCommit(newestRelease.commit!, cwd, 'README.md', 'docs', 'examples')
  const find = (...patterns: string[]) => globSync(patterns, { cwd, exclude: Object.keys(leftOut) }).toSorted()
  const add = (name: string, run: Program['run']): void => {
    // Only the pages of the coding guide avoid each other's namespaces.
    programs.push({ name, folder: name.startsWith('docs/coding/') ? 'guide' : name.replaceAll('/', '-'), run })
  }
  for (const page of byForm(find(shortForm), find('README.md', 'docs/**/*.md'))) {
    // As in the test of the guide, a `bash` block is only an illustration.
    const blocks = (await codeBlocksOf(join(cwd, page))).filter(({ language }) => /^(?:ts|js|sh)$/.test(language))
    if (blocks.length > 0) add(page, (terminal) => runPage(terminal, page, blocks))
  }
  for (const path of byForm([], find('examples/*.*', 'examples/*/main.ts'))) {
    add(path, async (terminal) => {
      await cp(join(cwd, 'examples'), join(terminal.folder, 'examples'), { recursive: true })
      // The default reporter prints the duration of a test.
      const line = `node --test-reporter=dot ${path}`
      if (needUpgrade.includes(path)) {
        const { exitCode, stderr } = await terminal.run(line)
        return [{ question: 'its end', value: { exitCode, errors: stderr.match(/ERR_\w+/g) ?? [] } }]
      }
      const lines = parseOutput(await terminal.outputOf(line))
      const value = unordered.includes(path) ? lines.map((line) => String(line).replace(/,$/, '')).toSorted() : lines
      return [{ question: 'its output', value }]
    })
  }
  return programs
}

/** The `ts` blocks are one program, which runs once its namespaces exist. A `js` block is a file that its first line names. */
async function runPage(terminal: Terminal, page: string, blocks: readonly CodeBlock[]): Promise<Answer[]> {
  const endpoint = await terminal.startNode()
  const codeOf = (wanted: string) => blocks.filter(({ language }) => language === wanted).map(({ code }) => code)
  const lines = codeOf('sh')
    .flatMap((code) => code.match(/.+/g) ?? [])
    .filter((line) => !linesLeftOut.test(line))
    .map((line) => line.replace(/^npx /, ''))
  for (const code of codeOf('js')) await writeFile(join(terminal.folder, /^\/\/ (\S+)/.exec(code)![1]!), code)
  const code = codeOf('ts').join('\n').replaceAll('https://127.0.0.1:7101', endpoint)
  if (code !== '') {
    const file = `${basename(page, '.md')}.ts`
    await writeFile(join(terminal.folder, file), withConnection(code))
    lines.splice(lines.findLastIndex((line) => line.includes(' create ')) + 1, 0, `node ${file}`)
  }
  const answers: Answer[] = []
  for (const [at, line] of lines.entries()) {
    answers.push({ question: `${at + 1}. ${line}`, value: parseOutput(await terminal.outputOf(line)) })
  }
  return answers
}

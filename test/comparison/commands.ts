/** Seeded sequences of commands: imports that stop, are undone and repeat, pipes that close early, and unclear targets. */
import { Prng } from '@cipherlog/testkit'
import { byForm } from '@cipherlog/testkit/long-form'
import { seed } from '@cipherlog/testkit/seed'
import { parseOutput, type Answer } from './answers.ts'
import type { Terminal } from './installation.ts'

export async function runImports(terminal: Terminal): Promise<Answer[]> {
  const random = new Prng(seed)
  const rows = ['a', 'b', 'c', 'd'].map((id) => {
    const total = random.pick(['12', '-3.5', '0', '1999.25'])
    return `${id},${total},${random.pick(['2021-03-01', '2021-03-01T10:30:00Z', '2021-03-01T00:30:00.250+02:00'])}`
  })
  const feed = (some: string[], to: string) =>
    `printf '%s\\n' id,total,due ${some.join(' ')} >in.csv; cipherlog import ${to} in.csv --number-field total --date-field due`
  const [kv, log] = ['bills --name-field id', 'events --key-field id']
  const steps = [
    ...[kv, log].flatMap((to) => [
      feed(rows.slice(0, random.between(1, 3)), to),
      feed(rows.with(random.between(1, 3), 'x,many,2021-03-01'), to),
      feed(rows, `${to} --from-record ${random.between(2, 4)}`),
    ]),
    feed(rows.toSpliced(random.between(1, 3), 0, ',,'), log),
    feed(rows, `${kv} --idempotency-key first`),
    'cipherlog delete bills a',
    'cipherlog get bills a',
  ]
  const lines = Array.from({ length: byForm(1, 3) }, () => [
    ...random.shuffle(steps),
    feed(rows, `${kv} --idempotency-key first`),
    feed(rows, log),
    // Names are listed in the order of their blinded forms.
    'cipherlog export bills | sort',
    'cipherlog export events',
  ])
  return runAll(
    terminal,
    ['cipherlog namespaces create bills --machine kv', 'cipherlog namespaces create events --machine log'],
    lines.flat(),
  )
}

export async function runPipes(terminal: Terminal): Promise<Answer[]> {
  const random = new Prng(seed)
  const setUp = [
    'cipherlog namespaces create pages --machine kv',
    // Each value is larger than the buffer of a pipe, so a command cannot finish before `head` does.
    `printf '{"id":"%s","text":"%0200000d"}\\n' a 0 b 0 c 0 | cipherlog import pages - --format jsonl --name-field id`,
    'mkfifo closed',
  ]
  const long = [
    'log --namespace pages',
    'list pages',
    'export pages',
    'get pages a',
    'history pages a',
    'sql --namespace pages "select value from pages"',
  ]
  const short = [
    'put pages d 1',
    ...byForm([], ['namespaces list', 'clients list', 'keys list', 'status', '--help', '--version']),
  ]
  const lines = [
    ...long.map((words) => `cipherlog ${words} | head -c ${random.between(1, 4000)} | wc -c`),
    // The reader of this pipe has gone before the command starts.
    ...short.map((words) => `exec 3<>closed >closed 3<&-; cipherlog ${words}`),
  ]
  return runAll(terminal, setUp, [...random.shuffle(lines), 'cipherlog get pages d'])
}

/** Runs a program, and prints the code of its error as the command does. */
const program = (text: string): string =>
  `node --input-type=module -e 'try { ${text} } catch ({ code }) { console.error(JSON.stringify({ code })); process.exit(1) }'`

export function runTargets(terminal: Terminal): Promise<Answer[]> {
  const setUp = [
    'cipherlog namespaces create towns --machine kv --ordered',
    'cipherlog namespaces create fees --machine counter',
    'cipherlog put towns a 1 && cipherlog put towns b 2 && cipherlog add fees 5 --cell eu',
    'node dist/bin/cipherlog.js clients add second --secret --read --grant "*" >second.secret',
  ]
  const withSecret = 'CIPHERLOG_SECRET=$(cat second.secret)'
  return runAll(terminal, setUp, [
    'cipherlog list towns',
    // The tag of this cursor is that of another namespace.
    'cipherlog list towns --cursor 61.dGFnZ2VkISEAAAAA | cut -d, -f1',
    `${withSecret} cipherlog keys rewrap towns --dir misspelt >/dev/null`,
    `${withSecret} CIPHERLOG_DIR=none cipherlog keys rewrap towns >/dev/null`,
    `${withSecret} CIPHERLOG_DIR=none cipherlog keys rekey fees >/dev/null`,
    `printf ',id\\n0,c\\n' | cipherlog import towns - --name-field id >/dev/null`,
    'cipherlog keys rotate fees --grace 0s >/dev/null && { cipherlog keys retire fees 1 --yes || cipherlog keys retire fees 1; } >/dev/null 2>&1',
    'cipherlog list fees --prefix e',
    program(
      'const log = await (await import("cipherlog")).Cipherlog.open(); await log.counter("fees").page({ prefix: "e" }); await log.close()',
    ),
  ])
}

export function runLocalNode(terminal: Terminal): Promise<Answer[]> {
  const setUp = [
    `echo 'export default { namespaces: { visits: { machine: "log", keep: "6m" } } }' >minutes.mjs`,
    'node dist/bin/cipherlog.js clients add shop --secret --grant "*" >shop.secret',
    'mkdir laptop && cd laptop && ln -s ../dist',
    program(`await (await (await import("cipherlog/app")).open({ namespaces: {} })).close()`),
  ]
  const inProduction = 'cd laptop; NODE_ENV=production CIPHERLOG_SECRET=$(cat ../shop.secret)'
  return runAll(terminal, setUp, [
    'cd laptop; cipherlog apply ../minutes.mjs --plan',
    `${inProduction} cipherlog apply ../minutes.mjs >/dev/null`,
    `${inProduction} cipherlog erase --subject ada --yes >/dev/null`,
    'cd laptop; cipherlog down >/dev/null',
  ])
}

async function runAll(terminal: Terminal, setUp: readonly string[], lines: readonly string[]): Promise<Answer[]> {
  await terminal.startNode()
  await terminal.outputOf(setUp.join(' && '))
  const answers: Answer[] = []
  for (const [at, line] of lines.entries()) {
    const { exitCode, stdout, stderr } = await terminal.run(line)
    const errors = stderr.match(/(?<="code":")ERR_\w+/g) ?? []
    answers.push({ question: `${at + 1}. ${line}`, value: { exitCode, errors, output: parseOutput(stdout) } })
  }
  return answers
}

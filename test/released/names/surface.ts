/**
 * Lists the public names of a checkout, one in each line: kind, name and form, between tabs.
 * Arguments: the checkout, and the folder of a release. It prints the list if that folder has no `surface.txt`. Otherwise it prints
 * what is gone or no longer fits, as a JSON object of reasons by kind and name.
 */
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { request } from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { Command } from 'commander'
import { execute, Folder } from '../harness/kit.ts'
import { checkExports, listExports, type Line } from './exports.ts'

const [checkout, release] = process.argv.slice(2) as [string, string]
const listFile = join(release, 'surface.txt')
const scratch = mkdtempSync(join(tmpdir(), 'cipherlog-names-'))
const then = !existsSync(listFile)
  ? undefined
  : readFileSync(listFile, 'utf8')
      .split('\n')
      .filter((line) => line !== '')
      .map((line) => line.split('\t') as unknown as Line)
const now: Line[] = []
const say = (kind: string, name: string, form = ''): unknown =>
  now.push([kind, name, form.replaceAll(/\s+/g, ' ').trim()])
const problems = new Map<string, string>()
const filesOf = (pattern: string): string[] =>
  globSync(pattern, { cwd: checkout, exclude: (path) => /(^|\/)(node_modules|dist)$/.test(path) }).map((path) =>
    join(checkout, path),
  )

/** Only what an application can import: the documented entries of the two packed packages. */
const entries = then?.filter(([kind]) => kind === 'entry').map(([, name]) => name) ?? [
  ...Object.keys(JSON.parse(readFileSync(join(checkout, 'package.json'), 'utf8')).exports)
    .filter((path) => !path.startsWith('./internal/'))
    .map((path) => `cipherlog${path.slice(1)}`),
  '@cipherlog/prover',
]

/** An entry loads, and has at run time what its types promise. */
async function loading(): Promise<void> {
  for (const entry of entries) {
    const module = await import(entry).catch((error: Error) => void console.error(`${entry}: ${error.message}`))
    if (module === undefined) continue
    say('entry', entry)
    for (const [kind, path] of then ?? []) {
      if (kind === 'value' && path.startsWith(`${entry} `) && !(path.slice(entry.length + 1) in module))
        problems.set(`value ${path}`, 'is gone')
    }
  }
}

/** Commands with their arguments and options, as `--help` shows them. */
async function commands(): Promise<void> {
  async function walk(
    program: string,
    words: string[],
    help: (words: string[]) => Promise<{ out: string }>,
  ): Promise<void> {
    const { out: page } = await help([...words, '--help'])
    const command = [program, ...words].join(' ')
    say('command', command, /^Usage: (.*(?:\n {2,}.*)*)/.exec(page)?.[1]?.replace(command, ''))
    let section = ''
    const inner: string[] = []
    for (const line of page.split('\n')) {
      if (/^\S/.test(line)) section = line
      const [, first, word] = /^ {2}((\S+).*)/.exec(line) ?? []
      const form = first?.split(/ {2,}/)[0] ?? '--help'
      if (form.includes('--help')) continue
      if (section === 'Options:') say('option', `${command} ${/--[\w-]+/.exec(form)?.[0]}`, form)
      else if (section === 'Commands:' && word !== 'help') inner.push(...word!.split('|'))
    }
    await Promise.all(inner.map((word) => walk(program, [...words, word], help)))
  }
  const nowhere = new Folder(join(scratch, 'none'))
  await Promise.all([
    walk('cipherlog', [], (words) => nowhere.outcome(words)),
    walk('cipherlog-node', [], (words) => execute('cipherlog-node', words)),
  ])
  // An option that has become the default leaves the help, and is still accepted.
  function sayHidden(command: Command, name: string): void {
    for (const { hidden, long, flags } of command.options) if (hidden) say('option', `${name} ${long}`, flags)
    for (const inner of command.commands) sayHidden(inner, `${name} ${inner.name()}`)
  }
  if (then !== undefined) {
    const { createProgram } = await import('../../../packages/cli/src/program.ts')
    const { testIo } = await import('../../../packages/cli/src/streams.fixture.ts')
    sayHidden(createProgram(testIo()), 'cipherlog')
  }
  for (const [name, code] of Object.entries((await import('@cipherlog/cli')).exitCodes))
    say('exit code', name, String(code))
}

/** A setting is there if a file with it is taken, since unknown ones are refused. A variable is, if it brings no warning. */
async function settings(): Promise<void> {
  const { loadConfig } = await import('cipherlog/server')
  let table = ''
  let lines = readFileSync(join(release, 'every-setting.toml'), 'utf8')
    .split('\n')
    .map((line) => {
      const [, header] = /^\[+([a-z_]+)\]+$/.exec(line) ?? []
      const [, key, value] = /^([a-z_]+) = (.*)$/.exec(line) ?? []
      if (header !== undefined) table = `${header}.`
      return { line, name: key === undefined ? (header ?? '') : table + key, value }
    })
  const file = join(scratch, 'settings.toml')
  for (;;) {
    writeFileSync(file, lines.map(({ line }) => line).join('\n'))
    const error = await loadConfig({ file, env: {}, flags: {} }).then(
      () => undefined,
      (caught: Error & { details?: { path?: string } }) => caught,
    )
    if (error === undefined) break
    console.error(error.message.replaceAll(file, 'every-setting.toml'))
    const path = error.details?.path?.replaceAll(/\[\d+\]|\.\d+(?=\.|$)/g, '')
    const rest = lines.filter(({ name }) => name !== path && !name.startsWith(`${path}.`))
    if (rest.length === lines.length) return
    lines = rest
  }
  for (const { name, value } of lines) {
    if (value === undefined) continue
    say('setting', name)
    if (/^(peers|witnesses)\./.test(name)) continue
    const variable = `CIPHERLOG_${name.replace('.', '_').toUpperCase()}`
    const { warnings } = await loadConfig({
      file,
      env: { [variable]: value.startsWith('[') ? value : String(JSON.parse(value)) },
      flags: {},
    })
    if (warnings.length === 0) say('variable', variable)
  }
}

interface Field {
  name: string
  number: number
  fieldKind: string
  message?: Message
  scalar?: number
  listKind?: string
  enum?: { typeName: string; values: { name: string; number: number }[] }
}
interface Message {
  typeName: string
  fields: readonly Field[]
}

/** Calls and fields by the schema. Calls of the API, routes and metrics by what a node answers. */
async function node(): Promise<void> {
  const { CipherlogService, ClusterService, ErrorDetailSchema, Health } = await import('@cipherlog/api')
  const seen = new Set<string>()
  function message({ typeName, fields }: Message): void {
    if (seen.has(typeName)) return
    seen.add(typeName)
    for (const field of fields) {
      const kind = field.fieldKind === 'list' ? `list of ${field.listKind}` : field.fieldKind
      say(
        'field',
        `${typeName}.${field.name}`,
        [field.number, kind, field.scalar, field.message?.typeName].filter((each) => each !== undefined).join(' '),
      )
      for (const { name, number } of field.enum?.values ?? [])
        say('field', `${field.enum!.typeName}.${name}`, String(number))
      if (field.message !== undefined) message(field.message)
    }
  }
  message(ErrorDetailSchema as unknown as Message)

  const cluster = await (await import('cipherlog/testing')).startTestCluster()
  const ask = (path: string, method = 'GET'): Promise<{ status: number; type: string; body: string }> =>
    new Promise((resolve, reject) => {
      // The node has signed its certificate itself.
      request(cluster.endpoints[0] + path, { method, rejectUnauthorized: false, agent: false }, (response) => {
        const type = response.headers['content-type']?.split(';')[0] ?? ''
        text(response).then((body) => resolve({ status: response.statusCode!, type, body }), reject)
      })
        .on('error', reject)
        .end()
    })
  try {
    for (const service of [CipherlogService, ClusterService, Health]) {
      for (const { name, methodKind, input, output } of service.methods) {
        // A request without a content type is refused, but only an unknown call with 404. Operators call on another port.
        const isServed =
          service === ClusterService || (await ask(`/${service.typeName}/${name}`, 'POST')).status !== 404
        if (isServed) say('call', `${service.typeName}/${name}`, `${methodKind} ${input.typeName} ${output.typeName}`)
        for (const each of [input, output]) message(each as unknown as Message)
      }
    }
    const [origin, size] = (await ask('/trail/checkpoint')).body.split('\n')
    const trail = ['checkpoint', 'policy-chain', 'tile/0/000.p/SIZE', 'tile/entries/000.p/SIZE']
    for (const route of [
      '/',
      '/cipherlog.html',
      '/healthz',
      '/readyz',
      '/readyz?whole',
      '/findings',
      '/history',
      '/namespaces',
      '/metrics',
      ...trail.flatMap((path) => [`/trail/${path}`, `/trail/CLUSTER/GROUP/GENERATION/${path}`]),
    ]) {
      const { status, type } = await ask(
        route.replace('SIZE', size!).replace('CLUSTER/GROUP/GENERATION', origin!.split('/').slice(-3).join('/')),
      )
      if (status === 200 || (route.startsWith('/readyz') && status === 503)) say('route', `GET ${route}`, type)
    }
    for (const [, name, type] of (await ask('/metrics')).body.matchAll(/^# TYPE (\S+) (\S+)$/gm))
      say('metric', name!, type)
  } finally {
    await cluster.stop()
  }
}

/** Codes as the documents list them, wherever these stand. A code that the sources spell out has to stay in them. */
function codes(): void {
  const read = (files: string[]): string => files.map((file) => readFileSync(file, 'utf8')).join('\n')
  const sources = read(
    filesOf('**/*.ts').filter(
      (file) => !/\.(test|fixture)\.ts$|^\/(test|examples|scripts)\//.test(file.slice(checkout.length)),
    ),
  )
  const words = new Set([...sources.matchAll(/(?<=['"])[\w-]+(?=['"])/g)].map(([word]) => word))
  const pages = read(filesOf('**/*.md').filter((file) => /errors/i.test(file.slice(checkout.length))))
  // Only the classes by which callers decide; the others are not exported.
  const forCallers =
    /^((Decode|Verification|Policy|Refused|Rejected|NotLeader|ProposalOutcomeUnknown|Config)Error|InvariantViolation|audit problem)$/
  for (const [, first, classes] of pages.matchAll(/^\| (`ERR_[^|]*)\| ([^|]*) \|/gm)) {
    for (const [code] of first!.matchAll(/ERR_[A-Z0-9_<>]+/g)) {
      say(
        'error',
        code,
        [
          ...classes!.split(', ').filter((name) => forCallers.test(name)),
          ...(words.has(code) && !code.startsWith('ERR_REJECTED_') ? ['in the sources'] : []),
        ].join(', '),
      )
    }
  }
  const wanted = (kind: string, inRelease: () => string[]): string[] =>
    then?.filter(([each]) => each === kind).map(([, name]) => name) ?? inRelease()
  /** The names in the first column of the tables of a generated page whose first column has this title. */
  const listed = (page: string, title: string) => (): string[] => {
    const tables = read(filesOf(`docs/reference/${page}`)).split('\n\n')
    const rows = tables.filter((table) => table.startsWith(`| ${title} |`)).join('\n')
    const names = [...rows.matchAll(/^\| `([\w-]+)` \|/gm)].map(([, name]) => name!)
    if (names.length === 0) throw new Error(`docs/reference/${page} lists no ${title}.`)
    return names
  }
  for (const code of wanted('finding', listed('telemetry.md', 'finding'))) if (words.has(code)) say('finding', code)
  for (const code of wanted('warning', listed('warnings.md', 'code'))) if (words.has(code)) say('warning', code)
  const variables = listed('configuration.md', 'variable')
  for (const name of wanted('variable of programs', variables)) if (words.has(name)) say('variable of programs', name)
}

const same = (a: string, b: string): boolean => a === b
const fits: Readonly<Record<string, (is: string, was: string) => boolean>> = {
  /** None of its words that is new may be needed, none that was taken may be gone. */
  command(is, was) {
    const [a, b] = [is, was].map((form) =>
      [...form.matchAll(/<[^>]+>|\[(?!options\]|command\])[^\]]+\]/g)].map(([word]) => word),
    ) as [string[], string[]]
    const needed = (words: string[]): number => words.filter((word) => word.startsWith('<')).length
    return a.length >= b.length && needed(a) <= needed(b)
  },
  /** Its short name stays, and whether it takes a value, or several. */
  option(is, was) {
    const [a, b] = [is, was].map((form) => ({
      short: /^-\w(?=,)/.exec(form)?.[0],
      value: /[<[]/.exec(form)?.[0],
      many: form.includes('...'),
    }))
    return (
      (b!.short === undefined || a!.short === b!.short) &&
      (a!.value === b!.value || a!.value === '[') &&
      (a!.many || !b!.many)
    )
  },
  error: (is, was) => was.split(', ').every((each) => each === '' || is.split(', ').includes(each)),
}

for (const step of [loading, commands, settings, node, codes]) {
  try {
    await Promise.resolve(step())
  } catch (error) {
    if (then === undefined) throw error
    problems.set(step.name, `cannot be listed: ${String(error)}`)
  }
}
rmSync(scratch, { recursive: true })

let output: string
if (then === undefined) {
  output = [...new Set([...now, ...listExports(checkout, entries)].map((line) => line.join('\t')))].sort().join('\n')
} else {
  const isExport = ([kind]: Line): boolean => ['value', 'type', 'member', 'parameter', 'result'].includes(kind)
  const kinds = new Map(then.map(([kind, name]) => [name, kind]))
  for (const [path, why] of checkExports(checkout, entries, then.filter(isExport)))
    problems.set(`${kinds.get(path) ?? 'new'} ${path}`, why)
  const found = new Map(now.map(([kind, name, form]) => [`${kind} ${name}`, form]))
  for (const [kind, name, was] of then.filter((line) => !isExport(line))) {
    const is = found.get(`${kind} ${name}`)
    if (is === undefined) problems.set(`${kind} ${name}`, 'is gone')
    else if (!(fits[kind] ?? same)(is, was)) problems.set(`${kind} ${name}`, `was ${was}, is ${is}`)
  }
  output = JSON.stringify(Object.fromEntries(problems))
}
process.stdout.write(`${output}\n`, () => process.exit(0))

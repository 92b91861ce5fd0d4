/** Limits on the shape of the packages' sources. Each rule is also shown to find what it forbids. */
import { readFileSync } from 'node:fs'
import { dirname, join, posix } from 'node:path'
import ts from 'typescript'
import { describe, expect, test } from 'vitest'
import { globSync } from '../support/glob.ts'

const root = join(import.meta.dirname, '../..')

const sourcesPerFolderMax = 25
/** `format` has one file for each format, and `raft` is one algorithm. */
const flatFolders = ['packages/format/src', 'packages/raft/src']
const functionLinesMax = 150
/** A folder of the SDK imports values only from the folders before it. */
const sdkFolders = [
  'model',
  'transport',
  'trust',
  'keys',
  'write',
  'read',
  'watch',
  'values',
  'transactions',
  'files',
  'indexes',
  'replicate',
  'partitions',
  'undo',
  'views',
  'sums',
  'statistics',
  'polls',
  'events',
]

/** The same holds for the server. The files beside its folders have no place: some are shared, and others join the folders. */
const serverFolders = [
  'pipeline/consensus',
  'pipeline/apply',
  'pipeline/propose',
  'pipeline/publish',
  'pipeline/interim',
  'pipeline/space',
  'pipeline/trail-index',
  'pipeline/erase',
  'pipeline/retention',
  'pipeline/bodies',
  'pipeline/transactions',
  'pipeline/snapshots',
  'pipeline/repair',
  'pipeline/read',
  'pipeline/membership',
  'pipeline/root',
  'pipeline/placement',
  'pipeline/groups',
  'host/telemetry',
  'host/net',
  'host/config',
  'host/peers',
  'host/health',
  'host/statistics',
  'host/api',
  'host/admin',
  'host/data',
  'host/backup',
  'host/machines',
  'host/evaluator',
]

/** A folder of the command imports only from the folders before it. The files beside them come last. */
const commandFolders = [
  'terminal',
  'arguments',
  'session',
  'export',
  'import',
  'demo',
  'kubernetes',
  'commands',
  'help',
]
const commandLinesMax = 19_000
const belowCommand = /^packages\/(?:common|auditor|cluster|recovery|services|app)\//

const parse = (path: string, text: string) => ts.createSourceFile(path, text, ts.ScriptTarget.Latest, true)
const lineOf = (source: ts.SourceFile, at: number) => source.getLineAndCharacterOfPosition(at).line + 1

/** A rule returns its complaint about a node, if it has one. */
type Rule = (node: ts.Node, source: ts.SourceFile) => string | undefined

function violations(rule: Rule, source: ts.SourceFile): string[] {
  const found: string[] = []
  const visit = (node: ts.Node): void => {
    const complaint = rule(node, source)
    if (complaint !== undefined) found.push(`${source.fileName}:${lineOf(source, node.getStart())} ${complaint}`)
    ts.forEachChild(node, visit)
  }
  visit(source)
  return found
}

const longFunction: Rule = (node, source) => {
  if (!ts.isFunctionLike(node)) return undefined
  const lines = lineOf(source, node.getEnd()) - lineOf(source, node.getStart()) + 1
  return lines > functionLinesMax ? `has ${lines} lines` : undefined
}

/** A spread hides which options the receiver uses. */
const spreadOptions: Rule = (node) =>
  ts.isSpreadAssignment(node) && /^(?:this\.#?)?options$/.test(node.expression.getText())
    ? 'spreads its options; pass the ones that the receiver needs'
    : undefined

const importAgainstOrder =
  (name: string, folders: readonly string[]): Rule =>
  (node, { fileName }) => {
    if (!ts.isImportDeclaration(node) || node.importClause?.isTypeOnly === true) return undefined
    const target = posix.join(dirname(fileName), (node.moduleSpecifier as ts.StringLiteral).text)
    const placeOf = (path: string) => folders.findIndex((folder) => path.startsWith(`packages/${name}/src/${folder}/`))
    const [own, other] = [placeOf(fileName), placeOf(target)]
    return own >= 0 && other > own ? `imports a value from ${folders[other]}/` : undefined
  }

/** Every relative path counts, so that types, `import()` and `export … from` do too. */
const importAgainstCommandOrder: Rule = (node, { fileName }) => {
  if (!fileName.startsWith('packages/cli/') || !ts.isStringLiteralLike(node) || !/^\..*\.ts$/.test(node.text))
    return undefined
  const [own, other] = [fileName, join(dirname(fileName), node.text)].map((path) => {
    const folder = /^packages\/cli\/src\/([\w-]+)\//.exec(path.replaceAll('\\', '/'))?.[1]
    return folder === undefined ? commandFolders.length : commandFolders.indexOf(folder)
  })
  if (own! < 0) return 'is in a folder that has no place in the order'
  return other! > own! ? `imports ${node.text}` : undefined
}

/** The packages below the command report through callbacks, so that any program can use them. */
const useOfTerminal: Rule = (node, { fileName }) => {
  if (!belowCommand.test(fileName)) return undefined
  const isNamed = ts.isIdentifier(node) || ts.isStringLiteralLike(node) || ts.isPropertyAccessExpression(node)
  const text = isNamed ? node.getText().replaceAll("'", '') : ''
  // An application that passes no `onWarning` must still learn where `open` has created a cluster.
  if (text === 'console' && fileName === 'packages/app/src/open.ts') return undefined
  const terminal = /^(?:process\.std(?:in|out|err)|isTTY|styleText|console|commander|node:(?:tty|process|readline.*))$/
  if (ts.isVariableDeclaration(node) && node.initializer?.getText() === 'process') return 'takes process apart'
  return terminal.test(text) ? `uses ${text}` : undefined
}

const splitOfOrigin: Rule = (node, { fileName }) =>
  ts.isCallExpression(node) &&
  /(?:origin|log)[!?]?\.split\('\/'\)$/i.test(node.getText()) &&
  fileName !== 'packages/format/src/position.ts'
    ? 'takes an origin apart; use splitOrigin'
    : undefined

function crowdedFolders(paths: readonly string[]): string[] {
  return [...Map.groupBy(paths, (path) => dirname(path))]
    .filter(([folder, files]) => files.length > sourcesPerFolderMax && !flatFolders.includes(folder))
    .map(([folder, files]) => `${folder} has ${files.length} sources`)
}

/** The relative modules that a source loads before it runs. Imports between packages follow the table of tidy.test.ts. */
function loadedBy({ statements, fileName }: ts.SourceFile): string[] {
  return statements.flatMap((node) => {
    const loads = ts.isImportDeclaration(node)
      ? node.importClause?.isTypeOnly !== true
      : ts.isExportDeclaration(node) && !node.isTypeOnly
    const target = loads ? ((node as ts.ExportDeclaration).moduleSpecifier as ts.StringLiteral | undefined) : undefined
    return target?.text.startsWith('.') === true ? [join(dirname(fileName), target.text)] : []
  })
}

function importCycles(files: readonly ts.SourceFile[]): string[] {
  const loads = new Map(files.map((source) => [source.fileName, loadedBy(source)]))
  const [cycles, finished] = [new Array<string>(), new Set<string>()]
  const visit = (file: string, importers: readonly string[]): void => {
    if (importers.includes(file)) cycles.push([...importers.slice(importers.indexOf(file)), file].join(' → '))
    else if (!finished.has(file)) {
      for (const next of loads.get(file) ?? []) visit(next, [...importers, file])
      finished.add(file)
    }
  }
  for (const file of loads.keys()) visit(file, [])
  return cycles
}

const paths = globSync('packages/*/src/**/*.ts', { cwd: root })
  .map((path) => path.replaceAll('\\', '/'))
  .filter((path) => !/\/gen\/|\.(?:test|fixture|example)\.ts$/.test(path))
const sources = paths.map((path) => parse(path, readFileSync(join(root, path), 'utf8')))

describe.each([
  {
    claim: `no function has more than ${functionLinesMax} lines`,
    rule: longFunction,
    bad: `const a = () => {${'\n'.repeat(functionLinesMax)}}`,
    good: `function a() {${'\n'.repeat(functionLinesMax - 1)}}`,
  },
  {
    claim: 'no part passes on all its options',
    rule: spreadOptions,
    bad: 'new Part({ ...this.#options, clock })',
    good: 'new Part({ clock: options.clock })',
  },
  {
    claim: "the SDK's folders import values in one direction",
    rule: importAgainstOrder('client', sdkFolders),
    bad: `import { type A, b } from '../values/kv.ts'`,
    good: `import type { A } from '../values/kv.ts'\nimport { b } from '../model/errors.ts'`,
  },
  {
    claim: "the server's folders import values in one direction",
    rule: importAgainstOrder('server', serverFolders),
    path: 'packages/server/src/pipeline/erase/a.ts',
    bad: `import { a } from '../retention/swept-pack.ts'`,
    good: `import type { A } from '../retention/swept-pack.ts'\nimport { b } from '../trail-index/terms.ts'`,
  },
  {
    claim: "the command's folders import in one direction",
    rule: importAgainstCommandOrder,
    path: 'packages/cli/src/session/a.ts',
    bad: `await import('../commands/cluster/up.ts')`,
    good: `import { a } from '../terminal/output.ts'`,
  },
  {
    claim: 'only the command knows the terminal',
    rule: useOfTerminal,
    path: 'packages/recovery/src/a.ts',
    bad: `process.stderr.write('Copying')`,
    good: `output.progress('Copying')`,
  },
  {
    claim: 'one function takes origins apart',
    rule: splitOfOrigin,
    bad: `log.origin.split('/').at(-2)`,
    good: `path.split('/')`,
  },
])('$claim', ({ rule, bad, good, path = 'packages/client/src/write/a.ts' }) => {
  test('in the sources', () => {
    expect(sources.flatMap((source) => violations(rule, source))).toEqual([])
  })

  test('and the rule finds a violation', () => {
    expect(violations(rule, parse(path, bad))).toHaveLength(1)
    expect(violations(rule, parse(path, good))).toEqual([])
  })
})

test(`no folder has more than ${sourcesPerFolderMax} sources`, () => {
  expect(paths.length).toBeGreaterThan(100)
  expect(crowdedFolders(paths)).toEqual([])
  const files = (count: number) => Array.from({ length: count }, (_, i) => `packages/a/src/${i}.ts`)
  expect(crowdedFolders(files(sourcesPerFolderMax))).toEqual([])
  expect(crowdedFolders(files(sourcesPerFolderMax + 1))).toHaveLength(1)
})

test('each folder of the server has a place in the order, which the architecture page shows', () => {
  const folders = paths.flatMap((path) => /^packages\/server\/src\/(\w+\/[\w-]+)\//.exec(path)?.[1] ?? [])
  expect(new Set(folders)).toEqual(new Set(serverFolders))
  const page = readFileSync(join(root, 'docs/internals/architecture.md'), 'utf8')
  const rows = page.matchAll(/^\| `((?:pipeline|host)\/[\w-]+)\/` \|/gm)
  expect([...rows].map(([, folder]) => folder)).toEqual(serverFolders)
})

test(`the command has at most ${commandLinesMax} lines of source`, () => {
  const own = sources.filter(({ fileName }) => fileName.startsWith('packages/cli/'))
  expect(own.length).toBeGreaterThan(50)
  expect(own.reduce((sum, { text }) => sum + text.split('\n').length - 1, 0)).toBeLessThanOrEqual(commandLinesMax)
})

test('only one source opens LevelDB, so that no store forgets to verify its files', () => {
  // The search for planted plaintext must not depend on the code that it tests.
  const opening = sources.filter(
    ({ fileName, text }) => !fileName.includes('/testkit/') && text.includes('new ClassicLevel'),
  )
  expect(opening.map(({ fileName }) => fileName)).toEqual(['packages/storage/src/level/open-level.ts'])
})

test('there are no import cycles', () => {
  expect(importCycles(sources)).toEqual([])
  const cyclesWith = (line: string) => importCycles([parse('a.ts', `import { b } from './b.ts'`), parse('b.ts', line)])
  expect(cyclesWith(`import { type A } from './a.ts'`)).toEqual(['a.ts → b.ts → a.ts'])
  expect(cyclesWith(`export { a } from './a.ts'`)).toHaveLength(1)
  expect(cyclesWith(`import type { A } from './a.ts'`)).toEqual([])
})

/**
 * The repository reads itself: imports flow one way, and files look the way this project writes them.
 *
 * "The server cannot decrypt" rests on the table in arrows.ts. All violations are reported at once; each rule is
 * shown to find what it forbids, so that a green run means something.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import ts from 'typescript'
import { describe, expect, test } from 'vitest'
import { manifestEntries, publicEntries } from '../../scripts/pack/entries.ts'
import { arrows, targetOf, type Arrow } from './arrows.ts'
import { brokenReferences, type References } from './references.ts'
import { mutants } from '../simulation/mutants.ts'
import { unitMutants } from '../simulation/unit-mutants.ts'
import { globSync } from '../support/glob.ts'

const root = join(import.meta.dirname, '../..')

/** Libraries with one home: a second instance, a licence or a decryptor elsewhere would break a promise. */
const homes: Readonly<Record<string, string>> = {
  'mcl-wasm': 'packages/proof/',
  snarkjs: 'packages/prover/',
  'node-seal': 'packages/crypto/',
  merkletreejs: 'packages/merkle/src/batch/',
}

/** No I/O and nothing of Node: these run in browsers or in the simulator. */
const pure = [
  'packages/core/',
  'packages/raft/',
  'packages/placement/',
  'packages/registry/',
  'packages/merkle/src/verify/',
  'packages/merkle/src/tree/',
  'packages/server/src/pipeline/',
  'packages/recovery/src/rescued-logs/',
  'packages/verify/',
]

/** What the simulator runs, and its own code. */
const simulated = [
  ...pure,
  ...[
    'api',
    'audit',
    'client',
    'crypto',
    'format',
    'machine',
    'merging',
    'merkle',
    'operator',
    'proof',
    'recovery/src/rescued-logs',
    'sql',
    'storage',
    'testkit/src/simulation',
    'value',
    'verify',
  ].map((folder) => `packages/${folder}/`),
]
/** The real clock, the real network, and the one wait for the real event loop. */
const real = [
  'core/src/environment.ts',
  'core/src/node/lock.ts',
  'client/src/node/',
  'storage/src/archive/s3/',
  'testkit/src/simulation/world/scheduler.ts',
].map((path) => `packages/${path}`)
/** Parameters of simulated code, so that a seed decides what they give. WebCrypto answers from threads, in any order. */
const ambient: ReadonlySet<string> = new Set([
  'setTimeout',
  'setInterval',
  'setImmediate',
  'Date.now',
  'performance.now',
  'AbortSignal.timeout',
  'Math.random',
  'getRandomValues',
  'randomUUID',
  'subtle',
])

const linesMax = 800

// Written in halves, because this file is checked too.
const forbiddenWords = ['TO|DO', 'FIX|ME', '@ts-|ignore', '@ts-|nocheck', 'lint-|disable', '@depre|cated'].map((word) =>
  word.replace('|', ''),
)
const focused = /\b(?:describe|test|it|suite|bench)(?:\.\w+)*\.(?:only|skip|todo)\b/

interface Source {
  /** From the repository's root, with slashes. */
  readonly path: string
  readonly text: string
  readonly tree: ts.SourceFile
}

interface Violation {
  /** File, and line where there is one. */
  readonly at: string
  readonly says: string
}

interface Import {
  readonly from: string
  readonly kind: 'value' | 'types' | 'dynamic'
  readonly line: number
}

type Rule = (source: Source) => Violation[]

const rules: Readonly<Record<string, Rule>> = {
  'imports flow along the table': (source) => {
    const own = packageOf(source)
    if (own === undefined || isTest(source)) return []
    const allowed = arrows[own]
    if (allowed === undefined) return [{ at: source.path, says: `package ${own} is not in the import table` }]
    return importsOf(source).flatMap(({ from, kind, line }) => {
      const target = /^@cipherlog\/(.*)$/.exec(from)?.[1]
      if (target === undefined) return []
      const arrow = allowed.find((to) => covers(to, target))
      const at = `${source.path}:${line}`
      if (arrow === undefined) return [{ at, says: `${own} may not import ${from}` }]
      if (typeof arrow === 'string' || kind === 'types') return []
      if ('types' in arrow) return [{ at, says: `${own} may import only types of ${from}, written \`import type\`` }]
      return kind === 'dynamic' ? [] : [{ at, says: `${own} may import ${from} only by import()` }]
    })
  },

  'no import leaves its package by a relative path': (source) => {
    const own = packageOf(source)
    if (own === undefined) return []
    return importsOf(source).flatMap(({ from, line }) => {
      if (!from.startsWith('.')) return []
      const target = join(dirname(source.path), from).replaceAll('\\', '/')
      return target.startsWith(`packages/${own}/`)
        ? []
        : [{ at: `${source.path}:${line}`, says: `${from} is outside the package; import it by its name` }]
    })
  },

  'fixtures stay with tests': (source) => {
    if (isTest(source)) return []
    return importsOf(source)
      .filter(({ from }) => /\.(?:fixture|example)\.ts$/.test(from))
      .map(({ from, line }) => ({ at: `${source.path}:${line}`, says: `${from} is for tests only` }))
  },

  'libraries stay at home': (source) => {
    if (packageOf(source) === undefined) return []
    return importsOf(source).flatMap(({ from, line }) => {
      const home = homes[libraryOf(from) ?? '']
      return home === undefined || source.path.startsWith(home)
        ? []
        : [{ at: `${source.path}:${line}`, says: `${from} may be imported only under ${home}` }]
    })
  },

  'pure code does no I/O': (source) => {
    if (isTest(source) || !pure.some((folder) => source.path.startsWith(folder))) return []
    // These files have entries of their own, which count as modules of Node.
    if (source.path.startsWith('packages/core/src/node/')) return []
    return importsOf(source)
      .filter(({ from }) => /^node:|(?:core|node)\/(?:files|lock|processes|rename)/.test(from))
      .map(({ from, line }) => ({ at: `${source.path}:${line}`, says: `${from} has no place in pure code` }))
  },

  'simulated code has no clock, timer or randomness of its own': (source) => {
    const isIn = (folders: readonly string[]) => folders.some((folder) => source.path.startsWith(folder))
    if (isTest(source) || !isIn(simulated) || isIn(real)) return []
    const found: Violation[] = []
    const visit = (node: ts.Node): void => {
      const text = ts.isIdentifier(node)
        ? node.text
        : ts.isPropertyAccessExpression(node)
          ? node.getText(source.tree)
          : ''
      if (ambient.has(text))
        found.push({ at: `${source.path}:${lineOf(source, node)}`, says: `take ${text} as a parameter` })
      ts.forEachChild(node, visit)
    }
    visit(source.tree)
    return found
  },

  // A machine may be slow or busy. Speed is for the benches, and waits are tested on a clock of the test's own.
  'no test asserts a time': (source) => {
    if (!source.path.endsWith('.test.ts')) return []
    const found: Violation[] = []
    visit(source.tree, (node) => {
      const at = (): string => `${source.path}:${lineOf(source, node)}`
      const isDifference = ts.isBinaryExpression(node) && node.operatorToken.kind === ts.SyntaxKind.MinusToken
      if (isDifference && node.left.getText() === 'performance.now()') found.push({ at: at(), says: 'measures a time' })
      if (ts.isPropertyAccessExpression(node) && /^wait(?:For|Until)$/.test(node.name.text)) {
        if (node.expression.getText() === 'vi') found.push({ at: at(), says: 'gives up after 1 s: take eventually()' })
      }
    })
    return found
  },

  'file names are kebab-case': ({ path }) => {
    const bad = path.split('/').find((part) => !/^[a-z0-9]+(?:-[a-z0-9]+)*(?:\.[a-z0-9]+)*$/.test(part))
    return bad === undefined ? [] : [{ at: path, says: `${bad} is not kebab-case` }]
  },

  'sources open with what they are': (source) => {
    if (packageOf(source) === undefined || isTest(source)) return []
    const opening = source.text.replace(/^(?:#!.*\n|\/\/ SPDX-License-Identifier: .*\n)+/, '').trimStart()
    return opening.startsWith('/**') ? [] : [{ at: `${source.path}:1`, says: 'has no opening doc comment' }]
  },

  'exports are listed by hand': (source) => {
    if (packageOf(source) === undefined || packageOf(source) === 'core') return []
    return source.tree.statements
      .filter((node) => ts.isExportDeclaration(node) && node.exportClause === undefined)
      .map((node) => ({ at: `${source.path}:${lineOf(source, node)}`, says: 'list the exported names' }))
  },

  'nothing is left for later or switched off': (source) =>
    source.text.split('\n').flatMap((line, i) => {
      const word = forbiddenWords.find((word) => line.includes(word)) ?? focused.exec(line)?.[0]
      return word === undefined ? [] : [{ at: `${source.path}:${i + 1}`, says: `${word} is not allowed here` }]
    }),

  'nothing is cast to any': (source) => {
    const found: Violation[] = []
    visit(source.tree, (node) => {
      const cast = ts.isAsExpression(node) || ts.isTypeAssertionExpression(node)
      if (cast && node.type.kind === ts.SyntaxKind.AnyKeyword) {
        found.push({ at: `${source.path}:${lineOf(source, node.type)}`, says: 'say what it is, or unknown' })
      }
    })
    return found
  },

  'files can be read in one sitting': ({ path, text }) => {
    const lines = text.split('\n').length - 1
    return lines <= linesMax ? [] : [{ at: path, says: `${lines} lines, at most ${linesMax}` }]
  },
}

/** The test parses every source, which takes minutes on a machine with much else to do. */
const tidyMsMax = 600_000

describe('tidy', () => {
  test('every package and source follows the rules', { timeout: tidyMsMax }, () => {
    const sources = globSync('{packages/*/{src,bin},test,bench,scripts,examples,circuits}/**/*.ts', { cwd: root })
      .map((path) => path.replaceAll('\\', '/'))
      .filter((path) => !/(?:^|\/)(?:node_modules|gen|dist|artifacts|test\/released\/[\w-]+\/steps)\//.test(path))
      .toSorted()
      .map((path) => sourceOf(path, readFileSync(join(root, path), 'utf8')))
    expect(sources.length).toBeGreaterThan(20)

    const report: string[] = []
    const add = (rule: string, found: readonly Violation[]) => {
      if (found.length > 0) report.push(`${rule}:`, ...found.map(({ at, says }) => `  ${at}  ${says}`), '')
    }
    for (const [name, rule] of Object.entries(rules)) add(name, sources.flatMap(rule))
    add('tests stand beside sources', testsWithoutSources(sources))
    add('packages are complete', readdirSync(join(root, 'packages')).flatMap(incompletePackage))
    add('libraries are declared', undeclaredLibraries(sources))
    add('what is installed has what it needs', incompleteProduct())
    add('known bugs fit the sources', misplacedMutants())
    add(
      'docs/internals/architecture.md has the import table',
      differencesInDocument(readText('docs/internals/architecture.md')!),
    )
    const documents = globSync('{*.md,{docs,packages,circuits,examples,test}/**/*.{md,proto}}', { cwd: root })
      .map((path) => ({ path: path.replaceAll('\\', '/'), text: readText(path)! }))
      .filter(({ path }) => !/(?:^|\/)(?:node_modules|dist)\//.test(path))
    expect(documents.length).toBeGreaterThan(20)
    add(
      'what is cited exists',
      [...documents, ...sources]
        // Its examples lead nowhere on purpose.
        .filter(({ path }) => path !== 'test/repo/references.test.ts')
        .flatMap(({ path, text }) =>
          brokenReferences(path, text, repository).map(({ line, says }) => ({ at: `${path}:${line}`, says })),
        ),
    )
    if (report.length > 0) expect.fail(['the repository is not tidy.', '', ...report].join('\n'))
  })

  test('each package imports only packages that the table lists before it, and none imports the command', () => {
    const names = Object.keys(arrows)
    const against = Object.entries(arrows).flatMap(([name, allowed], i) =>
      ['cli', ...names.slice(i)]
        .filter((later) => allowed.some((arrow) => targetOf(arrow).split('/')[0] === later))
        .map((later) => `${name} → ${later}`),
    )
    expect(against).toEqual([])
  })

  // What each rule must find, and what it must let pass.
  const bad: [keyof typeof rules, string, string][] = [
    ['imports flow along the table', 'packages/core/src/a.ts', `import { x } from '@cipherlog/raft'`],
    ['imports flow along the table', 'packages/merkle/src/a.ts', `import { x } from '@cipherlog/crypto/seal'`],
    ['imports flow along the table', 'packages/server/src/a.ts', `export { x } from '@cipherlog/crypto/seal/open'`],
    ['imports flow along the table', 'packages/server/src/a.ts', `const x = await import('@cipherlog/client')`],
    ['imports flow along the table', 'packages/server/src/a.ts', `const x = require('@cipherlog/crypto')`],
    ['imports flow along the table', 'packages/server/src/a.ts', `type X = import('@cipherlog/client').X`],
    ['imports flow along the table', 'packages/registry/src/a.ts', `import '@cipherlog/merkle/tree'`],
    ['imports flow along the table', 'packages/client/src/a.ts', `import '@cipherlog/merkle/batch'`],
    ['imports flow along the table', 'packages/format/src/a.ts', `import { type X } from '@cipherlog/raft'`],
    ['imports flow along the table', 'packages/client/src/a.ts', `import { x } from '@cipherlog/prover'`],
    ['imports flow along the table', 'packages/testkit/src/a.ts', `import { run } from '@cipherlog/cli'`],
    ['imports flow along the table', 'packages/cluster/src/a.ts', `await import('@cipherlog/recovery/display')`],
    ['imports flow along the table', 'packages/app/src/a.ts', `import { x } from '@cipherlog/cluster/layout'`],
    ['imports flow along the table', 'packages/new/src/a.ts', `export const x = 1`],
    ['no import leaves its package by a relative path', 'packages/a/src/b.ts', `import '../../c/src/d.ts'`],
    ['fixtures stay with tests', 'packages/a/src/b.ts', `import { x } from './c.fixture.ts'`],
    ['fixtures stay with tests', 'packages/a/src/b.ts', `import { x } from './c.example.ts'`],
    ['libraries stay at home', 'packages/audit/src/a.ts', `import mcl from 'mcl-wasm'`],
    ['libraries stay at home', 'packages/audit/src/a.ts', `import seal from 'node-seal/allows'`],
    ['libraries stay at home', 'packages/merkle/src/tree/a.ts', `import { MerkleTree } from 'merkletreejs'`],
    ['libraries stay at home', 'packages/client/src/a.test.ts', `const s = await import('snarkjs')`],
    ['pure code does no I/O', 'packages/raft/src/a.ts', `import { hasEnded } from '@cipherlog/core/processes'`],
    ['pure code does no I/O', 'packages/server/src/pipeline/a.ts', `import { readFile } from 'node:fs/promises'`],
    ['simulated code has no clock, timer or randomness of its own', 'packages/raft/src/a.ts', 'setTimeout(stop, 10)'],
    ['simulated code has no clock, timer or randomness of its own', 'packages/core/src/a.ts', 'const now = Date.now'],
    ['simulated code has no clock, timer or randomness of its own', 'packages/client/src/a.ts', 'setInterval(poll, 9)'],
    ['simulated code has no clock, timer or randomness of its own', 'packages/crypto/src/a.ts', 'crypto.subtle.sign()'],
    ['no test asserts a time', 'packages/a/src/b.test.ts', 'const ms = performance.now() - start'],
    ['no test asserts a time', 'test/a.test.ts', 'await vi.waitFor(check)'],
    ['file names are kebab-case', 'packages/a/src/inclusionProof.ts', ''],
    ['file names are kebab-case', 'packages/a/src/some_folder/a.ts', ''],
    ['sources open with what they are', 'packages/a/src/b.ts', '// A line comment.'],
    ['sources open with what they are', 'packages/a/src/b.d.ts', `declare module 'c'`],
    ['sources open with what they are', 'packages/a/src/b.ts', '// SPDX-License-Identifier: Apache-2.0\nexport {}'],
    ['exports are listed by hand', 'packages/a/src/index.ts', `export * from './b.ts'`],
    ['exports are listed by hand', 'packages/a/src/index.ts', `export type * from './b.ts'`],
    ...forbiddenWords.map(
      (word) =>
        ['nothing is left for later or switched off', 'test/a.test.ts', `// ${word}`] as [string, string, string],
    ),
    ['nothing is left for later or switched off', 'test/a.test.ts', `test${'.only'}('x', () => {})`],
    ['nothing is left for later or switched off', 'test/a.test.ts', `describe.concurrent${'.skip'}('x', () => {})`],
    ['nothing is cast to any', 'packages/a/src/b.ts', `const x = JSON.parse('1') as any`],
    ['files can be read in one sitting', 'packages/a/src/b.ts', '\n'.repeat(linesMax + 1)],
  ]
  test.each(bad)('%s: finds %s with %s', (rule, path, text) => {
    expect(rules[rule]!(sourceOf(path, text))).toHaveLength(1)
  })

  const good: [keyof typeof rules, string, string][] = [
    ['imports flow along the table', 'packages/merkle/src/a.ts', `import { x } from '@cipherlog/crypto/hash'`],
    ['imports flow along the table', 'packages/server/src/a.ts', `import { x } from '@cipherlog/crypto/evaluate/bfv'`],
    ['imports flow along the table', 'packages/format/src/a.ts', `import type { X } from '@cipherlog/raft'`],
    ['imports flow along the table', 'packages/client/src/a.ts', `const x = await import('@cipherlog/prover')`],
    ['imports flow along the table', 'packages/client/src/a.ts', `import { x } from '@cipherlog/merkle/tree'`],
    ['imports flow along the table', 'packages/raft/src/a.example.ts', `import { Raft } from '@cipherlog/raft'`],
    ['imports flow along the table', 'packages/server/src/a.test.ts', `import { x } from '@cipherlog/client'`],
    ['imports flow along the table', 'packages/server/src/a.ts', `// import '@cipherlog/client'`],
    ['no import leaves its package by a relative path', 'packages/a/src/b/c.ts', `import '../../package.json'`],
    ['fixtures stay with tests', 'packages/a/src/b.test.ts', `import { x } from './c.fixture.ts'`],
    ['fixtures stay with tests', 'test/conformance/a.ts', `import '../../packages/a/src/c.fixture.ts'`],
    ['libraries stay at home', 'packages/merkle/src/batch/a.ts', `import { MerkleTree } from 'merkletreejs'`],
    ['libraries stay at home', 'packages/proof/src/groth16/a.test.ts', `import mcl from 'mcl-wasm'`],
    ['libraries stay at home', 'scripts/a.ts', `import * as snarkjs from 'snarkjs'`],
    ['libraries stay at home', 'test/conformance/a.test.ts', `import seal from 'node-seal/allows'`],
    ['pure code does no I/O', 'packages/server/src/host/a.ts', `import { readFile } from 'node:fs/promises'`],
    ['simulated code has no clock, timer or randomness of its own', 'packages/server/src/host/a.ts', 'Date.now()'],
    ['simulated code has no clock, timer or randomness of its own', 'packages/client/src/node/a.ts', 'Date.now()'],
    [
      'simulated code has no clock, timer or randomness of its own',
      'packages/raft/src/a.ts',
      'clock.now() // Date.now()',
    ],
    ['no test asserts a time', 'bench/a.ts', 'const ms = performance.now() - start'],
    ['file names are kebab-case', 'packages/a/src/inclusion-proof.test.ts', ''],
    ['sources open with what they are', 'packages/a/bin/b.ts', '#!/usr/bin/env node\n/** What it is. */'],
    ['sources open with what they are', 'packages/a/src/b.ts', '// SPDX-License-Identifier: MIT\n/** What it is. */'],
    ['sources open with what they are', 'packages/a/src/b.example.ts', `import { x } from './c.ts'`],
    ['exports are listed by hand', 'packages/core/src/index.ts', `export * from './b.ts'`],
    ['exports are listed by hand', 'packages/a/src/index.ts', `export { b } from './b.ts'`],
    ['nothing is left for later or switched off', 'packages/a/src/b.ts', 'reader.skip(4)'],
    ['nothing is cast to any', 'packages/a/src/b.ts', '/** the same as any other */ const x = 1 as unknown'],
    ['files can be read in one sitting', 'packages/a/src/b.ts', '\n'.repeat(linesMax)],
  ]
  test.each(good)('%s: lets %s pass with %s', (rule, path, text) => {
    expect(rules[rule]!(sourceOf(path, text))).toEqual([])
  })

  test('a row of docs/internals/architecture.md that differs from the import table is reported', () => {
    const architecture = readText('docs/internals/architecture.md')!
    const row = `| ${textOf(arrows['registry']!)} |`
    expect(differencesInDocument(architecture.replace(row, '| core |'))).toHaveLength(1)
    expect(differencesInDocument(architecture.replace(/^\| \[raft\].*\n/m, ''))).toHaveLength(1)
  })
})

/** Known bugs whose place in the source has moved: the simulators cannot be tried on them. */
function misplacedMutants(): Violation[] {
  return [...mutants, ...unitMutants].flatMap(({ name, patches }) =>
    patches
      .filter(({ file, find }) => readText(file)?.split(find).length !== 2)
      .map(({ file, find }) => ({
        at: 'test/simulation',
        says: `${name}: ${JSON.stringify(find)} is not once in ${file}`,
      })),
  )
}

/** Tests under src, in a folder that has something to test, or in its `long/`. */
function testsWithoutSources(sources: readonly Source[]): Violation[] {
  const inPackages = sources.filter((source) => packageOf(source) !== undefined)
  const folders = new Set(inPackages.filter((source) => !isTest(source)).map(({ path }) => dirname(path)))
  return inPackages
    .filter(({ path }) => path.endsWith('.test.ts') && !folders.has(dirname(path).replace(/\/long$/, '')))
    .map(({ path }) => ({ at: path, says: 'move it beside what it tests' }))
}

/** Every package says what it is, under which licence, and what it offers. */
function incompletePackage(name: string): Violation[] {
  const folder = join('packages', name)
  const at = `packages/${name}/package.json`
  const found: Violation[] = []
  if (!existsSync(join(root, folder, 'README.md'))) found.push({ at: `packages/${name}`, says: 'has no README.md' })
  const manifest = manifestOf(name)
  // circomlib and snarkjs are GPL; nothing else may be.
  const license = name === 'prover' ? 'GPL-3.0-or-later' : 'Apache-2.0'
  if (manifest.name !== `@cipherlog/${name}`) found.push({ at, says: `name is not @cipherlog/${name}` })
  if (manifest.license !== license) found.push({ at, says: `license is not ${license}` })
  if (!manifest.description) found.push({ at, says: 'description is empty' })
  const targets = [...leavesOf(manifest.exports), ...leavesOf(manifest.bin)]
  if (targets.length === 0) found.push({ at, says: 'has neither exports nor bin' })
  for (const target of targets) {
    // A subpath pattern (`./src/*.ts`) stands for at least one file.
    if (globSync(target.replace('*', '**/*'), { cwd: join(root, folder) }).length === 0)
      found.push({ at, says: `${target} does not exist` })
  }
  return found
}

/** What sources import from elsewhere stands in their package's own dependencies. */
function undeclaredLibraries(sources: readonly Source[]): Violation[] {
  return sources.flatMap((source) => {
    const own = packageOf(source)
    if (own === undefined || isTest(source)) return []
    const { dependencies, optionalDependencies, peerDependencies } = manifestOf(own)
    const declared = { ...dependencies, ...optionalDependencies, ...peerDependencies }
    return importsOf(source).flatMap(({ from, line }) => {
      const library = libraryOf(from)
      return library === undefined || library.startsWith('@cipherlog/') || library in declared
        ? []
        : [{ at: `${source.path}:${line}`, says: `${library} is not in packages/${own}/package.json` }]
    })
  })
}

/**
 * The repository's own package.json is that of the package `cipherlog`, which holds all packages but the prover; who
 * installs it gets the libraries that it names, and no others. Those of the page are part of its bundle.
 */
function incompleteProduct(): Violation[] {
  const found: Violation[] = []
  const same = (at: string, what: string, is: unknown, should: unknown) => {
    if (!isDeepStrictEqual(is, should)) found.push({ at, says: `${what} should be ${JSON.stringify(should)}` })
  }
  const read = (path: string) => JSON.parse(readFileSync(join(root, path), 'utf8')) as Manifest
  const product = read('package.json')
  const needed: Record<string, string> = { '@types/node': '>=26' }
  for (const name of readdirSync(join(root, 'packages'))) {
    if (name === 'prover' || name === 'web') continue
    for (const [library, range] of Object.entries(manifestOf(name).dependencies ?? {})) {
      if (!library.startsWith('@cipherlog/')) needed[library] = range
    }
  }
  for (const library of new Set([...Object.keys(needed), ...Object.keys(product.dependencies ?? {})])) {
    same('package.json', `dependencies["${library}"]`, product.dependencies?.[library], needed[library])
  }
  const { exports, typesVersions, bin } = manifestEntries()
  same('package.json', 'exports', product.exports, exports)
  same('package.json', 'typesVersions', product.typesVersions, typesVersions)
  same('package.json', 'bin', product.bin, bin)
  const { compilerOptions } = JSON.parse(readFileSync(join(root, 'tsconfig.json'), 'utf8')) as {
    compilerOptions: { paths: unknown }
  }
  const paths = publicEntries.map(({ name, source }) => [`cipherlog${name.slice(1)}`, [`./${source}`]])
  same('tsconfig.json', 'paths', compilerOptions.paths, Object.fromEntries(paths))

  const installed = 'packages/prover/install/package.json'
  const [prover, own] = [read(installed), manifestOf('prover')]
  const libraries = Object.entries(own.dependencies ?? {}).filter(([library]) => !library.startsWith('@cipherlog/'))
  same(installed, 'dependencies', prover.dependencies, Object.fromEntries(libraries))
  for (const manifest of [prover, own, manifestOf('client')])
    same(manifest.name!, 'version', manifest.version, product.version)
  same(installed, 'peerDependencies', prover.peerDependencies, { cipherlog: product.version })
  same('package.json', 'peerDependencies', product.peerDependencies, { '@cipherlog/prover': product.version })
  const { typescript } = product.devDependencies ?? {}
  same(installed, 'devDependencies', prover.devDependencies, { typescript })
  return found
}

const readText = (path: string): string | undefined => {
  const file = join(root, path)
  return existsSync(file) ? readFileSync(file, 'utf8') : undefined
}

const repository: References = { exists: (path) => existsSync(join(root, path)), read: readText }

/** Rows of the table of packages that differ from the import table. */
function differencesInDocument(page: string): Violation[] {
  const rows = new Map(
    [...page.matchAll(/^\| \[([\w-]+)\]\(\.\.\/\.\.\/packages\/[\w-]+\) .* \| ([^|]*) \|$/gm)].map(([, name, may]) => [
      name!,
      may!,
    ]),
  )
  return [...new Set([...rows.keys(), ...Object.keys(arrows)])].flatMap((name) => {
    const [is, should] = [rows.get(name), arrows[name] && textOf(arrows[name])]
    return is === should
      ? []
      : [{ at: 'docs/internals/architecture.md', says: `${name}: "${is}" should be "${should}"` }]
  })
}

/** Arrows as a reader wants them: subpaths of one package in braces. */
function textOf(allowed: readonly Arrow[]): string {
  if (allowed.length === 0) return 'nothing'
  const subpaths = new Map<string, string[]>()
  for (const arrow of allowed) {
    const [target, only] =
      typeof arrow === 'string'
        ? [arrow, '']
        : 'types' in arrow
          ? [arrow.types, ' (types)']
          : [arrow.dynamic, ' (by `import()`)']
    const [, name, subpath] = /^([^/]+)\/?(.*)$/.exec(target)!
    subpaths.set(name! + only, [...(subpaths.get(name! + only) ?? []), ...(subpath === '' ? [] : [subpath!])])
  }
  return [...subpaths]
    .map(([name, paths]) => (paths.length > 1 ? `${name}/{${paths.join(', ')}}` : [name, ...paths].join('/')))
    .join(', ')
}

interface Manifest {
  readonly name?: string
  readonly version?: string
  readonly license?: string
  readonly description?: string
  readonly exports?: unknown
  readonly typesVersions?: unknown
  readonly bin?: unknown
  readonly dependencies?: Record<string, string>
  readonly devDependencies?: Record<string, string>
  readonly optionalDependencies?: Record<string, string>
  readonly peerDependencies?: Record<string, string>
}

function manifestOf(name: string): Manifest {
  return JSON.parse(readFileSync(join(root, 'packages', name, 'package.json'), 'utf8')) as Manifest
}

/** All strings in nested objects: the files behind `exports` and `bin`, whatever their conditions. */
function leavesOf(value: unknown): string[] {
  if (typeof value === 'string') return [value]
  return typeof value === 'object' && value !== null ? Object.values(value).flatMap(leavesOf) : []
}

function sourceOf(path: string, text: string): Source {
  return { path, text, tree: ts.createSourceFile(path, text, ts.ScriptTarget.Latest, true) }
}

function packageOf({ path }: Source): string | undefined {
  return /^packages\/([^/]+)\//.exec(path)?.[1]
}

/** Tests, and what only tests use: fixtures, a README's example that a test runs, everything under test/ and bench/. */
function isTest({ path }: Source): boolean {
  return /^(?:test|bench)\//.test(path) || /\.(?:test|fixture|example)\.ts$/.test(basename(path))
}

/** The npm package of a specifier, or undefined for relative paths, Node's own modules and `#` aliases. */
function libraryOf(from: string): string | undefined {
  return /^(?![.#/]|node:)(?:@[^/]+\/)?[^/]+/.exec(from)?.[0]
}

function covers(arrow: Arrow, target: string): boolean {
  const to = targetOf(arrow)
  return target === to || target.startsWith(`${to}/`)
}

/** Several rules ask for them. */
const knownImports = new WeakMap<Source, Import[]>()

/**
 * Everything a source imports. `import { type X }` counts as a value import: the empty import that remains of it
 * still loads the module.
 */
function importsOf(source: Source): Import[] {
  if (knownImports.has(source)) return knownImports.get(source)!
  const found: Import[] = []
  knownImports.set(source, found)
  visit(source.tree, (node) => {
    const add = (from: ts.Node | undefined, kind: Import['kind']) => {
      if (from !== undefined && ts.isStringLiteralLike(from)) {
        found.push({ from: from.text, kind, line: lineOf(source, from) })
      }
    }
    if (ts.isImportDeclaration(node)) add(node.moduleSpecifier, node.importClause?.isTypeOnly ? 'types' : 'value')
    else if (ts.isExportDeclaration(node)) add(node.moduleSpecifier, node.isTypeOnly ? 'types' : 'value')
    else if (ts.isImportTypeNode(node) && ts.isLiteralTypeNode(node.argument)) add(node.argument.literal, 'types')
    else if (ts.isCallExpression(node)) {
      if (node.expression.kind === ts.SyntaxKind.ImportKeyword) add(node.arguments[0], 'dynamic')
      else if (ts.isIdentifier(node.expression) && node.expression.text === 'require') add(node.arguments[0], 'value')
    }
  })
  return found
}

function visit(node: ts.Node, see: (node: ts.Node) => void): void {
  see(node)
  ts.forEachChild(node, (child) => visit(child, see))
}

function lineOf({ tree }: Source, node: ts.Node): number {
  return tree.getLineAndCharacterOfPosition(node.getStart(tree)).line + 1
}

/**
 * The page for auditors names all native and cryptographic code, and exactly the files behind an offline verdict. Its paths
 * exist, and its sizes are about right.
 */
import { existsSync, readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { publicEntries } from '../../scripts/pack/entries.ts'
import { globSync } from '../support/glob.ts'
import { loadedBy, type Manifest } from './audit-scope-graph.ts'
import {
  countLines,
  isNearEnough,
  pagePath,
  pathsIn,
  rounded,
  sizesIn,
  unnamedSources,
  type Sources,
} from './audit-scope.ts'

const root = join(import.meta.dirname, '../..')
const read = (path: string): string => readFileSync(join(root, path), 'utf8')
const page = read(pagePath)

const patterns = [
  'packages/*/{src,bin}/**/*.{ts,c,h,cc,cpp,rs,wat}',
  'packages/*/native/**/*.*',
  'circuits/{lib,main}/**/*.circom',
  'examples/verifier/*.ts',
]
const notSources = /^packages\/testkit\/|\/(?:gen|fixtures)\/|\.(?:test|fixture|example|d)\.ts$|\.node$/
const sources: Sources = new Map(
  globSync(patterns, { cwd: root })
    .filter((path) => !notSources.test(path))
    .map((path) => [path, read(path)]),
)

describe('the page names each native source and cryptographic module', () => {
  test('of the repository', () => {
    expect(unnamedSources(page, sources)).toEqual([])
  })

  test.each([
    'packages/crypto/native/seal-values.c',
    'packages/storage/native/read-cached.c',
    'packages/crypto/src/seal/xwing-node.ts',
    'packages/storage/src/archive/s3/requests.ts',
    'circuits/lib/sealed-amount.circom',
  ])('and the rule finds that the page links only the folder of %s', (path) => {
    const without = page.replaceAll(`/${path})`, `/${path.replace(/\/[^/]+$/, '')})`)
    const source = new Map([...sources].filter(([file]) => file === path))
    expect(unnamedSources(without, source)).toEqual([path])
  })

  test.each([
    ['packages/a/native/b.c', ''],
    ['packages/crypto/src/seal/b.ts', ''],
    ['packages/a/src/b.ts', `import { sha512 } from '@noble/hashes/sha2.js'`],
    ['packages/a/src/b.ts', `export { XWing } from '@hpke/hybridkem-x-wing'`],
    ['packages/a/src/b.ts', `const age = await import('age-encryption')`],
    ['packages/a/src/b.ts', `const driver = createRequire(import.meta.url)('pkcs11js')`],
    ['packages/a/src/b.ts', `import { hash, createCipheriv as randomBytes } from 'node:crypto'`],
    ['packages/a/src/b.ts', `import all, { hash } from 'node:crypto'`],
    ['packages/a/src/b.ts', `import * as all from 'crypto'`],
    ['packages/a/src/b.ts', `import { hmacSha256 } from '@cipherlog/crypto/hash'`],
    ['packages/a/src/b.ts', `const { poseidon } = await import('@cipherlog/crypto/hash')`],
    ['packages/a/src/b.ts', `await globalThis.crypto.subtle.sign(name, key, message)`],
  ])('and the rule finds a new %s with: %s', (path, text) => {
    expect(unnamedSources(page, new Map([[path, text]]))).toEqual([path])
  })

  test.each([
    `import { hash, randomUUID, type KeyObject } from 'node:crypto'`,
    `import type { Decrypter } from 'age-encryption'`,
    `import { sha256 } from '@cipherlog/crypto/hash'`,
    `const { sha256 } = await import('@cipherlog/crypto/hash')`,
    `// import { sign } from 'node:crypto'`,
  ])('and the rule ignores a module with: %s', (text) => {
    expect(unnamedSources(page, new Map([['packages/a/src/b.ts', text]]))).toEqual([])
  })
})

describe('the page lists exactly the files behind an offline verdict', () => {
  const manifestOf = (name: string) => JSON.parse(read(`packages/${name}/package.json`)) as Manifest
  const sourceOf = (entry: string) => publicEntries.find(({ name }) => name === entry)!.source
  const ofVerify = loadedBy(sourceOf('./verify'), sources, manifestOf)

  /** `vitest --update` writes the list again. */
  async function expectListed(name: string, files: readonly string[]): Promise<void> {
    const list = `audit-files/${name}.txt`
    await expect(`${files.join('\n')}\n`).toMatchFileSnapshot(join(root, dirname(pagePath), list))
    const stated = Number(/^, about ([\d,]+) lines/.exec(page.split(`](${list})`)[1]!)![1]!.replaceAll(',', ''))
    const counted = countLines(files, sources)
    expect(isNearEnough({ stated, counted }), `write ${rounded(counted)} beside ${list}`).toBe(true)
  }

  test('of cipherlog/verify', async () => {
    await expectListed('verify', ofVerify)
  })

  test('of cipherlog/audit, which loads those of cipherlog/verify except its entry', async () => {
    const ofAudit = loadedBy(sourceOf('./audit'), sources, manifestOf)
    expect(ofVerify.filter((file) => !ofAudit.includes(file))).toEqual([sourceOf('./verify')])
    const further = ofAudit.filter((file) => !ofVerify.includes(file))
    await expectListed('audit', further)
  })

  const loadedWith = (text: string): string[] => {
    const files = new Map(['b', 'c', 'd'].map((name) => [`packages/a/src/${name}.ts`, '']))
    files.set('packages/a/src/a.ts', text).set('packages/a/src/e.ts', `import './d.ts'`)
    const manifest = {
      exports: { '.': './src/b.ts', './*': './src/*.ts' },
      imports: { '#twin': { node: './src/b.ts', default: './src/c.ts' } },
    }
    return loadedBy('packages/a/src/a.ts', files, () => manifest).map((path) => basename(path, '.ts'))
  }

  test.each([
    [`import { b } from './b.ts'`, 'a b'],
    [`import { type B } from './b.ts'`, 'a b'],
    [`export { e } from './e.ts'`, 'a d e'],
    [`const load = () => import('@cipherlog/a')`, 'a b'],
    [`import { c } from '@cipherlog/a/c'`, 'a c'],
    [`import { twin } from '#twin'`, 'a b c'],
    [`import type { C } from './c.ts'; const file = './b.ts'; new Worker(file)`, 'a b'],
    [`import type { B } from './b.ts'; export type { C } from './c.ts'; type D = import('./d.ts').D`, 'a'],
    [`import { hash } from 'node:crypto'`, 'a'],
  ])('and the graph of %s has the files %s', (text, files) => {
    expect(loadedWith(text).join(' ')).toBe(files)
  })

  test('and the graph throws if an import leads to no source', () => {
    expect(() => loadedWith(`import './f.ts'`)).toThrow('packages/a/src/f.ts, which is not a source')
  })
})

test('each path that the page names exists', () => {
  const missing = (text: string) => pathsIn(text).filter((path) => !existsSync(join(root, path)))
  expect(missing(page)).toEqual([])
  expect(missing(`${page}[a](../../packages/crypto/native/a.c)`)).toEqual(['packages/crypto/native/a.c'])
})

describe('each size is about right', () => {
  const wrongSizes = (text: string, among: Sources): string[] =>
    sizesIn(text, among)
      .filter((size) => !isNearEnough(size))
      .map(({ line, counted }) => `${pagePath}:${line}: write ${rounded(counted)}`)

  test('on the page', () => {
    expect(sizesIn(page, sources).length).toBeGreaterThan(50)
    expect(wrongSizes(page, sources)).toEqual([])
  })

  test('and the rule allows a quarter more or less, and counts a file once in a total', () => {
    const table = [
      '| read | lines |',
      '| --- | ---: |',
      '| [a](../../a) | 1,000 |',
      '| [b](../../a/b.ts) | 400 |',
      '| total | 1,000 |',
    ].join('\n')
    const withLines = (lines: number): Sources =>
      new Map(Object.entries({ 'a/a.ts': lines, 'a/b.ts': 400, 'ab.ts': 900 }).map(([k, n]) => [k, '\n'.repeat(n)]))
    expect([350, 850].flatMap((lines) => wrongSizes(table, withLines(lines)))).toEqual([])
    expect(wrongSizes(table, withLines(851))).toEqual([3, 5].map((line) => `${pagePath}:${line}: write 1,300`))
    expect(wrongSizes(table, withLines(349))).toHaveLength(2)
  })
})

test('each guarantee has a section on the page, or is named as outside its scope', () => {
  const [table] = /^\| guarantee \|.*(?:\n\|.*)+/m.exec(read('docs/concepts/guarantees.md'))!
  const names = [...table.matchAll(/^\| ([A-Z][^|]*) \|/gm)].map(([, name]) => name!)
  const lacking = (text: string) => {
    const outside = /^The other guarantees[^.]*\./m.exec(text)![0].replaceAll('\n', ' ')
    return names.filter((name) => !text.includes(`\n### ${name}\n`) && !outside.includes(name.toLowerCase()))
  }
  expect(lacking(page)).toEqual([])
  expect(lacking(page.replace('### Erasure\n', ''))).toEqual(['Erasure'])
})

test.each(['README.md', 'SECURITY.md', 'docs/concepts/guarantees.md', 'docs/reference/threat-model.md'])(
  '%s links the list of the cryptography that this project wrote',
  (path) => {
    expect(read(path)).toContain('audit-scope.md#cryptography-that-this-project-wrote)')
  },
)

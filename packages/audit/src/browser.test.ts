/** Checks that the audit imports no module of Node, directly or indirectly, so that it runs in a browser. */
import { readFileSync } from 'node:fs'
import { builtinModules, stripTypeScriptTypes } from 'node:module'
import { dirname, join } from 'node:path'
import ts from 'typescript'
import { expect, test } from 'vitest'

const packages = join(import.meta.dirname, '..', '..')

/** Where a browser's bundler finds an import; undefined for libraries from elsewhere. */
function resolve(from: string, specifier: string): string | undefined {
  if (specifier.startsWith('.')) return join(dirname(from), specifier)
  const [, own] = /^#(.+)$/.exec(specifier) ?? []
  const [, name, subpath] = /^@cipherlog\/([^/]+)(.*)$/.exec(specifier) ?? []
  const folder = own === undefined ? name : from.slice(packages.length + 1).split('/')[0]
  if (folder === undefined) return undefined
  const manifest = JSON.parse(readFileSync(join(packages, folder, 'package.json'), 'utf8')) as {
    exports: Record<string, string>
    imports: Record<string, { default: string }>
  }
  const exported = (path = '') => manifest.exports[`.${path}`] ?? manifest.exports['./*']?.replace('*', path.slice(1))
  const target = own === undefined ? exported(subpath) : manifest.imports[specifier]?.default
  if (target === undefined) throw new Error(`${from} imports ${specifier}, which is nowhere`)
  return join(packages, folder, target)
}

/** Imports of types are not loaded. */
function importsOf(source: string): string[] {
  const { importedFiles } = ts.preProcessFile(stripTypeScriptTypes(readFileSync(source, 'utf8')))
  return importedFiles.map(({ fileName }) => fileName)
}

/** Every source behind an entry, and every other module it names. */
function reach(entry: string): { sources: Set<string>; modules: Set<string> } {
  const sources = new Set<string>()
  const modules = new Set<string>()
  const pending = [entry]
  for (let source = pending.pop(); source !== undefined; source = pending.pop()) {
    if (sources.has(source)) continue
    sources.add(source)
    for (const fileName of importsOf(source)) {
      const target = resolve(source, fileName)
      if (target === undefined) modules.add(fileName)
      else pending.push(target)
    }
  }
  return { sources, modules }
}

const ofNode = (modules: Set<string>) =>
  [...modules].filter((module) => module.startsWith('node:') || builtinModules.includes(module.split('/')[0]!))

test('the main entry imports no Node module, and not merkletreejs, which needs Buffer', () => {
  const { sources, modules } = reach(join(packages, 'audit/src/index.ts'))
  expect(sources.size).toBeGreaterThan(80)
  expect([...sources]).toContainEqual(expect.stringContaining('sha256-noble.ts'))
  expect(ofNode(modules)).toEqual([])
  expect(modules).not.toContain('merkletreejs')
})

test('sealing imports no Node module and no native binary', () => {
  const { sources, modules } = reach(join(packages, 'crypto/src/seal/index.ts'))
  expect([...sources]).toContainEqual(expect.stringContaining('symmetric-noble.ts'))
  expect([...sources]).not.toContainEqual(expect.stringContaining('native.ts'))
  expect(ofNode(modules)).toEqual([])
})

test('the import check finds Node modules in the entry for Node', () => {
  expect(ofNode(reach(join(packages, 'audit/src/node.ts')).modules)).toContain('node:fs/promises')
})

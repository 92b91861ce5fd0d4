/** The application, the auditor and the operator each find their code in one place (docs/internals/architecture.md "Packages"). */
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import ts from 'typescript'
import { expect, test } from 'vitest'
import { globSync } from '../support/glob.ts'
import { arrows, targetOf } from './arrows.ts'

const root = join(import.meta.dirname, '../..')
const sdkLinesMax = 45_000
const circleFilesMax = 90

type Graph = ReadonlyMap<string, readonly string[]>

function reachedFrom(graph: Graph, start: string): Set<string> {
  const reached = new Set([start])
  for (const each of reached) for (const next of graph.get(each) ?? []) reached.add(next)
  return reached
}

/** The size of the largest set of files that all reach each other. */
function largestCircle(graph: Graph): number {
  const reach = new Map(graph.keys().map((file) => [file, reachedFrom(graph, file)]))
  const sizes = [...reach].map(([file, reached]) => [...reached].filter((other) => reach.get(other)?.has(file)).length)
  return Math.max(...sizes)
}

/** Types and `import()` count too, and so do both twins of `#runtime`. */
function filesImportedBy(path: string, text: string): string[] {
  return ts.preProcessFile(text).importedFiles.flatMap(({ fileName }) => {
    if (fileName === '#runtime') return ['node/runtime.ts', 'browser/runtime.ts']
    return fileName.startsWith('.') ? [posix.join(posix.dirname(path), fileName)] : []
  })
}

const folder = join(root, 'packages/client/src')
const sdk = globSync('**/*.ts', { cwd: folder })
  .filter((path) => !/\.(?:test|fixture|example)\.ts$/.test(path))
  .map((path) => ({ path: path.replaceAll('\\', '/'), text: readFileSync(join(folder, path), 'utf8') }))

test('verify and auditor reach nothing of client, server or cli, also not through other packages or by a type', () => {
  const packages: Graph = new Map(
    Object.entries(arrows).map(([name, allowed]) => [name, allowed.map((arrow) => targetOf(arrow).split('/')[0]!)]),
  )
  const reachedBy = (name: string) =>
    ['client', 'server', 'cli'].filter((each) => reachedFrom(packages, name).has(each))
  expect([reachedBy('verify'), reachedBy('auditor')]).toEqual([[], []])
  expect(reachedBy('services')).toEqual(['client', 'server'])
})

test(`the SDK has at most ${sdkLinesMax} lines of source`, () => {
  expect(sdk.length).toBeGreaterThan(100)
  expect(sdk.reduce((sum, { text }) => sum + text.split('\n').length - 1, 0)).toBeLessThanOrEqual(sdkLinesMax)
})

test(`no circle of imports in the SDK has more than ${circleFilesMax} files, counting types`, () => {
  const graphOf = (sources: typeof sdk): Graph =>
    new Map(sources.map(({ path, text }) => [path, filesImportedBy(path, text)]))
  expect(largestCircle(graphOf(sdk))).toBeLessThanOrEqual(circleFilesMax)

  const line = `import type { Cipherlog } from '../cipherlog.ts'\n`
  const knotted = sdk.map(({ path, text }) => ({ path, text: path === 'model/deadline.ts' ? line + text : text }))
  expect(largestCircle(graphOf(knotted))).toBeGreaterThan(circleFilesMax)
})

/**
 * The imports and commands of the package `cipherlog`, and the small files in `dist` behind each name.
 *
 * In a checkout those files lead to the sources, so that nothing there is ever stale; in a package, to what was built.
 */
import { cp, mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'

export const root: string = join(import.meta.dirname, '../..')
/** The folder that `files`, `exports` and `bin` in package.json name. */
export const dist: string = join(root, 'dist')

/** The folder of the bundle in a built `dist`. */
export const bundleFolder = 'bundle'

/** The folder of the bundle for browsers in `dist`. */
export const browserFolder = 'browser'

export interface Entry {
  /** As in `exports`. */
  readonly name: string
  /** From the root of the repository. */
  readonly source: string
  /** Whether the entry is also built for browsers. */
  readonly inBrowsers?: boolean
}

/** The entries for applications, which docs/reference/api describes. */
export const publicEntries: readonly Entry[] = [
  { name: '.', source: 'packages/client/src/index.ts', inBrowsers: true },
  { name: './app', source: 'packages/app/src/index.ts' },
  { name: './verify', source: 'packages/verify/src/index.ts', inBrowsers: true },
  { name: './merging', source: 'packages/merging/src/index.ts', inBrowsers: true },
  { name: './placement', source: 'packages/placement/src/choices/index.ts' },
  { name: './operator', source: 'packages/operator/src/index.ts', inBrowsers: true },
  { name: './audit', source: 'packages/auditor/src/index.ts' },
  { name: './server', source: 'packages/server/src/index.ts' },
  { name: './cluster', source: 'packages/cluster/src/index.ts' },
  { name: './testing', source: 'packages/testkit/src/cluster.ts' },
]

/** For `@cipherlog/prover`, which shares errors and checks with this package, only. */
export const proverEntries: readonly Entry[] = [
  { name: './internal/core', source: 'packages/core/src/index.ts' },
  { name: './internal/proof', source: 'packages/proof/src/index.ts' },
  { name: './internal/proof/artifacts', source: 'packages/proof/src/artifacts.ts' },
]

export const allEntries: readonly Entry[] = [
  ...publicEntries,
  ...proverEntries,
  // For a bundled copy of `cipherlog/app` only.
  { name: './internal/local', source: 'packages/cluster/src/local/local-entry.ts' },
]

/** Commands, and the first line of each. */
const commands = [
  { name: 'cipherlog', program: 'packages/cli/bin/cipherlog.js', shebang: '#!/usr/bin/env node' },
  {
    name: 'cipherlog-node',
    program: 'packages/server/bin/cipherlog-node.js',
    shebang: '#!/usr/bin/env -S node --max-semi-space-size=32',
  },
]

/** File of an entry in `dist`, without its ending. */
export const fileOf = ({ name }: Entry): string => (name === '.' ? 'index' : name.slice(2))

/** File of an entry in the bundle's folder, without its ending. */
export const bundledFileOf = (entry: Entry): string => fileOf(entry).replaceAll('/', '-')

/** The entries as package.json must have them. A test compares the two. */
export function manifestEntries(): Record<'exports' | 'typesVersions' | 'bin', Record<string, unknown>> {
  const exports = allEntries.map((entry): [string, unknown] => [
    entry.name,
    {
      types: `./dist/${fileOf(entry)}.d.ts`,
      ...(entry.inBrowsers && { browser: `./dist/${browserFolder}/${fileOf(entry)}.js` }),
      default: `./dist/${fileOf(entry)}.js`,
    },
  ])
  const bin = commands.map(({ name }): [string, string] => [name, `./dist/bin/${name}.js`])
  // With `moduleResolution: node10`, TypeScript does not read `exports`.
  const types = allEntries
    .filter(({ name }) => name !== '.')
    .map((entry): [string, string[]] => [fileOf(entry), [`./dist/${fileOf(entry)}.d.ts`]])
  return {
    exports: Object.fromEntries(exports),
    typesVersions: { '*': Object.fromEntries(types) },
    bin: Object.fromEntries(bin),
  }
}

/** For a checkout: everything leads to the sources. */
export async function writeSourceEntries(out: string = dist): Promise<void> {
  await rm(out, { recursive: true, force: true })
  await writeEntries(out, root, (entry) => ({ code: entry.source, types: entry.source }))
  await mkdir(join(out, browserFolder))
  for (const entry of publicEntries.filter(({ inBrowsers }) => inBrowsers)) {
    const file = join(out, browserFolder, `${fileOf(entry)}.js`)
    await writeFile(file, `export * from '${pathTo(file, join(root, entry.source))}'\n`)
  }
}

/** For a package: the code leads to the bundle in `out`, and the types to the declarations there. */
export async function writeBuiltEntries(out: string): Promise<void> {
  await writeEntries(out, out, (entry) => ({
    code: `${bundleFolder}/${bundledFileOf(entry)}.js`,
    types: entry.source.replace(/\.ts$/, '.js'),
  }))
  await cp(join(import.meta.dirname, 'node-version.js'), join(out, 'node-version.js'))
  for (const entry of allEntries) {
    const file = join(out, `${fileOf(entry)}.js`)
    // Imported first, so that an old Node reports which version is needed.
    await writeFile(file, `import '${pathTo(file, join(out, 'node-version.js'))}'\n${await readFile(file, 'utf8')}`)
  }
}

/** @param base - the folder that holds the files to which the entries lead */
async function writeEntries(
  out: string,
  base: string,
  targetsOf: (entry: Entry) => { readonly code: string; readonly types: string },
): Promise<void> {
  for (const entry of allEntries) {
    const file = join(out, `${fileOf(entry)}.js`)
    const all = (target: string): string => `export * from '${pathTo(file, join(base, target))}'\n`
    const { code, types } = targetsOf(entry)
    await mkdir(dirname(file), { recursive: true })
    await writeFile(file, all(code))
    await writeFile(file.replace(/\.js$/, '.d.ts'), all(types))
  }
  await mkdir(join(out, 'bin'), { recursive: true })
  for (const { name, program, shebang } of commands) {
    const file = join(out, 'bin', `${name}.js`)
    await writeFile(file, `${shebang}\nimport '${pathTo(file, join(base, program))}'\n`, { mode: 0o755 })
  }
}

/** The relative path by which one file imports another. */
export function pathTo(from: string, to: string): string {
  const path = relative(dirname(from), to).replaceAll('\\', '/')
  return path.startsWith('.') ? path : `./${path}`
}

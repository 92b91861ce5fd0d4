/**
 * Bundles the entries and the `cipherlog` command with their libraries, because a short process spends most of its time
 * on finding and linking hundreds of small modules.
 *
 * Invariants: all entries come from one build, so they share each class and each module's state. The program of a node
 * has its own bundle, and all threads load the separate modules, so a node still loads no module that can decrypt.
 */
import { readdir, readFile, writeFile } from 'node:fs/promises'
import http from 'node:http'
import { isAbsolute, join, relative, resolve } from 'node:path'
import { rolldown, type OutputChunk, type OutputOptions, type Plugin } from 'rolldown'
import { bundleFolder, pathTo } from './entries.ts'
import { sealInside } from './seal.ts'

/**
 * The libraries that go into the bundle; all others are imported from `node_modules`. A library belongs here only if it
 * is loaded at the start, is made of ES modules, and has no file, thread or state that it shares with an application.
 */
const bundledLibraries = [
  '@bufbuild/protobuf',
  '@connectrpc/connect',
  '@connectrpc/connect-node',
  '@exodus/bytes',
  '@hpke/core',
  '@hpke/hybridkem-x-wing',
  '@noble/curves',
  '@noble/hashes',
  'cbor2',
  'csv-parse',
  'jsonc-parser',
  'smol-toml',
  'zod',
]

/**
 * @param out - the folder with the separate modules, which receives the bundle
 * @param inputs - for each file of the bundle, without its ending, the module that it stands for, from `out`
 * @param into - the folder of the bundle, from `out`
 * @param libraries - by default with node-seal, in chunks that load on first use, because an application's bundler would lose its WebAssembly
 */
export async function writeBundle(
  out: string,
  inputs: Readonly<Record<string, string>>,
  into: string = bundleFolder,
  libraries: readonly string[] = [...bundledLibraries, 'node-seal'],
): Promise<void> {
  const folder = join(out, into)
  const isOwn = (file: string): boolean => file.startsWith(join(out, 'packages'))
  const build = await rolldown({
    input: Object.fromEntries(Object.entries(inputs).map(([name, file]) => [name, join(out, file)])),
    platform: 'node',
    // The main file of jsonc-parser is CommonJS.
    resolve: { mainFields: ['module', 'main'] },
    external: (specifier, importer, isResolved) =>
      !isResolved &&
      importer !== undefined &&
      isOwn(importer) &&
      !/^(?:[.#]|node:)/.test(specifier) &&
      !libraries.some((name) => specifier === name || specifier.startsWith(`${name}/`)),
    // Groups of chunks require this. No entry may use it, which is checked below.
    ...(into === bundleFolder && { preserveEntrySignatures: 'allow-extension' }),
    plugins: [keepLocations(folder, isOwn), httpWithoutWebSocket, sealInside],
  })
  const options: OutputOptions = {
    dir: folder,
    format: 'esm',
    keepNames: true,
    comments: { jsdoc: false },
    // The polyfill needs `import.meta.url` as it loads, which is missing once an application bundles the SDK as CommonJS.
    polyfillRequire: into !== bundleFolder,
  }
  const groups =
    into === bundleFolder
      ? groupsOfSdk((await build.generate(options)).output.filter((file) => file.type === 'chunk'))
      : []
  const { output } = await build.write({ ...options, codeSplitting: { groups } })
  await build.close()
  for (const file of output) {
    if (into === bundleFolder && file.type === 'chunk' && file.isEntry && file.exports.some((name) => name.length <= 2))
      throw new Error(`${file.fileName} exports an internal name of the bundle.`)
  }
  // Node parses the `exports` of the nearest manifest again for each import.
  await writeFile(join(folder, 'package.json'), '{ "type": "module" }\n')
  const modules = output.flatMap((file) => (file.type === 'chunk' ? file.moduleIds : []))
  // This list shows which code a node loads.
  const names = modules.filter(isAbsolute).map((file) =>
    relative(out, file)
      .replaceAll('\\', '/')
      .replace(/^.*(?=node_modules\/)/, ''),
  )
  await writeFile(join(folder, 'MODULES.txt'), `${names.toSorted().join('\n')}\n`)
  await writeFile(join(folder, 'NOTICES.txt'), await noticesOf(modules.filter((file) => !isOwn(file))))
}

/**
 * Each late import cuts the modules that it shares with the SDK into further chunks, and Node resolves and links each of them.
 * This joins the SDK's chunks as far as no entry gains a module by that, either at its start or later.
 */
function groupsOfSdk(chunks: readonly OutputChunk[]) {
  const byName = new Map(chunks.map((chunk) => [chunk.fileName, chunk]))
  const loadedBy = (entry: OutputChunk, isLate: boolean): Set<OutputChunk> => {
    const loaded = new Set([entry])
    for (const { imports, dynamicImports } of loaded) {
      for (const name of isLate ? [...imports, ...dynamicImports] : imports)
        if (byName.has(name)) loaded.add(byName.get(name)!)
    }
    return loaded
  }
  // The entry of the command only imports its program.
  const entries = chunks.filter(
    ({ isEntry, fileName }) => isEntry || byName.get('command.js')!.dynamicImports.includes(fileName),
  )
  const loads = entries.flatMap((entry) => [loadedBy(entry, false), loadedBy(entry, true)])
  const ofSdk = [...loadedBy(byName.get('index.js')!, false)].filter(({ isEntry }) => !isEntry)
  const groups = Map.groupBy(ofSdk, (chunk) => loads.map((loaded) => Number(loaded.has(chunk))).join(''))
  return [...groups.values()].map((joined, i) => {
    const modules = new Set(joined.flatMap(({ moduleIds }) => moduleIds))
    return { name: `sdk-${i}`, test: (id: string) => modules.has(id), includeDependenciesRecursively: false }
  })
}

/** The program of a node is a build of its own, so it contains no module that can decrypt. */
export function writeNodeBundle(out: string): Promise<void> {
  const libraries = [...bundledLibraries, 'commander', 'merkletreejs', 'prom-client']
  return writeBundle(out, { main: 'packages/server/src/main.js' }, 'node-bundle', libraries)
}

/** A bundled module finds binaries, threads and other files from the place of its separate twin. */
function keepLocations(folder: string, isOwn: (file: string) => boolean): Plugin {
  return {
    name: 'keep-locations',
    transform(code, file) {
      if (!isOwn(file) || !code.includes('import.meta')) return undefined
      const url = `new URL('${pathTo(join(folder, 'any.js'), file)}', import.meta.url).href`
      return code
        .replaceAll('import.meta.url', url)
        .replaceAll(/import\.meta\.resolve\(('\.[^']*')\)/g, `new URL($1, ${url}).href`)
    },
  }
}

/**
 * An `import` of `node:http` reads all its exports, and the getter of `WebSocket` then loads Node's whole `fetch`. This
 * stand-in has only the exports that are plain values.
 */
const httpWithoutWebSocket: Plugin = {
  name: 'http-without-websocket',
  resolveId: (specifier) => (specifier === 'node:http' ? '\0http' : null),
  load(id) {
    if (id !== '\0http') return null
    const names = Object.keys(http).filter((name) => 'value' in Object.getOwnPropertyDescriptor(http, name)!)
    return `export const { ${names.join(', ')} } = process.getBuiltinModule('node:http')`
  },
}

/** The name, version and licence of each library that the modules belong to. */
export async function noticesOf(modules: readonly string[]): Promise<string> {
  const libraryOf = (file: string) => /^.*\/node_modules\/(?:@[^/]+\/)?[^/]+/.exec(file.replaceAll('\\', '/'))?.[0]
  const notices: string[] = []
  for (const [folder, files] of Map.groupBy(modules, libraryOf)) {
    if (folder !== undefined) notices.push(await noticeOf(folder, files))
  }
  const head =
    'The files in this folder contain the following libraries, each under its own licence.\n' +
    'The text of the Apache License 2.0 is in the file LICENSE of this package.'
  return `${[head, ...notices.toSorted()].join(`\n\n${'-'.repeat(80)}\n\n`)}\n`
}

async function noticeOf(folder: string, modules: readonly string[]): Promise<string> {
  const read = (file: string): Promise<string> => readFile(resolve(folder, file), 'utf8')
  const { name, version, license } = JSON.parse(await read('package.json')) as {
    name: string
    version: string
    /** The object is npm's older form. */
    license: string | { type: string }
  }
  const files = (await readdir(folder)).filter((file) => /^(?:licen[cs]e|notice)/i.test(file))
  // Some libraries state their licence only at the top of each module, and the bundle drops such comments.
  const headers = (await Promise.all(modules.map(read))).flatMap(
    (text) => /^\/\/ Copyright.*(?:\n\/\/.*)*/m.exec(text) ?? [],
  )
  const texts = new Set([...(await Promise.all(files.map(read))), ...headers].map((text) => text.trim()))
  if (texts.size === 0) throw new Error(`${name} has no licence text, so it cannot be bundled.`)
  return [`${name} ${version}, ${typeof license === 'string' ? license : license.type}`, ...texts].join('\n\n')
}

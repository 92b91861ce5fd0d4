/**
 * Bundles the entries for browsers with their libraries, so that an application's bundler needs no plugin, no polyfill and
 * no file beside its scripts. Code that only some programs use stays in chunks that load on first use.
 */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { rolldown, type Plugin } from 'rolldown'
import { noticesOf } from './bundle.ts'
import { browserFolder, fileOf, publicEntries, root } from './entries.ts'
import { sealInside } from './seal.ts'

/** @param out - the folder `dist` of the package. */
export async function writeBrowserBundle(out: string): Promise<void> {
  const folder = join(out, browserFolder)
  const entries = publicEntries.filter(({ inBrowsers }) => inBrowsers)
  const build = await rolldown({
    input: Object.fromEntries(entries.map((entry) => [fileOf(entry), join(root, entry.source)])),
    platform: 'browser',
    // An application shares this library with the SDK.
    external: ['@opentelemetry/api'],
    plugins: [sealInside, withoutNode],
    // Otherwise `cipherlog/verify` would load all that the indexes of its packages list.
    treeshake: { moduleSideEffects: false },
  })
  const { output } = await build.write({ dir: folder, format: 'esm', comments: { jsdoc: false } })
  await build.close()
  const modules = output.flatMap((file) => (file.type === 'chunk' ? file.moduleIds : []))
  await writeFile(join(folder, 'NOTICES.txt'), await noticesOf(modules))
}

/** Libraries import these modules only under Node, but a bundler for browsers refuses their names. */
export const withoutNode: Plugin = {
  name: 'without-node',
  resolveId(name, importer) {
    if (name.startsWith('node:')) throw new Error(`${importer} imports ${name}, which browsers lack.`)
    return name === 'module' || name === 'crypto' ? '\0nothing' : null
  },
  load: (id) => (id === '\0nothing' ? 'export {}' : null),
}

/**
 * Bundles the two commands before the integration tests. They start hundreds of processes, and each would spend most of
 * its processor time on loading a thousand modules. `use-bundles.js` has `bin/*.js` load the bundles.
 */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { rolldown } from 'rolldown'

const root = join(import.meta.dirname, '../../..')
const folder = join(root, 'node_modules/.cache/programs')

/** Packages that are optional, or have files or threads of their own. */
const external = [/^(?:amaro|classic-level|node-seal|mcl-wasm|pino|snarkjs|@cipherlog\/prover)(?:\/|$)/, /\.node$/]

/** The runner loads this module anew for each project of a run, and one build serves them all. */
const run = globalThis as { commandsBundled?: Promise<void> }

export const setup = (): Promise<void> => (run.commandsBundled ??= bundleCommands())

async function bundleCommands(): Promise<void> {
  await rm(folder, { recursive: true, force: true })
  const bundle = await rolldown({
    input: {
      cipherlog: join(root, 'packages/cli/src/main.ts'),
      'cipherlog-node': join(root, 'packages/server/src/main.ts'),
    },
    platform: 'node',
    // Some libraries have a CommonJS file that no bundler understands.
    resolve: { mainFields: ['module', 'main'] },
    external,
    plugins: [
      {
        name: 'files beside a source are found',
        transform: (code, id) =>
          id.startsWith(join(root, 'packages/')) && code.includes('import.meta.url')
            ? code.replaceAll('import.meta.url', JSON.stringify(pathToFileURL(id).href))
            : undefined,
      },
    ],
  })
  await bundle.write({ dir: folder, format: 'esm' })
  await bundle.close()
}

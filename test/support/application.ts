/** An empty application far from this repository, for tests of the packed package. */
import { execFile } from 'node:child_process'
import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { root } from '../../scripts/pack/entries.ts'

const run = promisify(execFile)

export interface Application {
  readonly app: string
  /** As a shell of the user has it: of this run's npm and Node nothing is left. */
  readonly env: NodeJS.ProcessEnv
  /** Runs in the folder of the application. */
  readonly shell: (commands: string) => Promise<string>
  /** Writes the tarballs of this checkout to `../cipherlog`. */
  readonly pack: () => Promise<void>
  /** Stops the cluster that a test has left running, and removes all files. */
  readonly remove: () => Promise<void>
}

/** With `CIPHERLOG_TEST_NODE=/path/to/node` the application runs under another Node than the tests. */
export async function createApplication(): Promise<Application> {
  const parent = await mkdtemp(join(tmpdir(), 'cipherlog-package-'))
  const [app, bin, destination] = [join(parent, 'app'), join(parent, 'bin'), join(parent, 'cipherlog')]
  for (const folder of [app, bin, destination]) await mkdir(folder)
  const own = /^(?:npm_(?!config_)|NODE_(?:ENV|OPTIONS)$|CIPHERLOG_|VITEST|INIT_CWD)/
  const plain = Object.fromEntries(Object.entries(process.env).filter(([name]) => !own.test(name)))
  await symlink(process.env['CIPHERLOG_TEST_NODE'] ?? process.execPath, join(bin, 'node'))
  const env = { ...plain, PATH: `${bin}:${plain['PATH']!}` }
  const shell = async (commands: string): Promise<string> =>
    (await run('sh', ['-ec', commands], { cwd: app, env })).stdout
  return {
    app,
    env,
    shell,
    pack: async () => void (await run('npm', ['pack', '--pack-destination', destination], { cwd: root, env: plain })),
    async remove() {
      await shell('npx --no cipherlog down').catch(() => undefined)
      await rm(parent, { recursive: true, force: true })
    },
  }
}

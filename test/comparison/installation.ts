/** One package in the folder of an application. A program there uses only that package's SDK, commands and nodes. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { root } from '../../scripts/pack/entries.ts'
import type { Release } from '../released/releases.ts'
import { unpackSoftware } from '../released/software.ts'
import { linkPackage } from '../support/manual.ts'

/** The examples of the manuals import these. */
const libraries = ['drizzle-orm', 'fastify', 'kysely', 'zod']

/** `logN` makes the keyring quick to open. */
const createCluster = `
  import { createCluster } from "cipherlog/cluster"
  const options = { name: "test.example", nodes: 1, mode: "development", passphrase: process.env.CIPHERLOG_PASSPHRASE, logN: 14 }
  console.log((await createCluster(".cipherlog", options)).endpoints[0])`

/** Installs a release, or else the checkout. */
export async function install(folder: string, release: Release | undefined): Promise<void> {
  await mkdir(folder)
  await (release === undefined ? linkPackage(folder) : unpackSoftware(release, folder))
  await writeFile(join(folder, 'package.json'), '{ "type": "module" }\n')
}

/** A shell in a folder directly below an installation. */
export class Terminal implements AsyncDisposable {
  readonly folder: string
  readonly #env: NodeJS.ProcessEnv
  #endpoint: string | undefined

  constructor(folder: string, ports: string) {
    this.folder = folder
    this.#env = {
      PATH: `${dirname(process.execPath)}:${process.env['PATH']}`,
      NODE_OPTIONS: process.env['NODE_OPTIONS'],
      NODE_COMPILE_CACHE: join(folder, '../compiled'),
      CIPHERLOG_PASSPHRASE: 'a passphrase of the tests',
      CIPHERLOG_PORT_RANGE: ports,
    }
  }

  async createFolder(): Promise<void> {
    await mkdir(join(this.folder, 'node_modules'), { recursive: true })
    await symlink('../node_modules/cipherlog/dist', join(this.folder, 'dist'))
    for (const name of libraries)
      await symlink(join(root, 'node_modules', name), join(this.folder, 'node_modules', name))
  }

  async run(line: string): Promise<{ exitCode: number | null; stdout: string; stderr: string }> {
    // The limit only ends a program that hangs.
    const script = `node() { timeout --foreground -k 10 900 node "$@"; }; cipherlog() { node dist/bin/cipherlog.js --json "$@"; }; ${line}`
    const child = spawn('bash', ['-o', 'pipefail', '-c', script], {
      cwd: this.folder,
      env: this.#env,
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
    return { exitCode: child.exitCode, stdout, stderr }
  }

  /** Returns the output of a line that must succeed. Otherwise, a program that is broken everywhere would show no difference. */
  async outputOf(line: string): Promise<string> {
    const { exitCode, stdout, stderr } = await this.run(line)
    if (exitCode !== 0) throw new Error(`In ${this.folder}, "${line}" ended with ${exitCode}:\n${stderr}`)
    return stdout
  }

  /** Starts the node in `.cipherlog` unless it runs, and returns its address. */
  async startNode(): Promise<string> {
    this.#endpoint ??= await this.outputOf(
      `node --input-type=module -e '${createCluster}' && cipherlog up --detach >&2`,
    )
    return this.#endpoint.trim()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#endpoint !== undefined) await this.outputOf('cipherlog down')
  }
}

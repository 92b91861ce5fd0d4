/**
 * The package of the newest release. It is built from its commit, with the lockfile of that commit, and is then cached.
 * `node test/released/packages.ts` builds it if the cache lacks it.
 */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { npmCommand } from '../../scripts/pack/npm.ts'
import { newestRelease, type Release } from './releases.ts'

const execute = promisify(execFile)

/** It is outside the checkout, so that it outlasts `npm ci` and a build cannot find the checkout's libraries. */
const cache = join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'cipherlog-releases')

/** Returns the path of a release's tarball. A build needs the git history and npm's registry. */
export async function obtainPackage({ version, commit }: Release): Promise<string> {
  if (commit === undefined) throw new RangeError(`No test runs the software of ${version} any more.`)
  const tarball = join(cache, `${commit}.tgz`)
  if (existsSync(tarball)) return tarball
  await mkdir(cache, { recursive: true })
  const folder = await mkdtemp(join(cache, 'build-'))
  try {
    await extractCommit(commit, folder)
    await pack(folder)
    // Concurrent builds do not disturb each other, and an interrupted one leaves no tarball.
    await rename(join(folder, `cipherlog-${version}.tgz`), tarball)
    return tarball
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

/** Writes the files of a commit into a folder: all of them, or those below `paths`. */
export async function extractCommit(commit: string, folder: string, ...paths: string[]): Promise<void> {
  const archive = join(folder, 'sources.tar')
  try {
    await execute('git', ['archive', '--output', archive, commit, ...paths], {
      cwd: join(import.meta.dirname, '../..'),
    })
  } catch (cause) {
    throw new Error(
      `A release is built from the commit ${commit}, which git cannot read. Use a clone with the whole history: git fetch --unshallow`,
      { cause },
    )
  }
  await execute('tar', ['-xf', archive, '-C', folder])
}

async function pack(cwd: string): Promise<void> {
  // The build runs under this Node, without the modules that the test runner preloads.
  const env = { ...process.env, NODE_OPTIONS: '', PATH: dirname(process.execPath) + delimiter + process.env['PATH'] }
  const npm = (...words: string[]) => execute(...npmCommand([...words, '--loglevel=error']), { cwd, env })
  await npm('ci', '--include=dev', '--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund')
  // No test uses the release's prover or its type declarations, which would be most of the work.
  await npm('pkg', 'delete', 'scripts.postpack')
  const emit = join(cwd, 'scripts/pack/emit.ts')
  await writeFile(emit, (await readFile(emit, 'utf8')).replace('declaration: true', 'declaration: false'))
  await npm('pack', '--pack-destination', cwd)
}

if (import.meta.main) await obtainPackage(newestRelease)

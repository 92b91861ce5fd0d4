/** Opens all that a replay of sources needs: the sources, the modules that their operators have signed, and a verifier. */
import { existsSync } from 'node:fs'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { RescueOptions } from '../rescued-logs/index.ts'
import { folderSource, writeFiles, type FileSource, type FoundFile } from '@cipherlog/cluster/named-files'
import { errorCode } from '@cipherlog/core'
import { keyEventsOfBase } from '@cipherlog/machine'
import { createLazyVerifier } from '@cipherlog/proof/worker'
import { clusterOfSigned, policyOfCluster } from '@cipherlog/registry'
import { readNamedFile } from '@cipherlog/server'
import { olderTrailsIn, rootTrailName } from '@cipherlog/storage/backup-folder'
import type { BaseFile } from '../backup/bases/base-files.ts'
import { modulesNamedBy, withModules } from '../backup/named-files.ts'
import { openSource, type SourceFolder } from './sources.ts'

export interface ToolOptions {
  readonly sources: readonly SourceFolder[]
  /** The genesis, from a file that the user trusts. */
  readonly signedGenesis: Uint8Array
  /** The newest first. */
  readonly bases?: readonly BaseFile[] | undefined
  readonly onBatch?: RescueOptions['tools']['onBatch']
  readonly warn: (sentence: string) => void
}

type Opened = Pick<RescueOptions, 'sources' | 'gaps' | 'trustPolicy' | 'tools'>

/**
 * @param parent - gets a working folder, which is removed afterwards.
 * @param use - also gets that folder, and the sources of the files that the log names.
 */
export async function withRescueTools<T>(
  parent: string,
  options: ToolOptions,
  use: (opened: Opened, scratch: string, files: readonly FileSource[]) => Promise<T>,
): Promise<T> {
  const { signedGenesis, onBatch, warn } = options
  const cluster = clusterOfSigned(signedGenesis)
  const scratch = await mkdtemp(join(parent, 'work-'))
  const closers = [() => rm(scratch, { recursive: true, force: true })]
  try {
    const gaps: string[] = []
    const sources = []
    const open = {
      cluster,
      scratch,
      warn,
      defer: (close: () => Promise<void>) => closers.push(close),
      onGap: (gap: string) => gaps.push(gap),
    }
    for (const source of options.sources) sources.push(await openSource(source, open))
    const files = [...options.sources, { folder: scratch, machinesDir: process.env['CIPHERLOG_MACHINES_DIR'] }].flatMap(
      ({ folder, machinesDir }): FileSource[] => [folderSource(folder), (path) => readNamedFile({ machinesDir }, path)],
    )
    const modules = await findModules(options, cluster, files)
    await writeFiles(scratch, modules)
    const machines = await withModules(modules, scratch)
    const verifier = createLazyVerifier({ threads: 2 })
    closers.push(() => verifier.close())
    return await use(
      { sources, gaps, trustPolicy: policyOfCluster(cluster), tools: { machines, verifier, onBatch } },
      scratch,
      files,
    )
  } finally {
    for (const close of closers.reverse()) await close()
  }
}

/** A search of the trails takes time in proportion to the history, so it is left out if a base names every module that is at hand. */
async function findModules(
  { sources, signedGenesis, bases = [] }: ToolOptions,
  cluster: Uint8Array,
  files: readonly FileSource[],
): Promise<FoundFile[]> {
  const folders = sources
    .map(({ folder, machinesDir }) => machinesDir ?? join(folder, 'machines'))
    .filter((each) => existsSync(each))
  const atHand = Math.max(0, ...(await Promise.all(folders.map(async (folder) => (await readdir(folder)).length))))
  if (atHand === 0) return []
  const roots = await Promise.all(sources.map(({ folder }) => rootTrailsIn(folder, signedGenesis)))
  const ofRoot = bases.find(({ claimed }) => /\/0{32}\/\d+$/.test(claimed?.origin ?? ''))
  const events = await (ofRoot && keyEventsOfBase(ofRoot.stream()))?.catch((error: unknown) => {
    // The rescue reports a damaged base.
    if (errorCode(error) === undefined) throw error
    return undefined
  })
  const found = events === undefined ? [] : await modulesNamedBy([{ ...roots[0]!, events }], cluster, files)
  return found.length >= atHand ? found : modulesNamedBy(roots, cluster, files)
}

async function rootTrailsIn(folder: string, signedGenesis: Uint8Array) {
  return { signedGenesis, trail: join(folder, rootTrailName), olderTrails: await olderTrailsIn(folder) }
}

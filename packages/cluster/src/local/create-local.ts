/** Creates a cluster whose one node runs on demand. After a kill at any point the cluster is there whole, or not at all. */
import { existsSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { generatedPassphraseCost, generatedPassphraseFile } from '@cipherlog/client/cluster-folder'
import { createFolder, moveIntoPlace } from '@cipherlog/common/files'
import { CipherlogError, systemRandom, toHex } from '@cipherlog/core'
import { withLock } from '@cipherlog/core/lock'
import { clusterFiles } from '../layout.ts'
import { onDemandMarker } from './on-demand.ts'

/** The mode is permanent. The default is `production`, because the cluster may grow into one for real data. */
export type Mode = 'production' | 'development'

/**
 * @param chosen - returns the passphrase that a person has given, if any.
 * @returns whether this call has created the cluster.
 */
export async function createUnlessThere(
  directory: string,
  chosen: () => Promise<string | undefined>,
  mode: Mode = 'production',
): Promise<boolean> {
  const scratch = join(dirname(directory), `.${basename(directory)}.cipherlog-draft`)
  const lock = `${scratch}.lock`
  const isThere = (): boolean => existsSync(join(directory, clusterFiles.profile))
  if (isThere() && !existsSync(lock)) return false
  await createFolder(dirname(directory))
  const removeScratch = (): Promise<void> => rm(scratch, { recursive: true, force: true })
  return withLock(lock, async () => {
    await removeScratch()
    if (isThere()) return false
    await create(join(scratch, 'cluster'), directory, await chosen(), mode).finally(removeScratch)
    return true
  })
}

async function create(draft: string, directory: string, chosen: string | undefined, mode: Mode): Promise<void> {
  const { createCluster, requireEmpty } = await import('../create-cluster.ts')
  await requireEmpty(directory, 'the option local')
  const passphrase = chosen ?? toHex(systemRandom.bytes(32))
  const logN = chosen === undefined ? generatedPassphraseCost : undefined
  const { keyringFile } = await createCluster(draft, { name: 'local', nodes: 1, mode, passphrase, logN })
  if (chosen === undefined) await writeFile(generatedPassphraseFile(keyringFile), `${passphrase}\n`, { mode: 0o600 })
  await writeFile(onDemandMarker(draft), 'Programs and commands start the node of this cluster when they need it.\n')
  await moveIntoPlace(draft, directory).catch((cause: NodeJS.ErrnoException) => {
    if (cause.code !== 'EBUSY' && cause.code !== 'EXDEV') throw cause
    const message = `${directory} cannot be replaced, as is usual for a mounted volume; name a folder inside it.`
    throw new CipherlogError('ERR_DIRECTORY', message, { cause })
  })
}

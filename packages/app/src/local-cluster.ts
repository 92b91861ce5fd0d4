/** Connects as the owner of a local cluster, which is created, started and set up if needed. */
import { join } from 'node:path'
import { Cipherlog, type OpenOptions, type Warning } from '@cipherlog/client'
import { CipherlogError, errorCode } from '@cipherlog/core'
import { withLock } from '@cipherlog/core/lock'
import { loadLocal } from './load-local.ts'

export interface LocalCluster {
  /** Absolute. */
  readonly directory: string
  /** Has the keys of the operator, and of a client with all grants. The caller closes it. */
  readonly owner: Cipherlog
  /** Lets the node end, and deletes a temporary cluster. Close all connections first. */
  release(): Promise<void>
}

/** Lets one program at a time change the namespaces and clients of a local cluster. */
export const withSetupLock = <T>(directory: string, work: () => Promise<T>): Promise<T> =>
  withLock(join(directory, 'setup.lock'), work)

/**
 * @param folder - undefined: a temporary one.
 * @param temporaryMode - the mode of a temporary cluster. Default: `production`.
 * @throws CipherlogError `ERR_DIRECTORY`, `ERR_NODE_START`, `ERR_LOCKED`; as `Cipherlog.open`.
 */
export async function openLocalCluster(
  folder: string | undefined,
  options: OpenOptions,
  onWarning: (warning: Warning) => void,
  temporaryMode?: 'development',
): Promise<LocalCluster> {
  const warn = (message: string): void => onWarning({ code: 'local-node', severity: 'warning', message })
  const { holdCluster, holdTemporaryCluster } = await loadLocal()
  const held = await (folder === undefined
    ? holdTemporaryCluster(warn, temporaryMode)
    : holdCluster(folder, options, warn))
  let owner: Cipherlog | undefined
  try {
    // From another working directory, a program would otherwise seem to have lost its records.
    if (folder !== undefined && held.isNew)
      onWarning({ code: 'cluster-created', severity: 'info', message: `Created a local cluster in ${held.directory}` })
    owner = await Cipherlog.open(held.directory, options)
    await register(held.directory, owner)
    return { ...held, owner }
  } catch (error) {
    await owner?.close()
    await held.release()
    if (folder === undefined || errorCode(error) !== 'ERR_UNAVAILABLE') throw error
    const message = `The nodes of ${held.directory} do not answer; start them with \`cipherlog up --detach\`.`
    throw new CipherlogError('ERR_UNAVAILABLE', message, { cause: error })
  }
}

async function register(directory: string, owner: Cipherlog): Promise<void> {
  if (owner.view.current.registry.client(owner.identity!.client) !== undefined) return
  const { registerOwnClient } = await import('@cipherlog/cluster/register')
  await withSetupLock(directory, async () => {
    await owner.view.refresh()
    await registerOwnClient(owner)
  })
}

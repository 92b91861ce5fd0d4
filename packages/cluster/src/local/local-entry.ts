/**
 * The entry `cipherlog/internal/local`, which `cipherlog/app` loads for a local node. It takes and returns only plain values,
 * because an application's bundle has its own copy of every class.
 */
import { rmSync } from 'node:fs'
import { mkdtemp, realpath } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import type { OpenOptions } from '@cipherlog/client'
import { givenPassphrase } from '@cipherlog/client/cluster-folder'
import { CipherlogError } from '@cipherlog/core'
import { followLinks, unlessMissing } from '@cipherlog/core/files'
import { listNodes } from '../layout.ts'
import { createUnlessThere, type Mode } from './create-local.ts'
import { holdNode } from './hold-node.ts'
import type { Warn } from './join-node.ts'
import { stopForUsers } from './on-demand.ts'

export interface HeldCluster {
  /** Absolute. */
  readonly directory: string
  /** Whether this call has created the cluster. */
  readonly isNew: boolean
  release(): Promise<void>
}

/** Creates or joins the cluster in a folder. */
export function holdCluster(
  folder: string,
  { passphrase, passphraseFile }: Pick<OpenOptions, 'passphrase' | 'passphraseFile'>,
  warn: Warn,
): Promise<HeldCluster> {
  const chosen = async (): Promise<string | undefined> => {
    const text = await givenPassphrase(passphrase, passphraseFile)
    if (text === undefined) return undefined
    const { passphraseFrom } = await import('../passphrase-text.ts')
    const file = passphrase === undefined ? passphraseFile : undefined
    return passphraseFrom(text, { file, variable: 'the given text', warn }, true)
  }
  return hold(folder, chosen, warn)
}

async function hold(
  folder: string,
  chosen: () => Promise<string | undefined>,
  warn: Warn,
  mode?: Mode,
): Promise<HeldCluster> {
  const directory = (await unlessMissing(realpath(folder))) ?? (await followLinks(resolve(folder)))
  const isNew = await createUnlessThere(directory, chosen, mode)
  // An administrator's folder for production has the same default name, and a program under development must not change that cluster.
  if ((await listNodes(directory)).length === 0) {
    const message = `${directory} belongs to a cluster that runs elsewhere. Connect to it with CIPHERLOG_SECRET, or name another folder in the option local.`
    throw new CipherlogError('ERR_DIRECTORY', message)
  }
  const release = await holdNode(directory, warn)
  return { directory, isNew, release: () => Promise.resolve(release()) }
}

const temporaryFolders = new Set<string>()

function removeTemporary(folder: string): void {
  rmSync(folder, { recursive: true, force: true, maxRetries: 10 })
  temporaryFolders.delete(folder)
  if (temporaryFolders.size === 0) process.off('exit', removeAllTemporary)
}

/** A node ends when its folder is gone. */
const removeAllTemporary = (): void => temporaryFolders.forEach(removeTemporary)

/** A new cluster, which is deleted when it is released or this process exits. */
export async function holdTemporaryCluster(warn: Warn, mode?: Mode): Promise<HeldCluster> {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-temporary-'))
  if (temporaryFolders.add(folder).size === 1) process.on('exit', removeAllTemporary)
  const held = await hold(join(folder, 'cluster'), () => Promise.resolve(undefined), warn, mode)
  const { directory } = held
  return {
    directory,
    isNew: true,
    async release() {
      await held.release()
      for (const node of await listNodes(directory)) await stopForUsers(node)
      removeTemporary(folder)
    },
  }
}

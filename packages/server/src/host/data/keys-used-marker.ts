/**
 * The file `<peer id>.used`, which marks that a replica has run with these keys. It is beside the keys, because it must
 * outlive the data directory. A voter that lost its data has forgotten its votes and the entries that it acknowledged,
 * so it must not start again under the same id.
 *
 * Invariant: the data directory is durable before the marker, and the marker before the first vote or signature. A
 * marker without data therefore means a loss, and an interrupted first start can be repeated.
 */
import { statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { CipherlogError, toHex, utf8 } from '@cipherlog/core'
import { StorageFailedError } from '@cipherlog/storage'
import type { NodeConfig } from '../config/config.ts'
import { replaceFile } from '../replace-file.ts'

const content = 'The replica of this id has run. Never start its keys without its data: see "A disk that is lost".\n'

export interface KeysUsedMarker {
  /** Whether the keys have run before this start. */
  readonly isSet: boolean
  /** Durable when it resolves. @throws CipherlogError `ERR_KEYS_FILE` */
  set(): Promise<void>
}

/**
 * The name contains the id. The marker therefore stays valid if the key file is renamed, and does not apply to later
 * keys in a file of the same name.
 */
const markerOf = ({ keysFile }: NodeConfig, peerId: Uint8Array): string =>
  join(dirname(keysFile), `${toHex(peerId)}.used`)

/**
 * A file that cannot be accessed is not missing. If it counted as lost, a replica would be replaced although it only
 * lacks a permission.
 * @throws `ERR_STORAGE_FAILED`
 */
function isThere(path: string): boolean {
  try {
    return statSync(path, { throwIfNoEntry: false }) !== undefined
  } catch (error) {
    throw new StorageFailedError(path, error)
  }
}

/** Whether the keys have run and their data is gone. Such keys must never run again. */
export function isDataLost(config: NodeConfig, peerId: Uint8Array): boolean {
  return (
    isThere(markerOf(config, peerId)) && !['identity.json', 'wal'].some((name) => isThere(join(config.dataDir, name)))
  )
}

/** Call this before the data directory is created. @throws CipherlogError `ERR_WAL_LOST` if these keys had data. */
export function openKeysUsedMarker(config: NodeConfig, peerId: Uint8Array): KeysUsedMarker {
  const { dataDir } = config
  const file = markerOf(config, peerId)
  const isSet = isThere(file)
  if (isDataLost(config, peerId)) {
    throw new CipherlogError(
      'ERR_WAL_LOST',
      `This replica has run, but ${dataDir} holds no data: mount its disk, or if that is lost, replace the replica by one with new keys (\`cipherlog cluster replace\`).`,
      { details: { directory: dataDir, mark: file } },
    )
  }
  return {
    isSet,
    async set() {
      if (isSet) return
      try {
        await replaceFile(file, utf8(content))
      } catch (cause) {
        throw new CipherlogError(
          'ERR_KEYS_FILE',
          `Cannot write ${file}, which records that these keys have run; if they are on a read-only disk, let keys_file name a link to them in a folder that can be written and is kept.`,
          { cause, details: { file } },
        )
      }
    },
  }
}

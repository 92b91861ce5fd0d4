/** The signed genesis on this host, and whether it lists this replica. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import type { CosignerMember, NodeKeys } from '@cipherlog/format'
import type { NodeConfig } from './config.ts'
import { cosignerMemberOf } from './keys.ts'
import { readIfThere } from '../replace-file.ts'

/** @throws CipherlogError `ERR_GENESIS_FILE` */
export async function readGenesis(file: string): Promise<Uint8Array> {
  try {
    return new Uint8Array(await readFile(file))
  } catch (cause) {
    throw new CipherlogError('ERR_GENESIS_FILE', `Cannot read ${file}; copy the signed genesis of the cluster there.`, {
      cause,
    })
  }
}

/**
 * Checks that the genesis lists this replica with exactly these keys, or that it is joining, or that its disk shows
 * that it has joined.
 * @param members - the replicas that the genesis lists.
 * @throws CipherlogError `ERR_NOT_A_MEMBER`
 */
export async function checkMember(
  keys: NodeKeys,
  members: readonly CosignerMember[],
  config: NodeConfig,
): Promise<void> {
  const own = cosignerMemberOf(keys)
  const listed = members.find((member) => equalBytes(member.peerId, keys.peerId))
  const kinds = ['tlsKey', 'logKey', 'cosignerKey', 'answerKey'] as const
  if (listed !== undefined && kinds.every((kind) => equalBytes(listed[kind], own[kind]))) return
  const identityFile = join(config.dataDir, 'identity.json')
  if (listed === undefined && (config.join || (await readIfThere(identityFile)) !== undefined)) return
  throw new CipherlogError(
    'ERR_NOT_A_MEMBER',
    `Replica ${toHex(keys.peerId)} is not listed in the genesis with these keys; use those that the genesis was made with, or set join for one that is added later.`,
  )
}

/** Reads the files that a log names by their SHA-256 from the disk of a node, for a backup. */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { NodeConfig } from '../config/config.ts'
import { readIfThere } from '../replace-file.ts'

/** Four times the limit of a ceremony's file, which leaves room for any module. */
export const namedFileBytesMax = 64 * 1024 * 1024

/** @param path - as in a backup: `ceremonies/HASH`, `machines/HASH.mts` for TypeScript, or `machines/HASH.mjs`. */
export async function readNamedFile(
  { dataDir, machinesDir }: Partial<Pick<NodeConfig, 'dataDir' | 'machinesDir'>>,
  path: string,
): Promise<Uint8Array | undefined> {
  if (/^ceremonies\/[0-9a-f]{64}$/.test(path) && dataDir !== undefined) return readIfThere(join(dataDir, path))
  const [, hash, language] = /^machines\/([0-9a-f]{64})\.m([jt]s)$/.exec(path) ?? []
  if (hash === undefined || machinesDir === undefined) return undefined
  for (const name of await readdir(machinesDir)) {
    if (/\.m?([jt]s)$/.exec(name)?.[1] !== language) continue
    const source = await readIfThere(join(machinesDir, name))
    if (source !== undefined && toHex(sha256(source)) === hash) return source
  }
  return undefined
}

/** Opens a copy of a stopped node's write-ahead log, because opening repairs it. */
import { join } from 'node:path'
import { copyFolderWithHoles, createFileWal, type WalIdentity } from '@cipherlog/storage'

/** Makes the copy in the folder `work`. The caller closes `wal`. */
export async function openCopiedWal(dataDirectory: string, work: string, identity: WalIdentity) {
  await copyFolderWithHoles(join(dataDirectory, 'wal'), join(work, 'wal'), { durable: false })
  const wal = await createFileWal(join(work, 'wal'), { identity })
  const contents = await wal.open()
  const hasLostRecords = contents.groups.some((group) => contents.group(group).recovery?.reason === 'headersLost')
  return { wal, contents, hasLostRecords }
}

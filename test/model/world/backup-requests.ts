/** Lets a step act between the requests of a running backup. It reaches only the nodes of this process. */
import { BackupSource } from '../../../packages/server/src/host/backup/backup-source.ts'

/** @param before - gets the URL of each request, whose answer waits for it. */
export async function betweenBackupRequests<T>(
  before: (url: string) => Promise<void>,
  backUp: () => Promise<T>,
): Promise<T> {
  const { answer } = BackupSource.prototype
  BackupSource.prototype.answer = async function (method, url, tag) {
    await before(url)
    return answer.call(this, method, url, tag)
  }
  try {
    return await backUp()
  } finally {
    BackupSource.prototype.answer = answer
  }
}

/** Reads the files of `--earlier`: the checkpoints that an audited trail must extend. */
import { readBytes } from '@cipherlog/common/files'
import { CipherlogError, errorCode } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import type { EarlierCheckpoint } from '@cipherlog/verify/evidence/earlier'

export async function readEarlier(files: readonly string[], trustPolicy: TrustPolicy): Promise<EarlierCheckpoint[]> {
  return (await Promise.all(files.map((file) => readCheckpoints(file, trustPolicy)))).flat()
}

async function readCheckpoints(file: string, trustPolicy: TrustPolicy): Promise<EarlierCheckpoint[]> {
  const { disclosureBytesMax } = await import('@cipherlog/format/disclosure')
  const { checkpointsIn } = await import('@cipherlog/verify/evidence/earlier')
  const { reportBytesMax } = await import('@cipherlog/verify/evidence/report-file')
  const bytes = await readBytes(file, Math.max(disclosureBytesMax, reportBytesMax))
  try {
    return checkpointsIn(bytes, trustPolicy)
  } catch (cause) {
    if (errorCode(cause) !== 'ERR_FILE') throw cause
    throw new CipherlogError(
      'ERR_FILE',
      (cause as Error).message.replace('The file', () => file),
      { cause },
    )
  }
}

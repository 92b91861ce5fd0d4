/** Reads the files of `--earlier`: the checkpoints that an audited trail must extend. */
import { CipherlogError } from '@cipherlog/core'
import type { Seen, TrustPolicy } from '@cipherlog/format'
import { readBytes, textOf } from '../files.ts'
import type { SeenLog } from '../services/monitor/followed-log.ts'
import type { WatchState } from '../services/monitor/log-watch.ts'

type Earlier = Seen & { readonly origin?: string }

export async function readEarlier(files: readonly string[], trustPolicy: TrustPolicy): Promise<Earlier[]> {
  return (await Promise.all(files.map((file) => readCheckpoints(file, trustPolicy)))).flat()
}

/**
 * The checkpoints in a file. A C2SP checkpoint and the state of `audit watch` were verified before they were saved. A receipt
 * or a disclosure comes from somebody else, so it is verified here: a forged one must not accuse the log.
 */
async function readCheckpoints(file: string, trustPolicy: TrustPolicy): Promise<Earlier[]> {
  const { beginsAsDisclosure, disclosureBytesMax } = await import('@cipherlog/format/disclosure')
  const { parseCheckpoint, parseNote } = await import('@cipherlog/merkle/verify')
  const bytes = await readBytes(file, disclosureBytesMax)
  const seen = ({ origin, size, rootHash }: { origin: string; size: number; rootHash: Uint8Array }) => ({
    origin,
    treeSize: size,
    rootHash,
  })
  // No text begins with the first byte of a small CBOR map.
  if (bytes[0]! >> 4 === 0xa) {
    const { verifyDisclosure, verifyReceipt } = await import('@cipherlog/client/verify')
    // The checkpoint does not depend on the writer.
    const { checkpoint } = beginsAsDisclosure(bytes)
      ? verifyDisclosure({ disclosure: bytes, trustPolicy, trustWriter: true })
      : verifyReceipt({ receipt: bytes, trustPolicy })
    return [seen(checkpoint)]
  }
  const text = textOf(bytes, file)
  const checkpointIn = (note: unknown) => seen(parseCheckpoint(parseNote(typeof note === 'string' ? note : '').text))
  try {
    if (!text.startsWith('{')) {
      const { treeSize, rootHash } = checkpointIn(text)
      return [{ treeSize, rootHash }]
    }
    const state = JSON.parse(text) as WatchState
    return [state, ...Object.values(state.groups ?? {})].map((log: SeenLog | null) => checkpointIn(log?.checkpoint))
  } catch (cause) {
    if (!(cause instanceof CipherlogError || cause instanceof SyntaxError)) throw cause
    throw new CipherlogError('ERR_FILE', `${file} is not a checkpoint: ${cause.message}`, { cause })
  }
}

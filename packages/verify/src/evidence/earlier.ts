/**
 * Reads the checkpoints that an audited trail must extend, for the command, the page and programs.
 *
 * Invariant: each checkpoint keeps its origin, so that it binds its own log and accuses no other.
 */
import { CipherlogError, decodeFileText } from '@cipherlog/core'
import type { Seen, TrustPolicy } from '@cipherlog/format'
import { beginsAsDisclosure } from '@cipherlog/format/disclosure'
import { checkpointIn } from '@cipherlog/merkle/verify'
import { verifyReceipt } from '@cipherlog/registry'
import { checkArgument } from '@cipherlog/value/arguments'
import { verifyDisclosure } from '../disclosure/verify-disclosure.ts'
import { reportScriptStart } from './report-file.ts'

/** A checkpoint that an auditor knows from before, with the name of its log. */
export type EarlierCheckpoint = Seen & { readonly origin: string }

/**
 * Returns the checkpoints in a file, for the option `earlier` of an audit. A receipt or a disclosure comes from somebody else, so
 * it is verified: a forged one must not accuse the log. The other files are your own, and are not verified again.
 * @param file - a receipt, a disclosure, a checkpoint, the state of `cipherlog audit watch`, or a report of the page.
 * @throws as `verifyReceipt` and `verifyDisclosure`; CipherlogError `ERR_FILE` for any other file.
 */
export function checkpointsIn(file: Uint8Array, trustPolicy: TrustPolicy): EarlierCheckpoint[] {
  checkArgument('the content of the file', file, 'Uint8Array')
  // No text begins with the first byte of a small CBOR map.
  if (file[0]! >> 4 !== 0xa) return keptCheckpointsIn(file)
  // The checkpoint depends neither on the writer nor on the verdict.
  const { checkpoint } = beginsAsDisclosure(file)
    ? verifyDisclosure({ disclosure: file, trustPolicy, trustWriter: true, requireSignature: false })
    : verifyReceipt({ receipt: file, trustPolicy, requireApplied: false })
  return [earlierOf(checkpoint)]
}

/** The state of a monitor and a report both have this form. */
interface Kept {
  readonly checkpoint?: unknown
  readonly groups?: Readonly<Record<string, Kept | null>>
}

/** As {@link checkpointsIn}, for the auditor's own files. */
export function keptCheckpointsIn(file: Uint8Array): EarlierCheckpoint[] {
  try {
    const { text } = decodeFileText(file)
    const json = text.startsWith('<') ? text.split(reportScriptStart, 2)[1]?.split('</script>', 1)[0] : text
    const kept = json?.trimStart().startsWith('{') === true ? (JSON.parse(json) as Kept) : { checkpoint: text }
    return [kept, ...Object.values(kept.groups ?? {})].map((log) =>
      earlierOf(checkpointIn(typeof log?.checkpoint === 'string' ? log.checkpoint : '')),
    )
  } catch (cause) {
    if (!(cause instanceof CipherlogError || cause instanceof SyntaxError)) throw cause
    throw new CipherlogError('ERR_FILE', `The file is not a checkpoint: ${cause.message}`, { cause })
  }
}

export function earlierOf(checkpoint: { origin: string; size: number; rootHash: Uint8Array }): EarlierCheckpoint {
  return { origin: checkpoint.origin, treeSize: checkpoint.size, rootHash: checkpoint.rootHash }
}

/** Converts proposals to payloads of log entries, and back. */
import { CborWriter, tryDecode, encode } from '@cipherlog/core'
import { logEntry, logEntryBytesMax } from '@cipherlog/format'
import type { OpenedBundle, Proposal } from '@cipherlog/machine'
import type { CommittedEntry } from '../../replicator.ts'

/** A proposal that this replica has admitted as leader. It travels with its entry, so nothing is decoded twice. */
export interface AdmittedProposal {
  readonly proposal: Proposal
  /** Its bundle as the ledger decoded it; undefined for other kinds. */
  readonly opened: OpenedBundle | undefined
}

/** The shared writer would copy a longer body twice. */
const ownWriterBytes = 65_536

export function encodeEntry({ signed, body }: Proposal): Uint8Array {
  if (body.length < ownWriterBytes) return encode(logEntry, [signed, body])
  const writer = new CborWriter(signed.length + body.length + 16)
  logEntry.write(writer, [signed, body])
  return writer.finishView()
}

/** The proposal in an entry; undefined if it has none. */
export function proposalIn({
  kind,
  payload,
  carried,
}: Pick<CommittedEntry, 'kind' | 'payload' | 'carried'>): AdmittedProposal | undefined {
  if (carried !== undefined) return carried as AdmittedProposal
  const entry = tryDecode(logEntry, payload, logEntryBytesMax)
  return entry && { proposal: { kind, signed: entry[0], body: entry[1] }, opened: undefined }
}

/**
 * Verifies the answers that replicas sign for proposals. A busy client gets thousands of them from the same few keys, so
 * these signatures, and no others that the SDK checks, may be verified with tables (tables/answer-tables.ts).
 */
import { answerTables } from '#answer-tables'
import { sha256 } from '../hash/digest.ts'
import { labelledBytes } from '../hash/labelled.ts'
import { labels, type Label } from '../hash/labels.ts'
import { verifyUsing } from './signature.ts'

/** Gives the verdict of `verifyLabelled`. */
export function verifyAnswer(
  answerKey: Uint8Array,
  signed: Uint8Array,
  signature: Uint8Array,
  label: Label = labels.applied,
): boolean {
  return verifyUsing(answerTables, answerKey, labelledBytes(label, sha256(signed)), signature)
}

/**
 * Verifies the answers that replicas sign for proposals. A busy client gets thousands of them from the same few keys, so
 * these signatures, and no others that the SDK checks, may be verified with tables (tables/answer-tables.ts).
 */
import { answerTables } from '#answer-tables'
import { emptyBytes, equalBytes } from '@cipherlog/core'
import { sha256 } from '../hash/digest.ts'
import { labelledBytes } from '../hash/labelled.ts'
import { labels, type Label } from '../hash/labels.ts'
import { verifyUsing } from './signature.ts'

/** The last valid signature, with its key and message. Answers that share a signature arrive one after the other. */
let lastValid = { answerKey: emptyBytes, message: emptyBytes, signature: emptyBytes }

/** Gives the verdict of `verifyLabelled`. */
export function verifyAnswer(
  answerKey: Uint8Array,
  signed: Uint8Array,
  signature: Uint8Array,
  label: Label = labels.applied,
): boolean {
  const message = labelledBytes(label, sha256(signed))
  const isRepeated =
    equalBytes(message, lastValid.message) &&
    equalBytes(signature, lastValid.signature) &&
    equalBytes(answerKey, lastValid.answerKey)
  if (isRepeated) return true
  if (!verifyUsing(answerTables, answerKey, message, signature)) return false
  lastValid = { answerKey: new Uint8Array(answerKey), message, signature: new Uint8Array(signature) }
  return true
}

/** The subject under which an imported record is written, so that `cipherlog erase --subject` reaches it. */
import type { SubjectOptions, Value } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { utf8 } from '@cipherlog/core'
import { textOfField } from './fields.ts'
import { nextChain } from './import-state.ts'

export interface SubjectPlan {
  /** The subject of all records. */
  readonly subject?: string | undefined
  /** The field that holds the subject of each record. */
  readonly subjectField?: string | undefined
}

const subjectBytesMax = 1024

/** @throws UsageError if the options exclude each other. */
export function checkSubjectPlan({ subject, subjectField }: SubjectPlan): void {
  if (subject === undefined || subjectField === undefined) return
  throw new UsageError('--subject is for all records, and --subject-field for each. Give one of them.')
}

/** The same text under other subjects is another import. Without subjects the hash stays, so older imports continue. */
export function chainWithSubjects(chain: string, { subject, subjectField }: SubjectPlan): string {
  return (subject ?? subjectField) === undefined ? chain : nextChain(chain, JSON.stringify([subject, subjectField]))
}

/**
 * @param where - begins the error, such as `people.csv, line 7`.
 * @throws UsageError if the record does not name its subject.
 */
export function subjectOfRecord(value: Value, { subject, subjectField }: SubjectPlan, where: string): SubjectOptions {
  if (subjectField === undefined) return subject === undefined ? {} : { subject }
  const text = textOfField(value, subjectField)
  if (text !== undefined && utf8(text).length <= subjectBytesMax) return { subject: text }
  const problem = text === undefined ? 'no text or number' : `more than ${subjectBytesMax} bytes`
  throw new UsageError(
    `${where} has ${problem} in its field ${JSON.stringify(subjectField)}, which --subject-field names.`,
  )
}

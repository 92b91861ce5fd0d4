/** The twin of answer-tables.ts for browsers, which cannot load native code. */
import type { Tables } from '../signature.ts'

export const answerTables: Tables | undefined = undefined

/** The parts of the SDK with which `cipherlog/app` and the command check and rewrite stored records. */
export { indexedRowsOf } from './indexes/field-index.ts'
export { isIdOfSubject } from './keys/subjects.ts'
export { callOptionKinds, withDeadline } from './model/deadline.ts'
export { isProblemOfValue } from './model/value-problems.ts'
export { isReport, isRequest, unpackProposal } from './replicate/records.ts'
export { Kv } from './values/kv.ts'
export { hasEnvelopesOnlyUnder } from './values/rewrap.ts'
export { declaredSubjectOf, forRestoring } from './write/safeguards.ts'

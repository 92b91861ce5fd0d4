/** The checks of an operator's calls, for the command line, which asks or refuses where a call only warns. */
export { checkAccess, judgeCircuits, judgeIndexes, logTimeOf } from './findings.ts'
export { grantWarnings, resettableBy, unknownOperations, widenedByRules } from './grant-warnings.ts'
export { lockedOutByIndex, openedBy } from './held-keys.ts'
export { KeyChange } from './key-change.ts'
export { sharesOf } from './remove-client.ts'
export { checkNewNamespace, otherReadersFor, takeBackKey } from '../schema/namespaces.ts'
export { requireFreeName } from '../schema/statistics.ts'

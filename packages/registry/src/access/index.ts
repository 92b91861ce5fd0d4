/** Who can open new values, and where that differs from the grants. */
export { differencesOf, nameOfClient, type Difference } from './differences.ts'
export { exposedIndexCount } from './exposed-indexes.ts'
export { isMarkedAsKit, kitGrant, lastEpochInKit, operatorKeysInKit } from './kits.ts'
export { accessOf, describeReason, type NamespaceAccess, type Opener } from './openers.ts'

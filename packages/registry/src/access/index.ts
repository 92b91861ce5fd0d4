/** Who can open new values, and where that differs from the grants. */
export { differencesOf, nameOfClient, type Difference } from './differences.ts'
export { exposedIndexCount } from './exposed-indexes.ts'
export { versionsOfFormerReaders } from './former-readers.ts'
export { isMarkedAsKit, kitGrant, lastEpochInKit, operatorKeysInKit } from './kits.ts'
export { accessOf, describeReason, type Opener } from './openers.ts'

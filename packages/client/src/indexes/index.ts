/** The functions with which the package `operator` builds and checks indexes. That package loads this entry on first use. */
export { unknownIndex, type Definitions } from './definitions.ts'
export { kvAt } from './entries.ts'
export { scanEntries, scanRecords, type Duplicate } from './scan.ts'
export { definitionsPartition } from './stored-definitions.ts'

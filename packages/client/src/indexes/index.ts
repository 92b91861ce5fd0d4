/** What `operator` takes to build and check indexes. It is loaded on first use. */
export { unknownIndex, type Definitions } from './definitions.ts'
export { kvAt } from './entries.ts'
export { scanEntries, scanRecords, type Duplicate } from './scan.ts'
export { definitionsPartition } from './stored-definitions.ts'

/** A witness for other logs, also inside another process: for tests. */
export { runWitness, type RunningWitness, type WitnessHost } from './run-witness.ts'
export { createWitness, vkeyOf, type WitnessKey } from './witness-folder.ts'
export { Witness, type Reply, type WitnessOptions, type WitnessStore } from './witness.ts'

/** BFV without any secret: parameter sets, the gate and addition (suites 3 to 5). */
export { type BfvSuiteNumber, bfvSuites, sealHeaderBytes } from './suites.ts'
export { inspectBfvCiphertext, inspectBfvPublicKey, inspectBfvSum, inspectKeySwitch, keySwitchParts } from './gate.ts'
export { type BfvEvaluator, loadBfvEvaluator } from './evaluator.ts'

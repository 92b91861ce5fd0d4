// SPDX-License-Identifier: GPL-3.0-or-later
/** Makes proofs with snarkjs in worker threads. Optional: servers, readers and auditors run without it. */
export { createProver, type Prover, type ProverOptions } from './prover.ts'
export type { ProveOptions, ProveStage, SealedAmountWitness } from './sealed-amount.ts'
export { artifactPaths, ceremonyCircuits, defaultArtifactsDirectory, type ArtifactPaths } from './artifacts.ts'
export {
  beginCeremony,
  ceremonyState,
  contribute,
  provingKeysOf,
  verifyCeremony,
  waitingFor,
  type BeginOptions,
  type CeremonyOptions,
  type CeremonyResult,
  type CeremonyState,
  type ContributeOptions,
} from './ceremony/ceremony.ts'
export { ceremonyBytesMax, type CeremonyCircuit, type OnCeremonyProgress } from './ceremony/ceremony-file.ts'
export type { Contribution } from './ceremony/sections.ts'
export { buildCircuit, type BuiltCircuit } from './rules/build.ts'
export type { Field, RuleSource } from './rules/frame.ts'
export { testCircuit, verifySource, type CaseResult, type TestedCircuit } from './rules/test-circuit.ts'
export type { Opening, TransitionOptions, TransitionWitness } from './rules/transition.ts'

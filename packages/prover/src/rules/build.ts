// SPDX-License-Identifier: GPL-3.0-or-later
/** Builds an application's circuit: compiles its template, and makes development keys from this release's powers of tau. */
// A program that imports these sources has compiler settings of its own, which do not name the declarations.
/// <reference path="../snarkjs.d.ts" />
import { randomBytes } from 'node:crypto'
import { CipherlogError } from '@cipherlog/core'
import { verificationKeyFromSnarkjs } from '@cipherlog/proof'
import { readArtifact, readCircuitManifest } from '@cipherlog/proof/artifacts'
import { defaultArtifactsDirectory } from '../artifacts.ts'
import { copy, inMemory, withSnarkjs } from '../ceremony/check-ceremony.ts'
import { circuitSize } from '../ceremony/sections.ts'
import { unconstrainedLines } from './broken-rule.ts'
import { compile } from './compile.ts'
import type { RuleSource } from './frame.ts'

/** With the public signals, they fit the 2^12 powers of tau of this release. */
const constraintsMax = 4000

export interface BuiltCircuit {
  readonly r1cs: Uint8Array
  readonly witnessProgram: Uint8Array
  /** For development: the machine that made it could forge proofs. */
  readonly provingKey: Uint8Array
  /** 384 bytes. */
  readonly verificationKey: Uint8Array
  readonly constraints: number
  /** Sentences about lines that look like checks, but that no proof enforces. */
  readonly warnings: readonly string[]
}

/** @throws CipherlogError `ERR_CIRCUIT_SOURCE` if the template does not compile or is too large; `ERR_PROOF_ARTIFACT`. */
export async function buildCircuit(
  rule: RuleSource,
  onProgress: (step: string) => void = () => {},
): Promise<BuiltCircuit> {
  onProgress('Compiling')
  const { r1cs, witnessProgram } = await compile(rule)
  const { constraints } = circuitSize('rule', r1cs)
  if (constraints > constraintsMax) {
    throw new CipherlogError(
      'ERR_CIRCUIT_SOURCE',
      `The circuit has ${constraints} constraints with its frame, and at most ${constraintsMax} are allowed; use fewer fields, fewer bits or a simpler rule.`,
      { details: { constraints, constraintsMax } },
    )
  }
  onProgress('Making development keys')
  const { powersOfTau } = await readCircuitManifest(defaultArtifactsDirectory)
  const tau = await readArtifact(defaultArtifactsDirectory, powersOfTau)
  return withSnarkjs(async ({ zKey }) => {
    const first = await inMemory((to) => zKey.newZKey(copy(r1cs), tau, to))
    const entropy = randomBytes(64).toString('hex')
    const provingKey = await inMemory((to) => zKey.contribute(copy(first), to, 'development', entropy))
    const verificationKey = verificationKeyFromSnarkjs(await zKey.exportVerificationKey(copy(provingKey)))
    return { r1cs, witnessProgram, provingKey, verificationKey, constraints, warnings: unconstrainedLines(rule.source) }
  })
}

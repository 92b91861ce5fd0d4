// SPDX-License-Identifier: GPL-3.0-or-later
/**
 * Tries an application's rule on examples. An honest writer runs the witness program, but a proof shows only that the
 * constraints hold, and a faulty template makes the two differ. So each example is also checked against the constraints:
 *
 * - If the program refuses it, the witness that a program without checks computes must break a constraint.
 * - If the program accepts it, no wire may change alone without breaking one.
 *
 * These checks are necessary, not sufficient.
 */
import { CipherlogError, equalBytes } from '@cipherlog/core'
import { inMemory } from '../ceremony/check-ceremony.ts'
import { witnessMemoryPages } from '../messages.ts'
import type { CircuitInput } from '../sealed-amount.ts'
import { brokenRule } from './broken-rule.ts'
import { compile, withoutChecks, type Compiled } from './compile.ts'
import type { RuleSource } from './frame.ts'
import { brokenConstraints, mutate, readR1cs, readWitness, type R1cs } from './r1cs.ts'
import { transitionInput, type Transition } from './transition.ts'

export interface TestedCircuit extends RuleSource {
  readonly id: string
  readonly r1cs: Uint8Array
  readonly witnessProgram: Uint8Array
}

export interface CaseResult {
  /** The error that a writer gets; undefined if the rule accepts the example. */
  readonly refusal: CipherlogError | undefined
  /** A sentence that says how a dishonest writer could prove more than the rule means; undefined if none was found. */
  readonly flaw: string | undefined
}

/** A bit can change by 1 in one direction, and other wires by anything. */
const changes = [1n, -1n, 0x1234_5678_9abc_def1n]

/** @throws CipherlogError `ERR_CIRCUIT_FILE` if the constraints are not those of the source; `ERR_CIRCUIT_SOURCE`. */
export async function verifySource(circuit: TestedCircuit): Promise<void> {
  await compileAgain(circuit)
}

async function compileAgain(circuit: TestedCircuit): Promise<Compiled> {
  const compiled = await compile(circuit)
  if (!equalBytes(compiled.r1cs, circuit.r1cs)) {
    throw new CipherlogError(
      'ERR_CIRCUIT_FILE',
      `The constraints in the file of ${circuit.id} are not those that this version compiles from its source; build it again.`,
    )
  }
  return compiled
}

/**
 * The names of the wires, among which only those of circomlib end in `.inv`. A symbol does not name its template, so the
 * author's own `inv` gets a `$`, which keeps the order of names.
 */
async function symbolsOf(circuit: TestedCircuit, compiled: Compiled): Promise<string> {
  const source = circuit.source.replace(/(?<![\w$])inv\$*(?![\w$])/g, (name) => `${name}$`)
  return (source === circuit.source ? compiled : await compile({ ...circuit, source })).symbols
}

/** @throws as {@link verifySource}. */
export async function testCircuit(circuit: TestedCircuit, cases: readonly Transition[]): Promise<CaseResult[]> {
  const compiled = await compileAgain(circuit)
  const symbols = await symbolsOf(circuit, compiled)
  const [r1cs, unchecked] = [readR1cs(compiled.r1cs), withoutChecks(compiled.witnessProgram)]
  const results: CaseResult[] = []
  for (const transition of cases) {
    const { input } = transitionInput(transition)
    const honest = await witnessOf(circuit, circuit.witnessProgram, input)
    if (!(honest instanceof CipherlogError)) {
      results.push({ refusal: undefined, flaw: freeWires(r1cs, honest, symbols) })
      continue
    }
    const forced = await witnessOf(circuit, unchecked, input)
    if (forced instanceof CipherlogError) throw forced
    const flaw =
      brokenConstraints(r1cs, forced).length === 0
        ? `Only the writer's own program refuses it, in line ${String(honest.details['line'])}; assert and <-- make no constraint.`
        : undefined
    results.push({ refusal: honest, flaw })
  }
  return results
}

/** @returns the values of all wires, or `ERR_RULE_BROKEN`. */
async function witnessOf(
  { id, source }: TestedCircuit,
  program: Uint8Array,
  input: CircuitInput,
): Promise<bigint[] | CipherlogError> {
  const { wtns } = await import('snarkjs')
  // snarkjs prints a failed assertion before it throws it, and a template may log.
  const { error, log } = console
  console.error = console.log = () => {}
  try {
    return readWitness(await inMemory((to) => wtns.calculate(input, program, to, { memorySize: witnessMemoryPages })))
  } catch (cause) {
    const problem = cause instanceof Error ? cause.message : String(cause)
    const broken = brokenRule(id, source, problem)
    if (broken !== undefined) return broken
    throw new CipherlogError('ERR_CIRCUIT_SOURCE', `The witness program of ${id} fails: ${problem.trim()}`, { cause })
  } finally {
    Object.assign(console, { error, log })
  }
}

function freeWires(r1cs: R1cs, witness: readonly bigint[], symbols: string): string | undefined {
  const free = new Set(changes.flatMap((change) => mutate(r1cs, witness, change).freeWires))
  const names = symbols.split('\n').flatMap((line) => {
    const [, wire, , name] = line.split(',')
    // The inverse in circomlib's IsZero is free for the input 0, and changes nothing.
    return name !== undefined && free.has(Number(wire)) && !name.endsWith('.inv')
      ? name.replace(/^main\.|(?<=\.inv)\$/g, '')
      : []
  })
  if (names.length === 0) return undefined
  const more = names.length > 3 ? ` and ${names.length - 3} more` : ''
  return `A writer can change ${names.slice(0, 3).join(', ')}${more} without breaking a constraint; look for <-- without a matching ===.`
}

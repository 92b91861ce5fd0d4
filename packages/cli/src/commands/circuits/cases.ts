/** `cipherlog circuits test`: tries a circuit on a file of examples, without a cluster. */
import { parseExactJson, syntaxProblem } from '@cipherlog/common/exact-json'
import { exitCodes, UsageError } from '@cipherlog/common/exit-codes'
import { readText } from '@cipherlog/common/files'
import { bytesToBigint, CipherlogError, errorCode, systemRandom } from '@cipherlog/core'
import { commitmentSaltBytes, commitTo, type CircuitFile } from '@cipherlog/format/own-circuit'
import { CommandEnded, type Context } from '../../session/context.ts'
import { table } from '../../terminal/table.ts'
import { loadProver, readCircuit } from './circuit-files.ts'

export interface Case {
  readonly name: string
  readonly old: unknown
  readonly value: unknown
  readonly parameter: number
  readonly expect: 'accepted' | 'refused'
}

const caseFields = ['name', 'old', 'value', 'parameter', 'expect']

export async function testCases(context: Context, name: string, casesFile: string): Promise<void> {
  const { output } = context
  const { circuit } = await readCircuit(name)
  const cases = parseCases(await readText(casesFile), casesFile)
  const transitions = cases.map((each) => transitionOf(circuit, each))
  const prover = await loadProver('Testing a circuit')
  output.progress('Testing …')
  const provable = transitions.flatMap((each) => (each instanceof CipherlogError ? [] : each))
  const tried = (await prover.testCircuit(circuit, provable)).values()
  const results = cases.map(({ name, expect }, i) => {
    const transition = transitions[i]!
    const { refusal, flaw } =
      transition instanceof CipherlogError ? { refusal: transition, flaw: undefined } : tried.next().value!
    const outcome = refusal === undefined ? 'accepted' : 'refused'
    return { name, expect, outcome, passed: outcome === expect && flaw === undefined, why: refusal?.message, flaw }
  })
  const failed = results.filter(({ passed }) => !passed).length
  const rows = results.map(({ name, outcome, passed, why, flaw }) => [
    passed ? 'ok' : 'FAILED',
    name,
    outcome,
    flaw ?? why ?? '',
  ])
  output.result({ circuit: circuit.id, failed, cases: results }, table(['result', 'case', 'outcome', 'reason'], rows))
  output.note(failed === 0 ? `All ${results.length} cases pass.` : `${failed} of ${results.length} cases fail.`)
  if (failed > 0) throw new CommandEnded(exitCodes.refused)
}

/** @throws UsageError that names the case. */
export function parseCases(text: string, path: string): Case[] {
  const parsed = parseExactJson(text, `${path}, `)
  if (parsed === undefined) throw new UsageError(`${path} is not JSON (${syntaxProblem(text)}).`)
  if (!Array.isArray(parsed) || parsed.length === 0) {
    throw new UsageError(`${path} must be a list of cases, such as [{"value": {"sold": 0}, "expect": "accepted"}].`)
  }
  return parsed.map((given: unknown, i) => {
    const wrong = (problem: string) => new UsageError(`${path}, case ${i + 1}: ${problem}.`)
    if (typeof given !== 'object' || given === null || Array.isArray(given)) throw wrong('a case must be an object')
    const unknown = Object.keys(given).find((field) => !caseFields.includes(field))
    if (unknown !== undefined) throw wrong(`${JSON.stringify(unknown)} is none of ${caseFields.join(', ')}`)
    const { name = `case ${i + 1}`, old, value, parameter = 0, expect } = given as Record<string, unknown>
    if (typeof name !== 'string') throw wrong('name must be a text')
    if (value === undefined) throw wrong('value is missing')
    if (typeof parameter !== 'number' || !Number.isSafeInteger(parameter) || parameter < 0) {
      throw wrong('parameter must be a whole number from 0 to 2^53 - 1')
    }
    if (expect !== 'accepted' && expect !== 'refused') throw wrong('expect must be "accepted" or "refused"')
    return { name, old: old ?? undefined, value, parameter, expect }
  })
}

/** @returns `ERR_RULE_BROKEN` if a field of the new value is outside its range, which the frame never lets pass. */
function transitionOf({ fields }: CircuitFile, { name, old, value, parameter }: Case) {
  const commit = (given: unknown) => {
    try {
      return commitTo(numbersOf(given, fields, name), fields, bytesToBigint(systemRandom.bytes(commitmentSaltBytes)))
    } catch (error) {
      if (errorCode(error) !== 'ERR_RULE_BROKEN') throw error
      return error as CipherlogError
    }
  }
  const [before, after] = [old === undefined ? undefined : commit(old), commit(value)]
  if (before instanceof CipherlogError) {
    throw new UsageError(`The old value of the case ${JSON.stringify(name)} is invalid. ${before.message}`)
  }
  if (after instanceof CipherlogError) return after
  return { context: systemRandom.bytes(32), parameter, value: after, old: before }
}

/** Users of circom often put numbers in quotes. Any other text would be refused without reaching the rule, and so test nothing. */
export function numbersOf(given: unknown, fields: CircuitFile['fields'], ofCase: string): Record<string, unknown> {
  const entries = new Map<string, unknown>(Object.entries(given ?? {}))
  return Object.fromEntries(
    fields.map(({ name }) => {
      const field = entries.get(name)
      if (typeof field === 'bigint' || typeof field === 'number') return [name, field]
      if (typeof field === 'string' && /^-?\d{1,100}$/.test(field)) return [name, BigInt(field)]
      const problem = field === undefined ? 'is missing' : 'is not a number'
      throw new UsageError(`The case ${JSON.stringify(ofCase)} never reaches the rule: its field ${name} ${problem}.`)
    }),
  )
}

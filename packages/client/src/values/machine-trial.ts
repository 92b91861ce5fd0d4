/** Tries a call of an application's machine before it is sent, so that a slip in the machine reaches its caller and not the log. */
import { CipherlogError, equalBytes, errorCode, InvariantViolation } from '@cipherlog/core'
import { verdicts } from '@cipherlog/format'
import {
  refusingLoss,
  runCallOrThrow,
  type CallResult,
  type DefinedMachine,
  type MachineDefinition,
} from '@cipherlog/registry'

type Call = Parameters<typeof runCallOrThrow> extends [unknown, ...infer Rest] ? Rest : never

/**
 * @returns the reason for which replicas would reject the call, if there is one.
 * @throws CipherlogError `ERR_MACHINE_INVALID` if the machine is not deterministic, uses promises, or loses data in JSON.
 * @throws InvariantViolation if this host cannot run the machine.
 */
export function tryCall(
  { definition, runners }: DefinedMachine,
  isIsolated: boolean,
  ...call: Call
): { readonly cause: unknown } | undefined {
  const run = (runner: MachineDefinition): CallResult & { readonly cause?: unknown } => {
    try {
      return runCallOrThrow(runner, ...call)
    } catch (cause) {
      if (errorCode(cause) === 'ERR_MACHINE_INVALID' || cause instanceof InvariantViolation) throw cause
      return { verdict: verdicts.command, cause }
    }
  }
  const direct = refusingLoss(runners?.directTrial ?? definition)
  const isolated = isIsolated ? runners?.isolatedTrial : undefined
  const first = run(isolated ?? direct)
  if (first.verdict === verdicts.command) return { cause: first.cause }
  // Promises, and a state before it becomes JSON, can be seen only in this process.
  const second = run(direct)
  if (isolated !== undefined || (first.verdict === second.verdict && equalBytes(stateOf(first), stateOf(second))))
    return undefined
  throw new CipherlogError(
    'ERR_MACHINE_INVALID',
    `The machine is not deterministic: ${call[0].op} has two outcomes for the same state and arguments. Look for a clock, randomness or a variable outside its state.`,
  )
}

const stateOf = ({ record }: CallResult): Uint8Array => record?.[0] ?? new Uint8Array(0)

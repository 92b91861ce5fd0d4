/** Turns what a view reports into warnings, for `cipherlog sql` and for the agent. */
import type { SqlOptions, UnreadableValue } from '@cipherlog/client'
import { describeRecord } from '@cipherlog/client/watch/unreadable'

export interface Tolerance {
  readonly skipUnreadable?: boolean | undefined
  readonly keepMisfits?: boolean | undefined
}

/** @param skipped - begins the warning about a record that has no row. */
export function callbacksOf(
  { skipUnreadable, keepMisfits }: Tolerance,
  skipped: string,
  warn: (message: string) => void,
): Pick<SqlOptions, 'onProblem' | 'onMisfit' | 'onWarning'> {
  return {
    onProblem: skipUnreadable ? (problem) => warn(`${skipped} ${describe(problem)}.`) : undefined,
    onMisfit: keepMisfits ? (problem) => warn(`A row has null for ${describe(problem)}.`) : undefined,
    onWarning: ({ message }) => warn(message),
  }
}

/** It leaves out the record's name, because warnings end up in logs. */
function describe(problem: UnreadableValue): string {
  const { code, details } = problem.error
  const { namespace, columns } = details as { readonly namespace?: string; readonly columns?: readonly string[] }
  const misfits = columns?.map((column) => `the column ${namespace}.${column}`).join(', nor ')
  return `${describeRecord(problem)}: ${misfits === undefined ? code : `it does not fit ${misfits}`}`
}

/** Plans the key event by which the log learns that a namespace has subjects, partitions or expiry. */
import type { CallOptions, Cipherlog } from '@cipherlog/client'
import type { Operator } from '@cipherlog/operator'
import { declarationsSince, type DeclaredFlags } from '@cipherlog/registry'
import type { CheckedNamespace } from '../schema/define-schema.ts'
import type { Task } from './step.ts'

const flags = ['subjects', 'partitions', 'expiry'] as const
const listed = (names: readonly string[]): string => new Intl.ListFormat('en-GB').format(names)

/** Undefined if nothing changes, because each key event aborts the open transactions across groups. */
export function planDeclaration(log: Cipherlog, declared: CheckedNamespace): Task | undefined {
  const { registry } = log.view.current
  if (registry.rulesVersion < declarationsSince) return undefined
  const target = declared.wanted.name
  const before = registry.declarationOf(target)
  const after: DeclaredFlags = {
    subjects: declared.subject !== undefined,
    partitions: declared.partitioned === true,
    expiry: declared.expiresIn !== undefined,
  }
  const added = flags.filter((each) => after[each] && before?.[each] !== true)
  const removed = flags.filter((each) => !after[each] && before?.[each] === true)
  const declare = (given: DeclaredFlags) => (operator: Operator, options: CallOptions) =>
    operator.submit({ type: 'declare', namespace: target, ...given }, options)
  const adding: Task | undefined =
    added.length === 0
      ? undefined
      : {
          action: 'declare',
          target,
          risk: 'safe',
          message: `Record on the log that ${target} has ${listed(added)}. Programs and commands without the schema must then state that in each write.`,
          run: declare({ ...after, ...Object.fromEntries(removed.map((each) => [each, true])) }),
        }
  if (removed.length === 0) return adding
  const removing: Task = {
    action: 'declare',
    target,
    risk: 'destructive',
    message: `Record on the log that ${target} no longer has ${listed(removed)}. Programs and commands without the schema can then omit that unnoticed.`,
    run: declare(after),
  }
  const message = adding === undefined ? removing.message : `${adding.message} ${removing.message}`
  return { ...removing, message, removal: { parts: [adding, removing] } }
}

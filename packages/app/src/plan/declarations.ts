/** Plans the key event by which the log learns that a namespace has subjects, partitions or expiry. */
import type { CallOptions, Cipherlog } from '@cipherlog/client'
import type { Operator } from '@cipherlog/operator'
import { declarationsSince, type DeclaredFlags } from '@cipherlog/registry'
import type { DataOptions } from '../data/check-data.ts'
import type { CheckedNamespace } from '../schema/define-schema.ts'
import type { Task } from './step.ts'

const flags = ['subjects', 'partitions', 'expiry'] as const
const listed = (names: readonly string[]): string => new Intl.ListFormat('en-GB').format(names)

/**
 * Undefined if nothing changes, because each key event aborts the open transactions across groups.
 * @param readsData - false leaves out the search for records that a new subject cannot reach.
 */
export async function planDeclaration(
  log: Cipherlog,
  declared: CheckedNamespace,
  { readsData, ...options }: { readonly readsData: boolean } & Pick<DataOptions, 'signal' | 'onProgress'>,
): Promise<Task | undefined> {
  const { registry } = log.view.current
  if (registry.rulesVersion < declarationsSince) return undefined
  const target = declared.wanted.name
  const before = registry.declarationOf(target)
  const after: DeclaredFlags = {
    subjects: declared.subject !== undefined,
    partitions: declared.partitioned === true,
    expiry: declared.expiresIn !== undefined,
  }
  const wanted = flags.filter((each) => after[each] && before?.[each] !== true)
  const earlier =
    readsData && wanted.includes('subjects')
      ? await (await import('../data/check-data.ts')).findRecordWithoutSubject(log, declared, options)
      : 'none'
  const isLate = earlier !== 'none'
  const added = wanted.filter((each) => !isLate || each !== 'subjects')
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
          run: declare({
            ...after,
            ...Object.fromEntries(removed.map((each) => [each, true])),
            ...(isLate && { subjects: false }),
          }),
        }
  if (removed.length === 0 && !isLate) return adding
  const lack =
    earlier === 'found'
      ? 'lack theirs'
      : 'may lack theirs, because this client has no grant or key to check them, or a value is lost'
  const late = `Record on the log that ${target} has subjects, although earlier records there ${lack}. eraseSubject() and exportSubject() will succeed and miss those records. Only a retention, or the erasure of their names or partitions, removes them.`
  const removal = `Record on the log that ${target} no longer has ${listed(removed)}. Programs and commands without the schema can then omit that unnoticed.`
  const removing: Task = {
    action: 'declare',
    target,
    risk: 'destructive',
    message: [...(isLate ? [late] : []), ...(removed.length > 0 ? [removal] : [])].join(' '),
    run: declare(after),
  }
  const message = adding === undefined ? removing.message : `${adding.message} ${removing.message}`
  return { ...removing, message, removal: { parts: [adding, removing] } }
}

/**
 * Plans what a restore does with the lost key events that changed a setting. Only the last change of each setting counts.
 *
 * Invariant: no repeated setting drops data that the backup's settings would keep.
 */
import { isDeepStrictEqual } from 'node:util'
import { formatDuration } from '@cipherlog/common/units'
import { toHex } from '@cipherlog/core'
import type { KeyOperation } from '@cipherlog/format'
import { declarationsSince, type Registry } from '@cipherlog/registry'
import type { LostEvent } from './lost-events.ts'
import { Draft, keysetName, type RevocationPlan } from './plan.ts'

export type SettingsPlan = Pick<RevocationPlan, 'steps' | 'notRepeated'>

type Operation<T extends KeyOperation['type']> = Extract<KeyOperation, { type: T }>

/** @param rules - the rules version of the new generation. */
export function planSettings(backup: Registry, lost: readonly LostEvent[], rules = backup.rulesVersion): SettingsPlan {
  const draft = new Draft(backup)
  const operations = lost.flatMap(({ operation, signedBy }) => (signedBy === undefined ? [] : [operation]))
  const all = <T extends KeyOperation['type']>(...types: T[]) =>
    operations.filter((each): each is Operation<T> => types.includes(each.type as T))
  for (const each of lastBy(all('setRetention'), ({ namespace }) => namespace)) repeatRetention(draft, each)
  for (const each of lastBy(all('declare'), ({ namespace }) => namespace)) repeatDeclaration(draft, each)
  // After the retentions, because a term cannot exceed one.
  for (const each of lastBy(all('extendPermanence'), ({ namespace }) => namespace)) repeatTerm(draft, each)
  for (const each of lastBy(all('setKeyRules'), ({ keyset }) => toHex(keyset))) repeatKeyRules(draft, each)
  for (const each of lastBy(all('setIndexes'), ({ namespace }) => namespace)) nameIndexes(draft, each)
  nameRules(draft, all('setRules'), rules)
  const groups = all('groups').at(-1)
  if (groups !== undefined && !isDeepStrictEqual(groups, { ...backup.groups, type: 'groups' })) {
    const change =
      backup.groups === undefined
        ? 'Groups were turned on'
        : 'The settings of groups or of their placement were changed'
    draft.giveUp(groups, change, 'Repeat that with `cipherlog cluster groups`.')
  }
  const operators = all('announceOperators', 'setOperators', 'refuseOperators').at(-1)
  if (operators?.type === 'announceOperators') {
    draft.giveUp(
      operators,
      'The recovery set announced new operators',
      'Run `cipherlog operators recover` again, whose delay begins anew.',
    )
  }
  return { steps: draft.steps, notRepeated: draft.notRepeated }
}

const lastBy = <T>(items: readonly T[], keyOf: (item: T) => string): Iterable<T> =>
  new Map(items.map((item) => [keyOf(item), item])).values()

/** A shorter retention may be the mistake that the restore is meant to undo. */
function repeatRetention(draft: Draft, operation: Operation<'setRetention'>): void {
  const { namespace, retention } = operation
  const held = draft.registry.namespace(namespace)
  if (held === undefined) return
  const [before, after] = [held.retention?.keepMs ?? Infinity, retention.keepMs ?? Infinity]
  if (after > before) draft.repeat(operation, `The retention of ${namespace} was lengthened`)
  if (after >= before) return
  draft.giveUp(
    operation,
    `The retention of ${namespace} was shortened to ${after === 0 ? 'the newest values' : formatDuration(after)}`,
    `That would drop data of the backup. If you want that, repeat it with \`cipherlog namespaces keep\`.`,
  )
}

function repeatDeclaration(draft: Draft, operation: Operation<'declare'>): void {
  const { type: _type, namespace, ...flags } = operation
  const { registry } = draft
  if (registry.namespace(namespace) === undefined || isDeepStrictEqual(flags, registry.declarationOf(namespace))) return
  const change = `The subjects, partitions or expiry of ${namespace} were declared`
  if (registry.rulesVersion >= declarationsSince) draft.repeat(operation, change)
  else draft.giveUp(operation, change, 'Raise the rules again, and then run `cipherlog apply`.')
}

function repeatTerm(draft: Draft, operation: Operation<'extendPermanence'>): void {
  const { namespace, permanentMs } = operation
  if ((draft.registry.namespace(namespace)?.permanentMs ?? Infinity) < permanentMs)
    draft.repeat(operation, `The term of the permanent log ${namespace} was extended`)
}

function repeatKeyRules(draft: Draft, operation: Operation<'setKeyRules'>): void {
  const { type: _type, keyset, ...rules } = operation
  const held = draft.registry.keyset(keyset)
  const { setBy: _setBy, since: _since, ...before } = held?.rules ?? {}
  if (held === undefined || isDeepStrictEqual(rules, before)) return
  draft.repeat(operation, `The rotation policy of ${keysetName(draft.registry, keyset)} was changed`)
}

/** The definitions, with the names and keys of the indexes, are sealed values that were lost too. */
function nameIndexes(draft: Draft, operation: Operation<'setIndexes'>): void {
  const { namespace } = operation
  if (draft.registry.namespace(namespace) === undefined) return
  draft.giveUp(
    operation,
    `An index of ${namespace} was created, rebuilt or dropped`,
    `The indexes of the backup apply again, with their old keys. Check \`cipherlog indexes list ${namespace}\`, and repeat the change before clients write.`,
  )
}

function nameRules(draft: Draft, operations: readonly Operation<'setRules'>[], rules: number): void {
  const { rulesVersion, circuits } = draft.registry
  const raised = operations.findLast((each) => each.rulesVersion > rules)
  if (raised !== undefined) {
    draft.giveUp(
      raised,
      `The rules were raised from ${rulesVersion}`,
      `Run \`cipherlog cluster rules ${raised.rulesVersion}\`.`,
    )
  }
  const adding = operations.find((each) =>
    each.circuits?.some((added) => !circuits.some(({ id }) => isDeepStrictEqual(id, added.id))),
  )
  if (adding !== undefined) {
    draft.giveUp(
      adding,
      'Circuits were registered',
      'Repeat that with `cipherlog ceremony register` or `cipherlog circuits register`.',
    )
  }
}

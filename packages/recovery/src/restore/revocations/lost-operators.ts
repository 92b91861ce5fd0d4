/**
 * Joins the lost changes of operators into one. They cannot be repeated one by one, because only the operators of the
 * backup are known to be present, and the first change may remove them.
 */
import { toHex } from '@cipherlog/core'
import { roles, type KeyOperation } from '@cipherlog/format'
import type { LostEvent, Operators } from './lost-events.ts'

type SetOperators = Extract<KeyOperation, { type: 'setOperators' }>

/** Undefined if the lost events have taken nothing from the operators or the recovery set of the backup. */
export function operatorsAfter(
  backup: Operators,
  events: readonly LostEvent[],
): { readonly operation: SetOperators; readonly message: string } | undefined {
  const removed = new Set<string>()
  const possessions = new Map<string, Uint8Array>()
  let last: Operators | undefined
  for (const { operation, signedBy } of events) {
    if (operation.type !== 'setOperators') continue
    last = { quorum: operation.operators, recovery: operation.recovery ?? signedBy!.recovery }
    const staying = keysOf(last)
    for (const key of keysOf(signedBy!)) if (!staying.includes(key)) removed.add(key)
    for (const [role, index, proof] of operation.possessions) {
      const { keys } = role === roles.operator ? operation.operators : operation.recovery!.keys
      possessions.set(toHex(keys[index]!), proof)
    }
  }
  if (last === undefined) return undefined
  // A later generation may have had a removed key back, and a key that is new to the backup needs its proof.
  const known = keysOf(backup)
  const stays = (key: Uint8Array): boolean =>
    !removed.has(toHex(key)) && (known.includes(toHex(key)) || possessions.has(toHex(key)))
  const operators = { ...last.quorum, keys: last.quorum.keys.filter(stays) }
  const recovery = last.recovery && {
    ...last.recovery,
    keys: { ...last.recovery.keys, keys: last.recovery.keys.keys.filter(stays) },
  }
  const gone = known.filter((key) => removed.has(key))
  const isStricter =
    operators.threshold > backup.quorum.threshold ||
    (recovery?.keys.threshold ?? 0) > (backup.recovery?.keys.threshold ?? Infinity) ||
    (recovery?.delayMs ?? 0) > (backup.recovery?.delayMs ?? Infinity)
  if (gone.length === 0 && !isStricter) return undefined
  const proofsOf = (role: typeof roles.operator | typeof roles.recovery, keys: readonly Uint8Array[] = []) =>
    keys.flatMap((key, index): SetOperators['possessions'] =>
      known.includes(toHex(key)) ? [] : [[role, index, possessions.get(toHex(key))!]],
    )
  return {
    operation: {
      type: 'setOperators',
      operators,
      ...(recovery === undefined ? {} : { recovery }),
      possessions: [...proofsOf(roles.operator, operators.keys), ...proofsOf(roles.recovery, recovery?.keys.keys)],
    },
    message: `The operators were changed to ${operators.threshold} of ${operators.keys.length}${gone.length === 0 ? '' : `, without the keys ${gone.join(', ')}`}`,
  }
}

const keysOf = ({ quorum, recovery }: Operators): string[] =>
  [...quorum.keys, ...(recovery?.keys.keys ?? [])].map(toHex)

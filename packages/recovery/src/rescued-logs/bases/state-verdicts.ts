/** Collects the facts for `judgeBody` from the states of a rescue that has begun at bases, and so has not seen the older leaves. */
import type { BodyVerdict, CommandBundle } from '@cipherlog/format'
import { isDiscarded, judgeBody, type BodyFacts } from '@cipherlog/registry'
import { precedes, type Lineage, type RebuiltLog } from '../rebuilt-log.ts'

export interface StoredCommand {
  readonly log: Lineage
  readonly leaf: number
  readonly bundle: CommandBundle
  readonly decided: readonly number[]
  readonly command: number
}

export function judgeByStates(
  { log, leaf, bundle, decided, command }: StoredCommand,
  serving: readonly RebuiltLog[],
  { lifetime, retention }: Pick<BodyFacts, 'lifetime' | 'retention'>,
): BodyVerdict {
  const head = bundle.heads[command]!
  const successors = serving.filter((each) => precedes(log, each))
  return judgeBody(head, {
    canErase: successors.every(({ ledger }) => ledger.erasures.canErase(head)),
    isErased: successors.some(({ ledger }) => ledger.erasures.of(leaf, bundle, [command]).length > 0),
    isDiscarded:
      serving.some(({ ledger }) => isDiscarded(decided[command], ledger.registry.rulesVersion)) ||
      successors.some(({ ledger }) => ledger.locks.isAborted(bundle.generation, leaf)),
    isComplete: successors.length > 0,
    lifetime,
    retention,
    hasGroups: serving.some(({ ledger }) => ledger.role.kind === 'group'),
  })
}

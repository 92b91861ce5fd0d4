/**
 * Plans a key event. The registry checks it against the chain of events. This software must also know the circuits and
 * state machines that it names.
 */
import { encode, RefusedError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { leafKinds, storedKeyEvent, verdicts, type KeyOperation } from '@cipherlog/format'
import { rescueRules } from '@cipherlog/registry'
import type { TransitionEnd } from '@cipherlog/format/policy-chain'
import { checkCircuits, checkKeysOfRules } from '../state/circuits.ts'
import { checkMayBackUp } from '../logs/backup-point.ts'
import type { Proposal } from '../state/entry.ts'
import { afterRestore } from '../logs/lost-group.ts'
import type { Machines } from '../machines/built-in.ts'
import { decodeStored } from '../state/state.ts'
import {
  checkNoBody,
  leafWithoutBody,
  operatorsWork,
  type PlanContext,
  type Planned,
  type PlanMode,
} from './context.ts'
import { stateKeys } from '../state/state-keys.ts'

export function planKeyEvent(
  context: PlanContext,
  proposal: Proposal,
  { logTime, quarantined, admission: isEarly }: PlanMode,
): Planned {
  const { registry, state, seen, machines, quarantines, log, group, generation } = context
  checkNoBody(proposal)
  if (log.kind !== 'root') {
    throw new RefusedError('ERR_OTHER_GROUP', 'Key events belong in the root log; send the event there.')
  }
  // A rescue adds events that groups have followed. The checkpoints and the directory of their time are lost.
  const { signed, isOfRescue = false } = proposal
  const checked = registry.check(signed, {
    logTime,
    isEarly,
    knowsSeen: (checkpoint) => isOfRescue || seen.knows(checkpoint),
  })
  if (checked.kind === 'duplicate') {
    const known = registry.event(checked.number)!
    if (known.generation < generation) {
      throw new RefusedError(
        'ERR_OTHER_GROUP',
        `The key event is already at leaf ${known.leafIndex} of generation ${known.generation}, which has ended; the event is still in effect.`,
        { details: { leaf: known.leafIndex, generation: known.generation } },
      )
    }
    return { outcome: 'duplicate', answer: { leaf: known.leafIndex, digest: sha256(known.signed), verdicts: [] } }
  }
  const { operation, number } = checked.event
  if (operation.type === 'setRules') checkKeysOfRules(operation.circuits ?? [])
  if (!isOfRescue && (operation.type === 'backup' || operation.type === 'announceBackup')) checkMayBackUp(log.directory)
  const changed = operation.type === 'restoreGroup' ? afterRestore(log.directory, registry, operation, logTime) : []
  const digest = sha256(signed)
  if (!quarantined) checkKnown(operation, machines)
  return {
    outcome: 'accepted',
    proofs: [],
    // The leader does not ask whether all nodes know rules 6, because it accepts no peer that lacks them.
    admission:
      operation.type === 'setRules' && operation.rulesVersion !== rescueRules
        ? { ...operatorsWork, rulesVersion: operation.rulesVersion }
        : operatorsWork,
    run: (_proofs, stamp, leafIndex) => {
      const record = { kind: leafKinds.keyEvent, group, ...stamp, digest }
      // The chain does not change, so operators can sign another event with the same number.
      if (quarantined) {
        quarantines.recordQuarantined({ index: stamp.logIndex, digest }, leafIndex)
        return leafWithoutBody(signed, { ...record, verdicts: [verdicts.quarantined] })
      }
      for (const entry of changed) log.directory!.put(entry)
      const applied = { leafIndex, logTime: stamp.logTime }
      registry.apply(checked, applied)
      const stored = { signed, ...applied, ...(generation === 0 ? {} : { generation }) }
      state.put(stateKeys.keyEvent(number), encode(storedKeyEvent, stored))
      return { ...leafWithoutBody(signed, record), keyEventNumber: number }
    },
  }
}

/**
 * Checks that this software knows the circuits and state machines that an operation names.
 * @throws CipherlogError `ERR_RULES_UNKNOWN`, `ERR_MACHINE_UNKNOWN`.
 */
export function checkKnown(operation: KeyOperation, machines: Machines): void {
  if (operation.type === 'setRules') checkCircuits(operation.circuits ?? [])
  if (operation.type === 'createNamespace') machines.require(operation)
}

/** Records the size at the first batch record after a cosigner set's event. The old and the new set must both sign it. */
export function recordTransition(
  { registry, state }: PlanContext,
  transitionSize: number,
  transitionEnd: TransitionEnd,
): void {
  const end = registry.closesBatch ? transitionEnd : undefined
  registry.noteTransition(transitionSize, end)
  const key = stateKeys.keyEvent(registry.cosignerSets.at(-1)!.eventNumber)
  const stored = decodeStored(storedKeyEvent, state.get(key)!)
  state.put(key, encode(storedKeyEvent, { ...stored, transitionSize, ...(end && { end }) }))
}

/**
 * Runs an application's definition as a state machine. Its records have the keys and the format of `kv` values, so
 * splits, merges, snapshots and restores carry them along.
 */
import { encode, equalBytes, tryDecode } from '@cipherlog/core'
import { sealedValueBytesMin, storedValue, suites, verdicts, type CommandHead } from '@cipherlog/format'
import {
  digestOfRecord,
  machineCall,
  runCall,
  runnerFor,
  type DefinedMachine,
  type MachineDefinition,
  type MachineRecord,
} from '@cipherlog/registry'
import { hasExactly } from '../state/head-parts.ts'
import { stateKeys } from '../state/state-keys.ts'
import { readStored } from '../state/state.ts'
import { positionOf } from './kv.ts'
import type { StateMachine } from './state-machine.ts'

/** A machine for nodes, auditors and `log.machine`. */
export type LoadedMachine<Definition extends MachineDefinition = MachineDefinition> = StateMachine &
  DefinedMachine<Definition>

const noRecord = digestOfRecord([new Uint8Array(0), new Uint8Array(0)])

export function machineOf<Definition extends MachineDefinition>(
  definition: Definition,
  code: Uint8Array,
  runners?: DefinedMachine['runners'],
): LoadedMachine<Definition> {
  return {
    definition,
    code,
    runners,
    name: definition.name,
    version: definition.version,
    operations: Object.keys(definition.operations),
    accepts: (head) =>
      head.suite === suites.hpkeXwing &&
      hasExactly(head, ['key', 'envelope', 'args', 'ciphertext']) &&
      head.ciphertext!.bytes >= sealedValueBytesMin,
    costOf: () => 0.1,
    apply(context, head) {
      const { state, namespace, client, logTime } = context
      const before = recordIn(head)
      if (before === undefined) return verdicts.command
      const key = stateKeys.value(namespace.name, head.key!)
      const stored = readStored(state, key, storedValue)?.commitment ?? noRecord
      // An operation trusts its state, so it must never run on one that a client has made up.
      if (!equalBytes(stored, digestOfRecord(before))) return verdicts.changed
      const { verdict, record } = runCall(runnerFor({ definition, code, runners }, namespace), head, client!, logTime)
      if (verdict !== verdicts.applied) return verdict
      if (record === undefined) state.delete(key)
      else state.put(key, encode(storedValue, { ...positionOf(context), commitment: digestOfRecord(record) }))
      return verdict
    },
  }
}

/** The record that a call claims to start from; undefined if the call is malformed. */
function recordIn({ args }: CommandHead): MachineRecord | undefined {
  return tryDecode(machineCall, args!)?.[0]
}

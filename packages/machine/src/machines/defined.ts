/**
 * Runs an application's definition as a state machine. Its records have the keys and the format of `kv` values, so
 * splits, merges, snapshots and restores carry them along.
 */
import { decode, encode, equalBytes } from '@cipherlog/core'
import { sealedValueBytesMin, storedValue, suites, verdicts } from '@cipherlog/format'
import { digestOfRecord, machineCall, runCall, type DefinedMachine, type MachineDefinition } from '@cipherlog/registry'
import { hasExactly } from '../state/command-arguments.ts'
import { stateKeys } from '../state/state-keys.ts'
import { readStored } from '../state/state.ts'
import { positionOf } from './kv.ts'
import { type StateMachine } from './state-machine.ts'

/** A machine for nodes, auditors and `log.machine`. */
export type LoadedMachine<Definition extends MachineDefinition = MachineDefinition> = StateMachine &
  DefinedMachine<Definition>

const noRecord = digestOfRecord([new Uint8Array(0), new Uint8Array(0)])

export function machineOf<Definition extends MachineDefinition>(
  definition: Definition,
  code: Uint8Array,
): LoadedMachine<Definition> {
  return {
    definition,
    code,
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
      const { verdict, record } = runCall(definition, head, client!, logTime)
      if (verdict === verdicts.command) return verdict
      const key = stateKeys.value(namespace.name, head.key!)
      const [before] = decode(machineCall, head.args!)
      const stored = readStored(state, key, storedValue)?.commitment ?? noRecord
      // A refusal also counts only for the present state.
      if (!equalBytes(stored, digestOfRecord(before))) return verdicts.changed
      if (verdict !== verdicts.applied) return verdict
      if (record === undefined) state.delete(key)
      else state.put(key, encode(storedValue, { ...positionOf(context), commitment: digestOfRecord(record) }))
      return verdict
    },
  }
}

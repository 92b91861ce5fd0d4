/**
 * The interface of a state machine. It decides about the commands of a namespace after all general checks: signature,
 * session, grant, epoch, envelope, gate and proof. The built-in machines use the same interface. A machine is
 * deterministic: no clock, no randomness, no I/O.
 */
import type { CommandArguments, CommandBodies, CommandHead, NamespaceDefinition, Verdict } from '@cipherlog/format'
import type { KeyRange } from '@cipherlog/registry'
import type { EnvelopeOwners } from '../state/envelopes.ts'
import type { Transaction } from '../state/state.ts'
import type { ValueMarks } from '../state/value-marks.ts'
import type { Cells } from '../cells/cells.ts'

export interface CommandContext {
  readonly namespace: NamespaceDefinition
  readonly state: Transaction
  readonly cells: Cells
  /** Position of the command: the leaf of its bundle, and its number in the bundle. */
  readonly leaf: number
  readonly command: number
  /**
   * Generation of the leaf. It is stored with data that outlives a generation, because the next one counts leaves from
   * 0 again.
   */
  readonly generation: number
  readonly slicesPerCellMax: number
  readonly logTime: number
  /** For built-in machines. */
  readonly args?: CommandArguments | undefined
  /** For the machine `kv`, under rules that know erasures. */
  readonly envelopes?: Pick<EnvelopeOwners, 'hasSubject' | 'hasErased'> | undefined
  /** For the machine `kv`: an older value of the same name may be stored under an earlier name key. */
  readonly hasEarlierNames?: boolean
  /** For the machine `kv`: a put must state the subject and the expiry that the live value has. */
  readonly refusesOmissions?: boolean
  /** For the machine `kv`. */
  readonly valueMarks?: Pick<ValueMarks, 'isPlain' | 'mark'>
  /** For the machine `kv`: the key range of the log. The state may hold other keys for a while. */
  readonly kept?: KeyRange | undefined
  /** The client that has signed the command, 16 bytes. */
  readonly client?: Uint8Array
  /** For the machine `poll`: the first client of the signer's line, because a client and its successors share one ballot. */
  readonly voter?: Uint8Array | undefined
}

export interface StateMachine {
  /** Name of the machine in namespace definitions. */
  readonly name: string
  readonly version: number
  /**
   * SHA-256 by which the application identifies this code, 32 bytes; built-in machines have none. Namespaces name it,
   * and replicas and auditors run a namespace only under exactly this code.
   */
  readonly code?: Uint8Array
  /** Operations of the machine, without `envelope`. */
  readonly operations: readonly string[]
  /** First rules that allow an operation; absent: all do. */
  readonly operationsSince?: Readonly<Record<string, number>>
  /** Whether head and bodies have the right parts and sizes. Pure; reads no state. */
  accepts(head: CommandHead, namespace: NamespaceDefinition): boolean
  /** Expected time to apply the command, in milliseconds. Admission uses it. */
  costOf(head: CommandHead): number
  /**
   * Applies a checked command. It decides before it writes, because a verdict other than `applied` must leave no write.
   */
  apply(context: CommandContext, head: CommandHead, bodies: CommandBodies): Verdict
}

/** Whether the machine knows an operation under these rules. */
export function knowsOperation(
  { operations, operationsSince }: StateMachine,
  operation: string,
  rulesVersion: number,
): boolean {
  return operations.includes(operation) && rulesVersion >= (operationsSince?.[operation] ?? 1)
}

/** Positions of commands. A log's generation is above those of its predecessors, so one order holds for all that it inherits. */
import type { StoredErasure } from '@cipherlog/format'

/** A position in a log, in the form that the state stores. */
export function positionOf({ generation }: { readonly generation: number }, leaf: number, command = 0): StoredErasure {
  return generation === 0 ? { leaf, command } : { generation, leaf, command }
}

/** Whether `a` comes after `b`. */
export function isAfter(a: StoredErasure, b: StoredErasure): boolean {
  return ((a.generation ?? 0) - (b.generation ?? 0) || a.leaf - b.leaf || a.command - b.command) > 0
}

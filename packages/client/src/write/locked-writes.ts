/**
 * Writes that have met the lock of a transaction. No writer waits on the log, so such a write is rejected at once, and its
 * bundler sends it again after a pause.
 *
 * Invariant: a later write of the same key does not overtake it. Writes of other keys do.
 */
import { doubledPause, toHex, type Random } from '@cipherlog/core'
import type { Command } from './seal-bundle.ts'

/** A group takes no new checks of a key for a second after a write has met one, so the write must return sooner. */
const pauseMsMax = 500

/** A random pause that grows with the attempts, so that callers who have met each other part. */
export function conflictPauseMs(attempts: number, random: Random): number {
  return Math.ceil((doubledPause(2, pauseMsMax, attempts) * (1 + random.bytes(1)[0]!)) / 256)
}

/**
 * The units of a queue that may be sent, in their order.
 * @param held - units of the queue that wait to be sent again.
 */
export function notBehindHeld<Unit extends { readonly commands: readonly Command[] }>(
  queue: readonly Unit[],
  held: Pick<ReadonlySet<Unit>, 'has'>,
): Unit[] {
  const [free, waiting] = [new Array<Unit>(), new Set<string>()]
  for (const unit of queue) {
    const keys = unit.commands.flatMap(keyOf)
    if (!held.has(unit) && !keys.some((key) => waiting.has(key))) free.push(unit)
    // Later commands may name an envelope that is not on the log yet.
    else if (!held.has(unit) && unit.commands.some((each) => 'head' in each && each.head.op === 'envelope')) break
    else for (const key of keys) waiting.add(key)
  }
  return free
}

function keyOf(command: Command): string[] {
  const [{ namespace }, key] =
    'template' in command ? [command.template, command.key] : [command.head, command.head.key]
  return key === undefined ? [] : [`${namespace} ${toHex(key)}`]
}

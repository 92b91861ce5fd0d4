/**
 * A local copy that names its own writer (docs/coding/merging.md).
 *
 * Invariant: a writer's name belongs to one copy in one process. It is never saved for reuse, because a saved state can be older
 * than the last sync, and its writer would then give the same numbers to other changes.
 */
import type { Kv, UpdateOptions } from '@cipherlog/client'
import { systemRandom, toHex } from '@cipherlog/core'
import { checkArgument } from '@cipherlog/value/arguments'
import { checkedName, isSameValue, type Value } from '@cipherlog/value/content'
import { kindOf } from '@cipherlog/value/realm'
import type { Mergeable } from './mergeable.ts'
import { mergeInto } from './sync.ts'

/** A copy of a mergeable value, which can be changed offline. */
export interface Copy<State> {
  /** A plain value. Save it, and pass it to `createCopy` after a restart, to keep the changes that were not synced. */
  readonly state: State
  /**
   * Changes the copy, and returns its new state.
   * @param change - gets the state and the name of this copy's writer, and returns the new state. It must be synchronous.
   */
  change(change: (state: State, writer: string) => State): State
  /**
   * Merges the copy with the value of a name, as the function `sync` does, and returns the copy's new state. Changes that are
   * made meanwhile stay in the copy, and the next call stores them.
   * @throws TypeError if the copy has synced with another name; CipherlogError `ERR_NOT_FOUND` if that value is gone since,
   *   even if another has taken its place.
   *   A copy from a saved state also fails so if the name has had any value, and has none now.
   */
  sync(values: Kv<State>, name: string, options?: UpdateOptions): Promise<State>
}

/** Among 100,000 names, two are equal with a probability below 2^-31. Each byte takes two in the value. */
const writerBytes = 8

/**
 * Makes a copy with a new random writer name. If the copy changes anything, that name stays in the value for ever, so make one
 * copy for each start of a program, and not for each change.
 * @param type - such as `set`.
 * @param saved - the `state` of an earlier copy. Default: the empty state.
 */
export function createCopy<State>(type: Mergeable<State>, saved: State = type.empty): Copy<State> {
  checkArgument('merge of the type of createCopy()', type.merge, 'function')
  const writer = toHex(systemRandom.bytes(writerBytes))
  let state = saved
  let target: string | undefined
  let known: State | undefined
  const isRestored = !isSameValue(saved as Value, type.empty as Value)
  return {
    get state() {
      return state
    },
    change(change) {
      checkArgument('the argument of change()', change, 'function')
      const changed = change(state, writer)
      if (changed === undefined || kindOf(changed) === 'Promise')
        throw new TypeError('the function of change() must return the new state, and cannot be async')
      return (state = changed)
    },
    async sync(values, name, options) {
      const wanted = JSON.stringify([values.namespace, values.partition, checkedName(name)])
      if ((target ??= wanted) !== wanted)
        throw new TypeError('this copy has the items of another name; create one copy for each name')
      // A saved state does not say whether it was ever stored, but the log does.
      const hadValue = () =>
        known !== undefined ||
        (isRestored && values.isGone(name, { timeoutMs: options?.timeoutMs, signal: options?.signal }))
      const merged = await mergeInto({ values, name, hadValue, known }, type, state, options)
      if (!isSameValue(merged as Value, type.empty as Value)) known = merged
      return (state = type.merge(merged, state))
    },
  }
}

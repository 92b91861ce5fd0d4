/** Joins a copy that was changed offline with the one on the log. */
import { equalBytes } from '@cipherlog/core'
import { rulesVersionMax } from '@cipherlog/registry'
import { encodeContent, type Sealable, type Value } from '../model/content.ts'
import type { Kv } from '../values/kv.ts'
import type { UpdateOptions } from '../write/update-options.ts'
import type { Mergeable } from './mergeable.ts'

/**
 * Merges a local copy into the value of a name, and returns the merged state. The log keeps it for the other writers,
 * who merge it into their own copies. If others write concurrently, the merge is retried. To read only, pass the empty
 * state.
 * @param type - the type of the copy, such as `merging.set`.
 * @param options - as for `Kv.update`: the value keeps its subject and its expiry unless others are given.
 * @throws as `Kv.get` and `Kv.put`. The copy is then not on the log, and can be passed again.
 */
export async function sync<State>(
  values: Kv<State>,
  name: string,
  { empty, merge }: Mergeable<State>,
  copy: State = empty,
  options: UpdateOptions = {},
): Promise<State> {
  const bytesOf = (state: State): Uint8Array => encodeContent(name, state as Value, rulesVersionMax)
  let merged = copy
  const change = (there: State | undefined): Sealable<State> | undefined => {
    merged = there === undefined ? copy : merge(there, copy)
    return equalBytes(bytesOf(merged), bytesOf(there ?? empty)) ? undefined : (merged as Sealable<State>)
  }
  await values.update(name, change, options)
  return merged
}

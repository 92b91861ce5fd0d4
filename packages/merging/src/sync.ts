/** Joins a copy that was changed offline with the one on the log. */
import type { Kv, UpdateOptions } from '@cipherlog/client'
import { CipherlogError } from '@cipherlog/core'
import { isSameValue, type Sealable, type Value } from '@cipherlog/value/content'
import type { Mergeable } from './mergeable.ts'

/**
 * Merges a local copy into the value of a name, and returns the merged state. The log keeps it for the other writers,
 * who merge it into their own copies. If others write concurrently, the merge is retried. To read only, pass the empty
 * state.
 *
 * Prefer `createCopy`, which names its own writer. If you choose the writers' names, save the state after each change and before you
 * sync it, and never continue from an older one. A reused name loses changes: a set or map notices only some reuses, a tally or
 * balance keeps the larger count without an error, and a register can miss a conflict.
 * @param type - the type of the copy, such as `merging.set`.
 * @param options - as for `Kv.update`: the value keeps its subject and its expiry unless others are given.
 * @throws CipherlogError `ERR_WRITER_REUSED` if the type sees that two copies have used one writer name. Nothing is written.
 * @throws as `Kv.get` and `Kv.put`. The copy is then not on the log, and can be passed again.
 */
export async function sync<State>(
  values: Kv<State>,
  name: string,
  type: Mergeable<State>,
  copy: State = type.empty,
  options: UpdateOptions = {},
): Promise<State> {
  return mergeInto({ values, name }, type, copy, options)
}

interface Target<State> {
  readonly values: Kv<State>
  readonly name: string
  /** Is asked if the name has no value. If true, the copy must not bring that value back. */
  readonly hadValue?: () => boolean | Promise<boolean>
  /** A state that the name has had. A value that is neither a later nor an earlier form of it has taken the place of that one. */
  readonly known?: State | undefined
}

/** As {@link sync}. */
export async function mergeInto<State>(
  { values, name, hadValue, known }: Target<State>,
  { empty, merge, reusedWriter }: Mergeable<State>,
  copy: State,
  options: UpdateOptions = {},
): Promise<State> {
  const contains = (a: State, b: State): boolean => isSameValue(merge(a, b) as Value, merge(a, a) as Value)
  let merged = copy
  const change = async (there: State | undefined): Promise<Sealable<State> | undefined> => {
    if (there === undefined && (await hadValue?.()) === true) throw valueGone(values.namespace)
    if (there !== undefined && known !== undefined && !contains(there, known)) {
      // A restore or an undo sets a value back, and the copy then repairs it.
      if (contains(empty, there) || !contains(known, there)) throw valueGone(values.namespace)
    }
    const writer = there === undefined ? undefined : reusedWriter?.(there, copy)
    if (writer !== undefined) throw writerReused(values.namespace, writer)
    merged = there === undefined ? copy : merge(there, copy)
    return isSameValue(merged as Value, (there ?? empty) as Value) ? undefined : (merged as Sealable<State>)
  }
  await values.update(name, change, options)
  return merged
}

/** The writer's name is part of the encrypted value, so the message does not quote it. */
function writerReused(namespace: string, writer: string): CipherlogError {
  const message = `This copy and the value in ${namespace} have different changes under one writer's name and number, so a merge would lose data. Nothing was written. A restarted program is another writer: repeat the change in a copy from createCopy().`
  return new CipherlogError('ERR_WRITER_REUSED', message, { details: { namespace, writer } })
}

function valueGone(namespace: string): CipherlogError {
  const message = `The value in ${namespace} to which this copy belongs is gone. Nothing was written. If it was erased, begin again with createCopy(type). If a restore or an undo has removed it, store this copy's state with sync(values, name, type, copy.state).`
  return new CipherlogError('ERR_NOT_FOUND', message, { details: { namespace } })
}

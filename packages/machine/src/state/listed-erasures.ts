/**
 * Erasures with which a log begins. A restore would bring back what was erased after the backup. So operators list that, and the
 * log that goes on from the backup erases it with its first leaf. Everything in the state is older than these erasures.
 */
import { encode, toHex, utf8 } from '@cipherlog/core'
import { storedErasure, suites, type ListedErasures, type StoredErasure } from '@cipherlog/format'
import { routingKeyOf, rangeContains, type KeyRange, type Registry } from '@cipherlog/registry'
import { envelope } from './envelopes.ts'
import { eraseEnvelope, positionOf } from './erasures.ts'
import { stateKeys } from './state-keys.ts'
import { decodeStored, mapKey, type State } from './state.ts'

/** First letters of the records of erased keys, and of the envelopes of subjects. */
const letters = { erasures: utf8('z'), subjects: utf8('y') }

/** A log that begins. */
interface BeginningLog {
  readonly generation: number
  /** Places that it serves. The root log of a cluster with many logs has none. */
  readonly range: KeyRange | undefined
}

/** Carries out the listed erasures in the state with which a log begins. */
export async function eraseListed(
  state: State,
  listed: ListedErasures | undefined,
  log: BeginningLog,
  registry: Pick<Registry, 'namespaces'>,
): Promise<void> {
  const { range } = log
  if (listed === undefined || range === undefined) return
  const place = positionOf(log, 0)
  const record = encode(storedErasure, place)
  // An application's own machine may have records under the same keys, and keeps them.
  const sealed = registry.namespaces().filter((each) => each.suite === suites.hpkeXwing && !each.application)
  const names = new Set(sealed.flatMap(({ name, machine }) => (machine === 'kv' ? [name] : [])))
  const keysets = new Set(sealed.map(({ keyset }) => toHex(keyset)))
  let isAny = false
  for (const [namespace, key] of listed.names) {
    if (!names.has(namespace) || !rangeContains(range, routingKeyOf(namespace, key))) continue
    state.delete(stateKeys.value(namespace, key))
    state.put(stateKeys.erasure(namespace, key), record)
    isAny = true
  }
  for (const id of await envelopesOf(state, listed.subjects, keysets)) {
    eraseEnvelope(state, id, place)
    isAny = true
  }
  if (isAny) state.put(stateKeys.newestErasure, record)
}

async function envelopesOf(
  state: State,
  subjects: readonly Uint8Array[],
  keysets: ReadonlySet<string>,
): Promise<Uint8Array[]> {
  const wanted = new Set(subjects.map(mapKey))
  const found: Uint8Array[] = []
  if (wanted.size === 0) return found
  for await (const [key] of state.iterate(letters.subjects)) {
    const [keyset, subject] = [key.subarray(1, 17), key.subarray(18, -32)]
    if (wanted.has(mapKey(subject)) && keysets.has(toHex(keyset))) found.push(key.slice(-32))
  }
  return found
}

/** Keys and ids of envelopes that a log has erased with its first leaf. */
export async function* erasedAtStart(
  state: Pick<State, 'get' | 'iterate'>,
  log: Pick<BeginningLog, 'generation'>,
): AsyncGenerator<{ readonly key: Uint8Array } | { readonly envelope: Uint8Array }> {
  const first = positionOf(log, 0)
  const isFirst = ({ generation, leaf }: StoredErasure): boolean => generation === first.generation && leaf === 0
  for await (const [record, value] of state.iterate(letters.erasures)) {
    if (isFirst(decodeStored(storedErasure, value))) yield { key: record.slice(record.indexOf(0) + 1) }
  }
  for await (const [record] of state.iterate(letters.subjects)) {
    const id = record.slice(-32)
    const erased = envelope(state, id)?.erased
    if (erased !== undefined && isFirst(erased)) yield { envelope: id }
  }
}

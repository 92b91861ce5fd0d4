/**
 * The numbers of appends (rules 8). Each routing key of a built-in `log` has a counter, which moves with it between groups.
 *
 * Invariants: a counter never falls within a log, and outlasts erasures and retention. Numbers follow from heads and verdicts
 * alone, so an auditor without bodies computes them too.
 */
import { encode, equalBytes } from '@cipherlog/core'
import { appendOperation, verdicts, type CommandHead } from '@cipherlog/format'
import { storedAppendCounter, type StoredAppendCounter } from '@cipherlog/format/state'
import { countOperation, numberedAppendsSince, numbersAppends, routingKeyOf, type Registry } from '@cipherlog/registry'
import { stateKeys } from './state-keys.ts'
import { mapKey, readStored, type State } from './state.ts'

interface CounterContext {
  readonly state: Pick<State, 'get' | 'put'>
  readonly registry: Pick<Registry, 'namespace' | 'isNumberedFromStart' | 'rulesVersion'>
}

/** A counter while a bundle is numbered. */
interface OpenCounter {
  readonly key: Uint8Array
  readonly isPermanent: boolean
  count: number
  isRaised: boolean
}

type Routed = Pick<CommandHead, 'namespace' | 'key'>

/**
 * Raises the counters by the applied appends of a bundle, with one read and one write for each routing key.
 * @returns the field `numbers` of its leaf record.
 */
export function numberAppends(
  context: CounterContext,
  heads: readonly CommandHead[],
  decided: readonly number[],
  logTime: number,
): number[] | undefined {
  const { state, registry } = context
  if (registry.rulesVersion < numberedAppendsSince) return undefined
  const counters = new Map<string, OpenCounter>()
  let numbers: number[] | undefined
  let last: { readonly head: CommandHead; readonly counter: OpenCounter | undefined } | undefined
  for (let command = 0; command < heads.length; command++) {
    const head = heads[command]!
    const isAppend = head.op === appendOperation
    if (decided[command] !== verdicts.applied || !(isAppend || head.op === countOperation)) continue
    // Successive appends mostly have the same partition.
    if (last === undefined || !haveSameCounter(last.head, head)) last = { head, counter: open(context, head, counters) }
    const { counter } = last
    if (counter === undefined) continue
    if (isAppend) counter.count++
    counter.isRaised ||= isAppend
    numbers ??= new Array<number>(heads.length).fill(0)
    numbers[command] = counter.count
  }
  for (const { key, count, isRaised, isPermanent } of counters.values()) {
    if (isRaised) state.put(key, encode(storedAppendCounter, { count, lastAt: isPermanent ? logTime : undefined }))
  }
  return numbers
}

/** Undefined until the first numbered append under the routing key. */
export function storedCounterOf(state: Pick<State, 'get'>, routed: Routed): StoredAppendCounter | undefined {
  return readStored(state, keyOf(routed), storedAppendCounter)
}

export function haveSameCounter(a: Routed, b: Routed): boolean {
  if (a.namespace !== b.namespace) return false
  return a.key === undefined || b.key === undefined ? a.key === b.key : equalBytes(a.key, b.key)
}

const keyOf = ({ namespace, key }: Routed): Uint8Array => stateKeys.appendCounter(routingKeyOf(namespace, key))

/** Undefined in a namespace of another machine. */
function open(
  { state, registry }: CounterContext,
  head: CommandHead,
  counters: Map<string, OpenCounter>,
): OpenCounter | undefined {
  const namespace = registry.namespace(head.namespace)
  if (!numbersAppends(namespace, registry.rulesVersion)) return undefined
  const key = keyOf(head)
  const name = mapKey(key)
  let counter = counters.get(name)
  if (counter === undefined) {
    // An older log may have appends without a number, so none of its appends gets the number that proves a first event.
    const first = registry.isNumberedFromStart(head.namespace) ? 0 : 1
    const count = readStored(state, key, storedAppendCounter)?.count ?? first
    counters.set(name, (counter = { key, isPermanent: namespace!.permanentMs !== undefined, count, isRaised: false }))
  }
  return counter
}

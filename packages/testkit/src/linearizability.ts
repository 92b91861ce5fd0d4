/**
 * Checks recorded histories of concurrent clients for linearizability (M. P. Herlihy, J. M. Wing, "Linearizability",
 * 1990). There must be one order of all operations in which a single copy would have given the same answers. An
 * operation that ended before another began must come first.
 *
 * The search is Wing and Gong's with Lowe's memory of configurations (G. Lowe, "Testing for linearizability", 2017), as
 * in Knossos and Porcupine. Two partial orders with the same operations and the same state are equivalent. A history
 * over many keys is linearizable if that of each key is, so each is checked by itself.
 *
 * Invariant: an operation without a known end may take effect at any time after its call, or never.
 */
import { hash } from 'node:crypto'

/** One operation as its client saw it. */
export interface Operation<Input, Output> {
  /** For the report. */
  readonly client: string
  readonly input: Input
  /** Undefined if it is unknown whether the operation took effect. */
  readonly output: Output | undefined
  /** Any clock that all clients share. Operations with a common moment are concurrent. */
  readonly calledAt: number
  /** Ignored if there is no output. */
  readonly returnedAt: number
}

/** The behaviour of a single copy. */
export interface Model<State, Input, Output> {
  readonly initial: State
  /** The state after an operation; undefined if this answer is impossible. Without `output`, any answer is possible. */
  step(state: State, input: Input, output: Output | undefined): State | undefined
  /** Equal for equal states only. */
  keyOf(state: State): string
}

export type LinearizabilityVerdict<Input, Output> =
  | { readonly linearizable: true }
  | {
      readonly linearizable: false
      /** The longest order that was found. */
      readonly order: readonly Operation<Input, Output>[]
      /** Operations that fit nowhere after it. Look at the one that ended first. */
      readonly stuck: readonly Operation<Input, Output>[]
    }

/** A call or a return that is not ordered yet. */
interface Event {
  /** Position of its operation in the history. */
  readonly of: number
  /** For a call: its return, if there was one. */
  readonly returns: Event | undefined
  readonly isCall: boolean
  previous: Event | undefined
  next: Event | undefined
}

/**
 * Looks for an order.
 * @param options.configurationsMax - default 5,000,000; about 100 bytes each.
 * @throws RangeError if the search needs more. Record shorter histories or more keys.
 */
export function checkLinearizable<State, Input, Output>(
  model: Model<State, Input, Output>,
  history: readonly Operation<Input, Output>[],
  { configurationsMax = 5_000_000 }: { readonly configurationsMax?: number } = {},
): LinearizabilityVerdict<Input, Output> {
  const head = eventsOf(history)
  let unfinished = history.filter(({ output }) => output !== undefined).length
  const ordered = new Uint32Array(Math.ceil(history.length / 32))
  const seen = new Set<string>()
  const path: { readonly event: Event; readonly before: State }[] = []
  let longest: readonly number[] = []
  let state = model.initial

  for (let event = head.next; unfinished > 0;) {
    if (event?.isCall === true) {
      const { input, output } = history[event.of]!
      const after = model.step(state, input, output)
      if (after !== undefined) {
        flip(ordered, event.of)
        const configuration = `${hash('sha256', ordered, 'base64')} ${model.keyOf(after)}`
        if (!seen.has(configuration)) {
          if (seen.size === configurationsMax) {
            throw new RangeError(`${configurationsMax} configurations did not decide a history of ${history.length}`)
          }
          seen.add(configuration)
          path.push({ event, before: state })
          state = after
          lift(event)
          if (output !== undefined) unfinished--
          event = head.next
          continue
        }
        flip(ordered, event.of)
      }
      event = event.next
      continue
    }
    // An operation has ended and could not be placed before its end.
    if (path.length > longest.length) longest = path.map((step) => step.event.of)
    const last = path.pop()
    if (last === undefined) return failure(history, longest)
    state = last.before
    flip(ordered, last.event.of)
    unlift(last.event)
    if (history[last.event.of]!.output !== undefined) unfinished++
    event = last.event.next
  }
  return { linearizable: true }
}

/** A list of calls and returns in order of time, after a sentinel. At one moment, calls come first. */
function eventsOf(history: readonly Operation<unknown, unknown>[]): { next: Event | undefined } {
  const timed: { readonly at: number; readonly event: Event }[] = []
  history.forEach(({ calledAt, returnedAt, output }, of) => {
    if (!(calledAt <= returnedAt)) throw new RangeError(`operation ${of} returned before it was called`)
    const link = { previous: undefined, next: undefined }
    const returns = output === undefined ? undefined : { of, returns: undefined, isCall: false, ...link }
    timed.push({ at: calledAt, event: { of, returns, isCall: true, ...link } })
    if (returns !== undefined) timed.push({ at: returnedAt, event: returns })
  })
  timed.sort((a, b) => a.at - b.at || Number(b.event.isCall) - Number(a.event.isCall))
  const head: Event = { of: -1, returns: undefined, isCall: false, previous: undefined, next: undefined }
  let last = head
  for (const { event } of timed) {
    last.next = event
    event.previous = last
    last = event
  }
  return head
}

function flip(bits: Uint32Array, at: number): void {
  bits[at >> 5]! ^= 1 << (at & 31)
}

/** Takes an operation out of the list. */
function lift(call: Event): void {
  for (const event of call.returns === undefined ? [call] : [call, call.returns]) {
    event.previous!.next = event.next
    if (event.next !== undefined) event.next.previous = event.previous
  }
}

/** Puts it back; in the reverse order of {@link lift}. */
function unlift(call: Event): void {
  for (const event of call.returns === undefined ? [call] : [call.returns, call]) {
    event.previous!.next = event
    if (event.next !== undefined) event.next.previous = event
  }
}

function failure<Input, Output>(
  history: readonly Operation<Input, Output>[],
  longest: readonly number[],
): LinearizabilityVerdict<Input, Output> {
  const placed = new Set(longest)
  const left = history.filter((_, at) => !placed.has(at))
  const firstEnd = Math.min(...left.filter(({ output }) => output !== undefined).map(({ returnedAt }) => returnedAt))
  const stuck = left.filter(({ calledAt }) => calledAt <= firstEnd).sort((a, b) => a.returnedAt - b.returnedAt)
  return { linearizable: false, order: longest.map((at) => history[at]!), stuck }
}

// Registers

export type RegisterInput = { readonly type: 'put'; readonly value: string } | { readonly type: 'get' }
/** For a put: `{}`. */
export interface RegisterOutput {
  readonly value?: string | undefined
}
export type RegisterOperation = Operation<RegisterInput, RegisterOutput>

/** One value, none at first. */
export const registerModel: Model<{ readonly value: string | undefined }, RegisterInput, RegisterOutput> = {
  initial: { value: undefined },
  step(state, input, output) {
    if (input.type === 'put') return { value: input.value }
    return output === undefined || output.value === state.value ? state : undefined
  },
  keyOf: ({ value }) => (value === undefined ? '' : `=${value}`),
}

/**
 * Checks the history of one register. It leaves out gets without an answer, and puts with an unknown outcome that no
 * client has read. They cannot change the result, and each would double the search.
 */
export function checkRegister(
  history: readonly RegisterOperation[],
): LinearizabilityVerdict<RegisterInput, RegisterOutput> {
  const got = new Set(history.map(({ input, output }) => (input.type === 'get' ? output?.value : undefined)))
  const telling = history.filter(
    ({ input, output }) => output !== undefined || (input.type === 'put' && got.has(input.value)),
  )
  return checkLinearizable(registerModel, telling)
}

// Logs

export type LogInput = { readonly type: 'append'; readonly value: string } | { readonly type: 'read' }
export type LogOutput =
  /** For an append: number of entries before it. */
  | { readonly position: number }
  /** For a read: all entries. */
  | { readonly values: readonly string[] }
export type LogOperation = Operation<LogInput, LogOutput>

/** A log by its length and a hash chain of its values. A copy of the values in each state would take quadratic memory. */
interface LogState {
  readonly length: number
  readonly digest: string
}

const emptyLog: LogState = { length: 0, digest: '' }

const appended = ({ length, digest }: LogState, value: string): LogState => ({
  length: length + 1,
  digest: hash('sha256', JSON.stringify([digest, value]), 'base64'),
})

/** Values in the order in which they were appended. */
export const logModel: Model<LogState, LogInput, LogOutput> = {
  initial: emptyLog,
  step(state, input, output) {
    if (input.type === 'append') {
      if (output !== undefined && !('position' in output && output.position === state.length)) return undefined
      return appended(state, input.value)
    }
    if (output === undefined) return state
    const same = 'values' in output && output.values.length === state.length
    return same && output.values.reduce(appended, emptyLog).digest === state.digest ? state : undefined
  },
  keyOf: ({ digest }) => digest,
}

// Reports

/** One line for each operation, in the order given. */
export function showOperations(operations: readonly Operation<unknown, unknown>[]): string {
  return operations
    .map(({ client, input, output, calledAt, returnedAt }) => {
      const end = output === undefined ? 'no answer' : `${returnedAt.toFixed(3)} ${JSON.stringify(output)}`
      return `${client}: ${JSON.stringify(input)}, called ${calledAt.toFixed(3)}, ${end}`
    })
    .join('\n')
}

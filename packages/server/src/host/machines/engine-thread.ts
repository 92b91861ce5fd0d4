/**
 * The thread in which all isolated machines of a program run. `engine-caller.ts` is its other end.
 *
 * Invariant: an answer has an `error` only if every host gives that error too. A fault of this host is a `failure`.
 */
import { workerData, type MessagePort } from 'node:worker_threads'
import { errorCode } from '@cipherlog/core'
import type { CallFacts, OutcomeAsJson } from '@cipherlog/registry'
import { isolate, type Isolate } from './isolation.ts'
import { withTimeLimit } from './time-limit.ts'

export interface EngineThreadData {
  readonly calls: MessagePort
  readonly loads: MessagePort
  /** Its only element counts the calls that the thread has answered. */
  readonly answered: Int32Array
  /** Its only element becomes 1 when the thread has ended. */
  readonly ended: Int32Array
}

export interface EngineLoad {
  readonly script: string
  readonly reply: MessagePort
}

/** States and arguments are JSON, because a message with nested values would need the caller's stack. */
export interface EngineCall {
  readonly machine: number
  readonly isTrial: boolean
  readonly op: string
  readonly state: string
  readonly args: string
  readonly facts: CallFacts
}

/** A message would drop the name and the code of an error. */
export interface PlainError {
  readonly name: string
  readonly message: string
  readonly code: string | undefined
}

type Failure = { readonly failure: PlainError }
export type LoadAnswer = { readonly machine: number; readonly problem: PlainError | undefined } | Failure
export type CallAnswer = { readonly outcome: OutcomeAsJson } | { readonly error: PlainError } | Failure

const { calls, loads, answered } = workerData as EngineThreadData
const machines: Isolate[] = []

loads.on('message', ({ script, reply }: EngineLoad) => {
  void isolate(script)
    .then(
      (loaded): LoadAnswer => ({
        machine: machines.push(loaded) - 1,
        problem: loaded.problem && plain(loaded.problem),
      }),
      (error: unknown): LoadAnswer => ({ failure: plain(error) }),
    )
    .then((answer) => reply.postMessage(answer))
})

calls.on('message', (call: EngineCall) => {
  let answer: CallAnswer
  try {
    answer = run(call)
  } catch (error) {
    answer = { failure: plain(error) }
  }
  calls.postMessage(answer)
  Atomics.add(answered, 0, 1)
  Atomics.notify(answered, 0)
})

function run({ machine, isTrial, op, state, args, facts }: EngineCall): CallAnswer {
  // Only this step asks the host for memory.
  const fresh = machines[machine]!.reset()
  const apply = isTrial ? withTimeLimit(fresh) : fresh
  try {
    const {
      refuse,
      remove,
      state: next,
    } = Object(apply(op, parse(state), parse(args), facts)) as Record<string, unknown>
    return { outcome: { refuse: JSON.stringify(refuse), remove: JSON.stringify(remove), state: JSON.stringify(next) } }
  } catch (error) {
    // A trap is the same on every host. So is the end of this thread's stack, which only an endless recursion reaches.
    return { error: plain(error) }
  }
}

function parse(json: string): unknown {
  return json === '' ? undefined : JSON.parse(json)
}

function plain(error: unknown): PlainError {
  const { name, message } = error as Error
  // A machine can throw an object whose name is no text.
  return { name: typeof name === 'string' ? name : 'Error', message, code: errorCode(error) }
}

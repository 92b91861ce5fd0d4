/**
 * Runs machines in a thread with a large stack, and waits for each call. QuickJS counts only the stack in its own memory, but its
 * recursion also takes the host's, by an amount that depends on V8's compiler. On a usual stack, the host's limit would come first.
 *
 * Invariant: a fault of the thread is an `InvariantViolation`, which never becomes a verdict.
 */
import { once } from 'node:events'
import { MessageChannel, receiveMessageOnPort, Worker } from 'node:worker_threads'
import { CipherlogError, InvariantViolation } from '@cipherlog/core'
import type { OutcomeAsJson } from '@cipherlog/registry'
import type { CallAnswer, EngineCall, EngineLoad, EngineThreadData, LoadAnswer, PlainError } from './engine-thread.ts'

export interface IsolatedMachine {
  /**
   * @throws the operation's exception; CipherlogError `ERR_MACHINE_INVALID` if it is not deterministic; InvariantViolation if the
   * host has failed.
   */
  readonly call: (call: Omit<EngineCall, 'machine'>) => OutcomeAsJson
  /** Why the module cannot be loaded in isolation. Every call then fails with this error. */
  readonly problem: Error | undefined
}

let load: ((script: string) => Promise<IsolatedMachine>) | undefined
/** The thread never frees a machine, and calls leave nothing behind, so equal modules share one. */
const loaded = new Map<string, IsolatedMachine>()

/** @throws CipherlogError `ERR_MACHINE_INVALID` if this host cannot run the engine as other hosts do. */
export async function isolateInThread(script: string): Promise<IsolatedMachine> {
  try {
    const machine = loaded.get(script) ?? (await (load ??= startThread())(script))
    loaded.set(script, machine)
    return machine
  } catch (cause) {
    if (cause instanceof CipherlogError) throw cause
    throw new CipherlogError(
      'ERR_MACHINE_INVALID',
      `The engine for state machines did not start (${String(cause)}). It needs a worker thread and the files of the package, so mark cipherlog as external in a bundle.`,
      { cause },
    )
  }
}

function startThread(): (script: string) => Promise<IsolatedMachine> {
  const [calls, loads] = [new MessageChannel(), new MessageChannel()]
  const answered = new Int32Array(new SharedArrayBuffer(4))
  const ended = new Int32Array(new SharedArrayBuffer(4))
  let [sent, loading] = [0, 0]
  // The sources end in .ts, the built package in .js.
  const file = import.meta.url.endsWith('.ts') ? './engine-watcher.ts' : './engine-watcher.js'
  // The process's own options (a script by --eval, a debugger) must not apply to the thread.
  const worker = new Worker(new URL(file, import.meta.url), {
    name: 'cipherlog-machines-watcher',
    execArgv: [],
    workerData: { calls: calls.port2, loads: loads.port2, answered, ended } satisfies EngineThreadData,
    transferList: [calls.port2, loads.port2],
  })
  const failed = new Promise<never>((_resolve, reject) => worker.once('error', reject))

  function call(request: EngineCall): OutcomeAsJson {
    calls.port1.postMessage(request)
    sent = (sent + 1) | 0
    for (;;) {
      const count = Atomics.load(answered, 0)
      if (Atomics.load(ended, 0) === 1)
        throw hostFailure('its thread has ended, probably because --max-old-space-size is too low')
      if (count === sent) break
      Atomics.wait(answered, 0, count)
    }
    // An earlier caller may have been interrupted while it waited, so only the last answer belongs to this call.
    let answer!: CallAnswer
    for (let next; (next = receiveMessageOnPort(calls.port1)) !== undefined;) answer = next.message as CallAnswer
    if ('outcome' in answer) return answer.outcome
    if ('error' in answer) throw errorOf(answer.error)
    throw hostFailure(answer.failure.message)
  }

  return async (script) => {
    const { port1, port2: reply } = new MessageChannel()
    loads.port1.postMessage({ script, reply } satisfies EngineLoad, [reply])
    // The thread keeps the process alive only while somebody waits for it.
    if (loading++ === 0) worker.ref()
    const [answer] = (await Promise.race([once(port1, 'message'), failed]).finally(() => {
      port1.close()
      if (--loading === 0) worker.unref()
    })) as [LoadAnswer]
    if ('failure' in answer) throw errorOf(answer.failure)
    const { machine, problem } = answer
    return { call: (request) => call({ ...request, machine }), problem: problem && errorOf(problem) }
  }
}

function hostFailure(reason: string): InvariantViolation {
  return new InvariantViolation(`This host could not run a state machine: ${reason}. Start the program again.`)
}

function errorOf({ name, message, code }: PlainError): Error {
  if (name === 'CipherlogError' && code !== undefined) return new CipherlogError(code, message)
  return Object.assign(new Error(message), code === undefined ? { name } : { name, code })
}

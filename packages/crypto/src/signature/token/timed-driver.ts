/**
 * A driver whose calls have a time limit. A call into a library cannot be canceled, so the library runs in a thread, and the
 * caller waits for that thread. While a call is overdue, all others fail at once.
 */
import { MessageChannel, receiveMessageOnPort, Worker, type MessagePort } from 'node:worker_threads'
import type { Pkcs11 } from './pkcs11.ts'

/** Calls that may be slow on healthy hardware. A node makes them only when it starts. */
const withoutLimit: readonly string[] = ['load', 'C_Initialize', 'C_GenerateKeyPair', 'C_Decrypt']

export interface DriverThreadData {
  /** The path of a module with the class `PKCS11`. */
  readonly module: string
  readonly port: MessagePort
  /** Its only element is 1 while the thread has a call to answer. */
  readonly busy: Int32Array
}

export type DriverAnswer =
  | { readonly value: unknown }
  | { readonly error: { readonly message: string; readonly code: number | undefined } }

export function timedDriver(module: string, callMsMax: number): Pkcs11 {
  const { port1: port, port2 } = new MessageChannel()
  const busy = new Int32Array(new SharedArrayBuffer(4))
  // The sources end in .ts, the built package in .js.
  const file = import.meta.url.endsWith('.ts') ? './driver-thread.ts' : './driver-thread.js'
  const workerData: DriverThreadData = { module, port: port2, busy }
  // The process's own options (a script by --eval, a debugger) must not apply to the thread.
  new Worker(new URL(file, import.meta.url), {
    name: 'cipherlog-token',
    execArgv: [],
    workerData,
    transferList: [port2],
  }).unref()

  function call(name: string, args: readonly unknown[]): unknown {
    if (Atomics.compareExchange(busy, 0, 0, 1) === 1) throw new Error('an earlier call has not returned')
    // Drops the answer to a call that was given up.
    receiveMessageOnPort(port)
    port.postMessage([name, args])
    // The notice for the previous call may come late, so a wake-up does not prove that this call is answered.
    while (Atomics.load(busy, 0) === 1) {
      const outcome = Atomics.wait(busy, 0, 1, withoutLimit.includes(name) ? Infinity : callMsMax)
      if (outcome === 'timed-out') throw new Error(`no answer came in ${callMsMax} ms`)
    }
    const answer = receiveMessageOnPort(port)!.message as DriverAnswer
    if ('error' in answer) throw Object.assign(new Error(answer.error.message), { code: answer.error.code })
    return withBuffers(answer.value)
  }
  return new Proxy({} as Pkcs11, {
    get:
      (_driver, name: string) =>
      (...args: unknown[]) =>
        call(name, args),
  })
}

/** A message turns each Buffer into a Uint8Array, but drivers and their callers need Buffers. */
export function withBuffers(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value)
  if (Array.isArray(value)) return value.map(withBuffers)
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(Object.entries(value).map(([name, each]) => [name, withBuffers(each)]))
}

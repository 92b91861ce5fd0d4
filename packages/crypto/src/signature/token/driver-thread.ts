/** The thread in which timed-driver.ts calls a token's library. */
import { createRequire } from 'node:module'
import { workerData } from 'node:worker_threads'
import { withBuffers, type DriverAnswer, type DriverThreadData } from './timed-driver.ts'

type Driver = Record<string, (...args: unknown[]) => unknown>

const { module, port, busy } = workerData as DriverThreadData
let driver: Driver | undefined

function answer(name: string, args: unknown[]): DriverAnswer {
  try {
    // Loaded here, so that the caller gets the error.
    driver ??= new (createRequire(import.meta.url)(module) as { readonly PKCS11: new () => Driver }).PKCS11()
    return { value: driver[name]!(...args.map(withBuffers)) }
  } catch (error) {
    const { message, code } = error as { readonly message: string; readonly code?: number }
    return { error: { message, code } }
  }
}

port.on('message', ([name, args]: [string, unknown[]]) => {
  port.postMessage(answer(name, args))
  Atomics.store(busy, 0, 0)
  Atomics.notify(busy, 0)
})

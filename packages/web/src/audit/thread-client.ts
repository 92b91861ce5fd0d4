/** Calls the auditor's worker from the page. The first call starts it, and so does the next call after a failure. */
import { CipherlogError } from '@cipherlog/core'
import type { Answer, AuditEvent, AuditThread, Question } from './thread-api.ts'

type Pending = PromiseWithResolvers<unknown>

export interface ThreadOptions {
  readonly start: () => Promise<Worker>
  readonly onEvent: (event: AuditEvent) => void
  /** The worker has crashed, for example because it ran out of memory. It has lost its files and results. */
  readonly onCrash: () => void
}

export class ThreadClient {
  readonly #options: ThreadOptions
  readonly #pending = new Map<number, Pending>()
  #worker: Promise<Worker> | undefined
  #calls = 0

  constructor(options: ThreadOptions) {
    this.#options = options
  }

  async call<Name extends keyof AuditThread>(
    name: Name,
    ...args: Parameters<AuditThread[Name]>
  ): Promise<Awaited<ReturnType<AuditThread[Name]>>> {
    const worker = await (this.#worker ??= this.#start())
    const id = this.#calls++
    const pending = Promise.withResolvers<unknown>()
    this.#pending.set(id, pending)
    worker.postMessage({ id, name, args } as Question)
    return pending.promise as Promise<Awaited<ReturnType<AuditThread[Name]>>>
  }

  async #start(): Promise<Worker> {
    const { start, onEvent, onCrash } = this.#options
    const worker = await start().catch((cause: unknown) => {
      this.#worker = undefined
      throw new Error('The page could not load its checks from the node. Try again when the node answers.', { cause })
    })
    worker.addEventListener('message', ({ data }: MessageEvent<Answer>) => {
      if ('event' in data) return onEvent(data.event)
      const call = this.#pending.get(data.id)
      this.#pending.delete(data.id)
      if ('error' in data) call?.reject(new CipherlogError(data.error.code, data.error.message))
      else call?.resolve(data.value)
    })
    worker.addEventListener('error', ({ message }) => {
      worker.terminate()
      this.#worker = undefined
      const error = new Error(`The audit crashed: ${message}. This browser may have run out of memory.`)
      for (const { reject } of this.#pending.values()) reject(error)
      this.#pending.clear()
      onCrash()
    })
    return worker
  }
}

/** Calls the auditor's worker from the page. */
import { CipherlogError } from '@cipherlog/core'
import type { Answer, AuditEvent, AuditThread, Question } from './thread-api.ts'

type Pending = PromiseWithResolvers<unknown>

export class ThreadClient {
  readonly #worker: Worker
  readonly #pending = new Map<number, Pending>()
  #calls = 0

  /** @param onFailure - the worker has crashed, for example because it ran out of memory. */
  constructor(worker: Worker, onEvent: (event: AuditEvent) => void, onFailure: (message: string) => void) {
    this.#worker = worker
    worker.addEventListener('message', ({ data }: MessageEvent<Answer>) => {
      if ('event' in data) return onEvent(data.event)
      const call = this.#pending.get(data.id)
      this.#pending.delete(data.id)
      if ('error' in data) call?.reject(new CipherlogError(data.error.code, data.error.message))
      else call?.resolve(data.value)
    })
    worker.addEventListener('error', (event) => {
      for (const { reject } of this.#pending.values()) reject(new Error(event.message))
      this.#pending.clear()
      onFailure(event.message)
    })
  }

  call<Name extends keyof AuditThread>(
    name: Name,
    ...args: Parameters<AuditThread[Name]>
  ): Promise<Awaited<ReturnType<AuditThread[Name]>>> {
    const id = this.#calls++
    const pending = Promise.withResolvers<unknown>()
    this.#pending.set(id, pending)
    this.#worker.postMessage({ id, name, args } as Question)
    return pending.promise as Promise<Awaited<ReturnType<AuditThread[Name]>>>
  }
}

/** An application on `open(schema)` with its cluster, which makes the calls of the bench `light`. Every answer is checked. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { App } from '@cipherlog/app'
import { valueBytes } from '../load.ts'
import { Deployment, passphrase, type Software } from '../size/software.ts'

export type Load = 'idle' | 'put' | 'get' | 'service'

/** Puts overwrite this many names in turn. */
export const lightNames = 100

const namespaces = {
  plain: { machine: 'kv' },
  items: { machine: 'kv', keep: 'newest', columns: { n: 'integer' }, indexes: { owner: { fields: ['owner'] } } },
  events: { machine: 'log', keep: '1h', partitioned: true },
  offsets: { machine: 'kv', keep: 'newest' },
} as const
const text = 'x'.repeat(valueBytes)

export class LightService {
  readonly name: string
  readonly pids: readonly number[]
  readonly #app: App<{ readonly namespaces: typeof namespaces }>
  readonly #scope: AsyncDisposableStack
  #number = 0
  /** The entries of the consumer. It and the view start with the first round. */
  #events: AsyncIterator<unknown> | undefined

  private constructor(
    deployment: Deployment,
    app: App<{ readonly namespaces: typeof namespaces }>,
    scope: AsyncDisposableStack,
  ) {
    this.name = deployment.software.name
    this.pids = deployment.pids
    this.#app = app
    this.#scope = scope
  }

  static async create(
    software: Software,
    directory: string,
    nodes: number,
    scope: AsyncDisposableStack,
  ): Promise<LightService> {
    const { defineSchema, open } = await software.loadApp()
    const deployment = await Deployment.create(software, directory, nodes, scope)
    // The cluster is thrown away, so its keys need no second copy.
    const app = await open(defineSchema({ namespaces }), { local: directory, passphrase, onWarning() {} })
    scope.defer(() => app.close())
    return new LightService(deployment, app, scope)
  }

  runner(load: Load): (calls: number, gapMs: number) => Promise<void> {
    return async (calls, gapMs) => {
      const start = performance.now()
      for (let done = 1; done <= calls; done++) {
        await this.#call(load, ++this.#number)
        if (gapMs > 0) await sleep(Math.max(0, start + done * gapMs - performance.now()))
      }
    }
  }

  async #call(load: Load, n: number): Promise<void> {
    if (load === 'idle') return
    const [name, space] = [`name-${n % lightNames}`, load === 'service' ? 'items' : 'plain'] as const
    await (load === 'service' ? this.#round(name, n) : this.#app.kv('plain').put(name, { n, text }))
    if (load === 'put') return
    const found = await this.#app.kv(space).get(name)
    if ((found?.value as { n: number } | undefined)?.n !== n)
      throw new Error(`a get did not return the value of ${name}`)
  }

  async #round(name: string, n: number): Promise<void> {
    const app = this.#app
    if (this.#events === undefined) {
      const view = await app.sql()
      const events = app.consume('mailer', { namespace: 'events', offsets: 'offsets', proven: true })
      this.#events = events[Symbol.asyncIterator]()
      this.#scope.defer(() => view.close())
    }
    const [event] = await Promise.all([
      this.#events.next(),
      app.transaction((tx) => {
        tx.put(app.kv('items'), name, { n, owner: `owner-${n % 17}`, text })
        tx.append(app.log('events', { partition: `tenant-${n % 50}` }), { n }, { subject: `person-${n % 500}` })
      }),
    ])
    if (event.done === true) throw new Error('the consumer has ended')
  }
}

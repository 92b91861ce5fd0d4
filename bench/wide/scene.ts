/** An application with a namespace of each kind, on a cluster of its own, and the shape of a row that times one of its calls. */
import { join } from 'node:path'
import type { App, Schema } from '@cipherlog/app'
import type { Warning } from '@cipherlog/client'
import type { BenchContext } from '../bench.ts'
import { cpuSecondsOf, ownCpuSeconds } from '../cpu.ts'
import { runCommand } from '../size/command.ts'
import { nameOf, recordOf, repeat, smallNote } from '../size/records.ts'
import { Deployment, passphrase, type Software } from '../size/software.ts'
import { startAgent, type AgentProcess } from './agent-process.ts'

/** The callers of a row that measures calls under load. */
export const loadCallers = 128

/** Plain calls of one caller, or under load. Work on many records is compared with those under load. */
export type Unit = 'put' | 'get' | 'loaded put' | 'loaded get'

export interface Row {
  readonly unit: Unit
  /** The calls of one round. Their number is fixed, so that both sides have the same log at each row. */
  readonly calls: number
  readonly callers?: number
  /** The records that one call works on, if its cost is given for each record. */
  readonly records?: (size: number) => number
  /** Each call starts a process, so it needs no round to warm up. */
  readonly isCold?: true
  /** The release lacks the call. */
  readonly isNew?: true
  /** Does what is not timed. `n` counts from 0 to `total` − 1 over all rounds. */
  readonly prepare: (scene: Scene, total: number) => Call | Promise<Call>
}

export type Call = (n: number) => Promise<unknown>
export type Rows = Readonly<Record<string, Row>>

const byName = ({ name }: { readonly name: string }): string => name
const indexes = { id: { fields: ['id'], unique: true }, country: { fields: ['country'] } }

/** The first five are filled. Rows write to the others, so that a filled one keeps its size. */
const schema = {
  namespaces: {
    plain: { machine: 'kv', columns: { country: 'text', quantity: 'integer' }, search: ['customer'] },
    people: { machine: 'kv', subject: byName },
    indexed: { machine: 'kv', indexes },
    ordered: { machine: 'kv', ordered: true },
    events: { machine: 'log', partitioned: true },
    scratch: { machine: 'kv' },
    newcomers: { machine: 'kv', subject: byName },
    listings: { machine: 'kv', indexes },
    imported: { machine: 'kv' },
    tenants: { machine: 'kv', partitioned: true },
    journal: { machine: 'log' },
    offsets: { machine: 'kv', keep: 'newest' },
    files: { machine: 'files' },
    sales: { machine: 'counter' },
    times: { machine: 'vector', vector: { length: 8, maxAbs: 100, maxCount: 10_000 } },
    flights: { machine: 'statistics', measures: { delay: { min: 0, max: 1000, buckets: [15, 60] } } },
  },
} as const satisfies Schema

export const record = (i: number) => ({ ...recordOf(nameOf(i), smallNote) })

export class Scene {
  readonly deployment: Deployment
  readonly app: App<typeof schema>
  /** The records of each filled namespace. */
  readonly size: number
  readonly scope: AsyncDisposableStack
  #agent: AgentProcess | undefined
  #commandsMs = 0

  private constructor(deployment: Deployment, app: App<typeof schema>, size: number, scope: AsyncDisposableStack) {
    this.deployment = deployment
    this.app = app
    this.size = size
    this.scope = scope
  }

  static async create(software: Software, size: number, { folder, scope, choices, say }: BenchContext): Promise<Scene> {
    const local = join(folder, `${software.name}-${size}`)
    const deployment = await Deployment.create(software, local, choices.nodes ?? 1, scope)
    // Nobody keeps a copy of a bench's keys.
    const onWarning = ({ code, message }: Warning): void => void (code === 'only-copy' || say(message))
    const app = scope.use(await (await software.loadApp()).open(schema, { local, passphrase, onWarning }))
    await deployment.owner.keyring.reload()
    for (const namespace of ['plain', 'people', 'indexed', 'ordered'] as const)
      await repeat(size, 256, (i) => app.kv(namespace).put(nameOf(i), record(i)))
    await repeat(size, 256, (i) => app.log('events', { partition: 'acme' }).append(record(i)))
    return new Scene(deployment, app, size, scope)
  }

  /** A path for a file of this scene, outside its cluster directory. */
  path(name: string): string {
    return `${this.deployment.directory}-${name}`
  }

  /** @returns what the command has printed. */
  async command(...words: string[]): Promise<string> {
    const { cpuMs, stdout } = await runCommand(this.deployment, ...words)
    this.#commandsMs += cpuMs
    return stdout
  }

  async agent(): Promise<AgentProcess> {
    const { software, directory } = this.deployment
    return (this.#agent ??= await startAgent(software.command, { directory, passphrase }, this.scope))
  }

  /** Milliseconds of CPU so far. The client is this process, with its commands and its agent. */
  async cpuMs(): Promise<{ readonly client: number; readonly nodes: number }> {
    const ofAgent = this.#agent === undefined ? 0 : await cpuSecondsOf([this.#agent.pid])
    const nodes = (await cpuSecondsOf(this.deployment.pids)) * 1000
    return { client: (ownCpuSeconds() + ofAgent) * 1000 + this.#commandsMs, nodes }
  }
}

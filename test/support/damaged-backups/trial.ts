/** One restore from copies of the workload's backups. Only the workload's record says what the restored cluster must return. */
import { existsSync } from 'node:fs'
import { mkdtemp, realpath, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { attempt, command, connect } from './commands.ts'
import { copy, type Kind, type Workload } from './workload.ts'

export interface Restored {
  readonly seed?: string
  readonly holes: readonly string[]
  readonly plan?: {
    readonly gaps: readonly string[]
    readonly lostValues: readonly { readonly position: string }[]
    readonly logs: readonly { readonly serves: boolean; readonly time: number }[]
  }
}

export interface Source {
  /** As the operator names it. */
  readonly path: string
  /** The folder with its trails, and the same of the day before. */
  readonly files: string
  readonly older: string
}

export class Trial {
  readonly directory: string
  readonly #folder: string
  readonly #workload: Workload
  readonly #paths: string[] = []
  #isEncrypted = false

  private constructor(workload: Workload, folder: string) {
    this.#workload = workload
    this.#folder = folder
    this.directory = join(folder, 'cluster')
  }

  static async begin(workload: Workload): Promise<Trial> {
    const trial = new Trial(workload, await mkdtemp(join(workload.folder, 'trial-')))
    await copy(workload.directory, trial.directory)
    onTestFinished(async () => {
      if (trial.hasNodes) await command(trial.directory, 'down')
      await rm(trial.#folder, { recursive: true })
    })
    return trial
  }

  get hasNodes(): boolean {
    return existsSync(join(this.directory, 'nodes'))
  }

  async add(kind: Kind): Promise<Source> {
    const path = join(this.#folder, `${kind}-${this.#paths.length}`)
    await copy(this.#workload.pathOf('tuesday', kind), path)
    this.#paths.push(path)
    this.#isEncrypted ||= kind === 'encrypted'
    const inner = (folder: string) => realpath(join(folder, kind === 'series' ? 'latest' : ''))
    return { path, files: await inner(path), older: await inner(this.#workload.pathOf('monday', kind)) }
  }

  /** `result` is undefined if the command has failed. */
  async restore(...options: string[]): Promise<{ readonly text: string; readonly result: Restored | undefined }> {
    const identity = this.#isEncrypted ? ['--identity', this.#workload.identity] : []
    const { code, out, text } = await attempt(
      this.directory,
      'restore',
      ...this.#paths,
      '--yes',
      '--nodes',
      '1',
      ...identity,
      ...options,
    )
    return { text, result: code === 0 ? (JSON.parse(out) as Restored) : undefined }
  }

  /** Starts the restored cluster. @returns the names, and the positions of appends, that differ from the record. @throws if a read fails. */
  async differences(): Promise<string[]> {
    await command(this.directory, 'up', '--detach')
    const log = await connect(this.directory)
    try {
      if (log.view.current.registry.namespace('events') === undefined) return ['the namespaces']
      const history: unknown[] = []
      const found = await Promise.all(
        [...this.#workload.names].map(async ([title, { namespace, name, versions, isErased }]) => {
          const read = await log.kv(namespace).get(name)
          return read?.value === (isErased ? undefined : versions.at(-1)!.value) ? [] : [title]
        }),
      )
      for (const namespace of ['east', 'west', 'brief', 'events'])
        history.push(...(await log.read({ namespace, limit: 1000 })).entries.map(({ value }) => value))
      const revived = [...this.#workload.names].flatMap(([title, { isErased, versions }]) =>
        isErased && versions.some(({ value }) => history.includes(value)) ? `the history of ${title}` : [],
      )
      return [
        ...found.flat(),
        ...revived,
        ...[...this.#workload.appends].flatMap(([position, event]) => (history.includes(event) ? [] : position)),
      ]
    } finally {
      await log.close()
    }
  }
}

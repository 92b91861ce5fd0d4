/**
 * The load on a sealed cluster, as the bench sees it: a process (sealed-load.ts) that is asked for one window after
 * another.
 */
import { fork, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import type { CallFigures } from './closed-loop.ts'
import type { SealedCluster } from './sealed.ts'

/** An environment variable, because every user of the machine can read arguments. */
export const passphraseVariable = 'BENCH_PASSPHRASE'

export interface SealedWindow {
  /** Proposers share them evenly. */
  readonly identities: number
  /** The number of concurrent calls. */
  readonly proposers: number
  /** A call ends with a verified receipt, not with the answer. */
  readonly receipts: boolean
  /** The prefix of the names. */
  readonly prefix: string
  /** Puts overwrite so many names in turn. Default: all names are different. */
  readonly names?: number
  readonly warmUpMs: number
  readonly windowMs: number
  /** Reads of values that {@link SealedGenerator.store} has put, instead of puts. */
  readonly reads?: 'get' | 'list' | undefined
}

export class SealedGenerator {
  readonly #child: ChildProcess
  readonly #ended: Promise<never>

  private constructor(child: ChildProcess) {
    this.#child = child
    this.#ended = once(child, 'exit').then(([code]) => {
      throw new Error(`the load on the sealed cluster ended with ${code}; its output says why`)
    })
    // The error is reported where an answer is awaited.
    this.#ended.catch(() => undefined)
  }

  /** Connects to a running cluster. The process ends with `scope`. @param flags - more flags of Node. */
  static async create(
    cluster: SealedCluster,
    scope: AsyncDisposableStack,
    flags: readonly string[] = [],
  ): Promise<SealedGenerator> {
    const file = fileURLToPath(new URL('./sealed-load.ts', import.meta.url))
    const env = { ...process.env, [passphraseVariable]: cluster.passphrase }
    // As docs/reference/schema.md "Write at a high rate" advises.
    const execArgv = [
      '--max-semi-space-size=32',
      '--no-concurrent-array-buffer-sweeping',
      '--no-allocation-site-pretenuring',
      ...flags,
    ]
    const generator = new SealedGenerator(fork(file, [cluster.profile.directory], { env, execArgv }))
    scope.defer(() => generator.#close())
    await generator.#answer()
    return generator
  }

  get pid(): number {
    return this.#child.pid!
  }

  /** Registers as many clients as are missing, and opens their sessions. */
  async prepare(identities: number): Promise<void> {
    this.#child.send({ identities })
    await this.#answer()
  }

  /** Puts values to be read later, and waits until they are published. */
  async store(stored: number): Promise<void> {
    this.#child.send({ stored })
    await this.#answer()
  }

  /** Warms up, measures; with identities that were prepared. */
  run(window: SealedWindow): Promise<CallFigures> {
    this.#child.send(window)
    return this.#answer() as Promise<CallFigures>
  }

  async #answer(): Promise<unknown> {
    const [message] = (await Promise.race([once(this.#child, 'message'), this.#ended])) as [unknown]
    return message
  }

  async #close(): Promise<void> {
    if (this.#child.connected) this.#child.disconnect()
    await this.#ended.catch(() => undefined)
  }
}

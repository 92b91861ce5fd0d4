/** Whole-system simulations on two processors: each of two processes takes the next seed as soon as it is idle. */
import { fork, type ChildProcess } from 'node:child_process'
import { join } from 'node:path'
import type { SimulationOptions, SimulationResult } from '@cipherlog/testkit/simulation'

const processes = 2
const worker = join(import.meta.dirname, 'worker.ts')

interface Job {
  readonly seed: number
  readonly resolve: (result: SimulationResult) => void
  readonly reject: (error: unknown) => void
}

export class SimulationPool {
  readonly #results = new Map<number, Promise<SimulationResult>>()
  readonly #waiting: Job[] = []
  readonly #idle: ChildProcess[] = []
  readonly #ahead: number
  readonly #options: SimulationOptions
  #busy = 0

  /** @param ahead - how many of the seeds after the one asked for are begun too. */
  constructor(ahead = 0, options: SimulationOptions = {}) {
    this.#ahead = ahead
    this.#options = options
  }

  /** The result of `seed`; asked for again, it runs again. */
  async run(seed: number): Promise<SimulationResult> {
    for (let next = seed; next <= seed + this.#ahead; next++) this.#begin(next)
    // The workers do not keep this process alive, so that it ends when nobody asks any more.
    const alive = setInterval(() => undefined, 60_000)
    try {
      return await this.#results.get(seed)!
    } finally {
      clearInterval(alive)
      this.#results.delete(seed)
    }
  }

  /** Ends the processes; nothing may be under way. */
  close(): void {
    for (const child of this.#idle.splice(0)) child.disconnect()
  }

  #begin(seed: number): void {
    if (this.#results.has(seed)) return
    const result = new Promise<SimulationResult>((resolve, reject) => this.#waiting.push({ seed, resolve, reject }))
    // The caller that asks for the seed gets the error. Until then it must not count as unhandled.
    result.catch(() => undefined)
    this.#results.set(seed, result)
    this.#work()
  }

  #work(): void {
    while (this.#busy < processes) {
      const job = this.#waiting.shift()
      if (job === undefined) return
      this.#busy++
      void this.#runIn(this.#idle.pop() ?? startWorker(), job)
    }
  }

  async #runIn(child: ChildProcess, { seed, resolve, reject }: Job): Promise<void> {
    try {
      resolve(await ask(child, seed, this.#options))
      this.#idle.push(child)
    } catch (error) {
      // The next seed gets a process that works.
      reject(error)
    }
    this.#busy--
    this.#work()
  }
}

function startWorker(): ChildProcess {
  // The worker must not inherit the Node options of a test runner.
  const child = fork(worker, { execArgv: [], stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
  child.unref()
  child.channel?.unref()
  return child
}

function ask(child: ChildProcess, seed: number, options: SimulationOptions): Promise<SimulationResult> {
  return new Promise((resolve, reject) => {
    const onExit = (code: number | null): void => reject(new Error(`the simulator ended with ${code} in seed ${seed}`))
    child.once('exit', onExit)
    child.once('message', (result) => {
      child.off('exit', onExit)
      resolve(result as SimulationResult)
    })
    child.send({ seed, options })
  })
}

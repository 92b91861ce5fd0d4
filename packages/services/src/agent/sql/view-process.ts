/**
 * Runs the agent's SQL view in a child process, and replaces that process when a query takes too long.
 *
 * A thread would not do: `node:sqlite` cannot interrupt a statement, and `Worker.terminate` waits until SQLite returns.
 *
 * Invariant: the process has one request at a time, so killing it fails no other query.
 */
import { fork, type ChildProcess } from 'node:child_process'
import { CipherlogError, errorCode, Semaphore } from '@cipherlog/core'
import { afterRestore, RequestError } from '../errors.ts'
import { queryMiBMax, type ViewQuery, type ViewReply, type ViewResult, type ViewSettings } from './messages.ts'

/** How long a call may wait for the view and for earlier queries, unless it names a time. */
const waitMsDefault = 60_000
const waitingMax = 256
const closeMsMax = 5000
const checkMs = 30_000
// The sources end in .ts, the built package in .js.
const program = new URL(import.meta.url.endsWith('.ts') ? './view-main.ts' : './view-main.js', import.meta.url)

export interface ViewProcessOptions {
  readonly settings: ViewSettings
  readonly queryMsMax: number
  readonly onWarning: (message: string) => void
  /** Receives the failures for which no caller waits. */
  readonly onError: (error: unknown) => void
}

export class ViewProcess {
  readonly #options: ViewProcessOptions
  readonly #turns = new Semaphore(1)
  #child: ChildProcess | undefined
  #waiting = 0
  #isClosed = false
  #checks: NodeJS.Timeout | undefined

  constructor(options: ViewProcessOptions) {
    this.#options = options
  }

  /** Resolves when the view is loaded. */
  async start(): Promise<void> {
    await this.#turns.take(() => this.#ensureChild())
    // Only a query replaces a process that has failed to start, or whose cluster was restored.
    this.#checks ??= setInterval(() => {
      if (this.#waiting > 0 || this.#isClosed) return
      this.query({ statement: { text: 'select 1', parameters: [] }, linearizable: true, timeoutMs: undefined }).catch(
        (error: unknown) => this.#isClosed || this.#options.onError(error),
      )
    }, checkMs).unref()
  }

  async query(query: ViewQuery): Promise<ViewResult> {
    if (this.#waiting >= waitingMax)
      throw new CipherlogError('ERR_BUSY', `${waitingMax} queries are waiting; try again.`)
    const { timeoutMs = waitMsDefault + this.#options.queryMsMax } = query
    const { promise, resolve, reject } = Promise.withResolvers<ViewResult>()
    let pending: ViewQuery | undefined = query
    const timer = setTimeout(() => {
      pending = undefined
      reject(
        new CipherlogError(
          'ERR_TIMEOUT',
          `The call timed out after ${timeoutMs} ms, while it waited for the SQL view.`,
        ),
      )
    }, timeoutMs)
    const run = async (): Promise<void> => {
      this.#waiting--
      if (pending !== undefined) await this.#ensureChild()
      if (pending !== undefined) resolve(await this.#run(pending))
    }
    this.#waiting++
    this.#turns.take(run).catch(reject)
    return promise.finally(() => clearTimeout(timer))
  }

  close(): Promise<void> {
    this.#isClosed = true
    clearInterval(this.#checks)
    return this.#endChild()
  }

  async #run(query: ViewQuery): Promise<ViewResult> {
    try {
      return await this.#ask(query)
    } catch (error) {
      if (afterRestore.has(errorCode(error))) await this.#endChild()
      throw error
    }
  }

  async #ensureChild(): Promise<void> {
    if (this.#isClosed) throw new CipherlogError('ERR_CLOSED', 'The agent is stopping.')
    if (this.#child !== undefined) return
    const { settings, onWarning, onError } = this.#options
    // The agent's own options, such as a debugger's port, must not apply.
    const child = fork(program, {
      execArgv: [],
      serialization: 'advanced',
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    })
    child.on('error', onError)
    if (child.pid === undefined) throw processEnded()
    this.#child = child
    child.on('message', (reply: ViewReply) => reply.is === 'warning' && onWarning(reply.message))
    child.once('exit', () => (this.#child = undefined))
    try {
      await this.#ask(settings)
    } catch (error) {
      await this.#endChild()
      throw error
    }
    // A file must follow erasures even if no query comes.
    child.once('exit', () => void this.start().catch((error: unknown) => this.#isClosed || onError(error)))
  }

  async #endChild(): Promise<void> {
    const child = this.#child
    if (child === undefined) return
    if (child.connected) child.disconnect()
    const late = setTimeout(() => child.kill('SIGKILL'), closeMsMax)
    await new Promise((resolve) => child.once('exit', resolve))
    clearTimeout(late)
  }

  #ask(request: ViewSettings | ViewQuery): Promise<ViewResult> {
    const [child, { queryMsMax }] = [this.#child!, this.#options]
    const { promise, resolve, reject } = Promise.withResolvers<ViewResult>()
    let late: NodeJS.Timeout | undefined
    const onReply = (reply: ViewReply): void => {
      // The next query must not go to a process that is dying.
      if (child.killed) return
      if (reply.is === 'running') late = setTimeout(() => child.kill('SIGKILL'), queryMsMax)
      if (reply.is === 'result') resolve(reply.result)
      if (reply.is !== 'failed') return
      const { code, message, details } = reply.error
      reject(
        code === 'ERR_AGENT_REQUEST' ? new RequestError(400, message) : new CipherlogError(code, message, { details }),
      )
    }
    const onExit = (_code: unknown, signal: string | null): void => {
      if (late === undefined || signal !== 'SIGKILL' || this.#isClosed) return reject(processEnded())
      const limit = child.killed ? `${queryMsMax} ms` : `${queryMiBMax} MiB`
      reject(
        new CipherlogError(
          'ERR_SQL_LIMIT',
          `The query was ended at its limit of ${limit}; narrow it, or add an index.`,
        ),
      )
    }
    child.on('message', onReply).on('exit', onExit).send(request)
    return promise.finally(() => {
      clearTimeout(late)
      child.off('message', onReply).off('exit', onExit)
    })
  }
}

const processEnded = () => new CipherlogError('ERR_UNAVAILABLE', 'The process of the view has ended; try again.')

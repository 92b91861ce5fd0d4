/** The program that holds the agent's SQL view. It ends when the agent closes their channel. */
import { Worker } from 'node:worker_threads'
import type { Cipherlog, SqlView } from '@cipherlog/client'
import { toStrictJson } from '@cipherlog/common/exact-json'
import { longLosses } from '@cipherlog/common/positions'
import { CipherlogError, type Warning } from '@cipherlog/core'
import { connectorOf } from '../credentials.ts'
import { failureOf } from '../errors.ts'
import { queryMiBMax, type ViewQuery, type ViewReply, type ViewResult, type ViewSettings } from './messages.ts'
import { callbacksOf } from './warnings.ts'

/** As a page of a list. */
const answerBytesMax = 4 * 2 ** 20

const limitMiB = new Int32Array(new SharedArrayBuffer(4))
let log: Cipherlog | undefined
let view: SqlView
/** The codes of the queries' warnings that the agent has printed. */
const printed = new Set<string>()

/** Sending fails only if the agent is gone, which ends this process too. */
const reply = (message: ViewReply) => new Promise((resolve) => process.send!(message, resolve))
const warn = (message: string) => void reply({ is: 'warning', message })

async function open({ credentials, namespaces, options, tolerance }: ViewSettings): Promise<ViewResult> {
  const connect = await connectorOf(credentials)
  log = await connect({})
  const { file, expiryRewriteMs, columns, search, schema } = options
  view = await log.sql(namespaces, {
    file,
    expiryRewriteMs,
    columns,
    search,
    schema,
    acceptedLosses: await longLosses(log, options.acceptedLosses),
    ...callbacksOf(tolerance, 'The view has skipped', warn),
  })
  return { rows: [] }
}

async function query({ statement, linearizable, timeoutMs }: ViewQuery): Promise<ViewResult> {
  // A wait for the cluster must not count as the time of the statement.
  await view.query('select 1', [], { linearizable, timeoutMs })
  await reply({ is: 'running' })
  Atomics.store(limitMiB, 0, process.memoryUsage.rss() / 2 ** 20 + queryMiBMax)
  Atomics.notify(limitMiB, 0)
  const warnings: Pick<Warning, 'code' | 'message'>[] = []
  const onWarning = ({ code, message }: Warning): void => {
    warnings.push({ code, message })
    if (!printed.has(code)) warn(message)
    printed.add(code)
  }
  const { partition, allPartitions, shared } = statement
  const scope = { ...(partition !== undefined && { partition }), shared, allPartitions, linearizable: false }
  try {
    const rows = await ('text' in statement
      ? view.query(statement.text, statement.parameters, { ...scope, onWarning })
      : view.search(statement.table, statement.words, { ...scope, limit: statement.limit }))
    let bytes = 0
    if (rows.every((row) => (bytes += Buffer.byteLength(toStrictJson(row))) <= answerBytesMax))
      return warnings.length === 0 ? { rows } : { rows, warnings }
    throw new CipherlogError('ERR_SQL_LIMIT', `The result exceeds ${answerBytesMax} bytes; give the query a limit.`)
  } finally {
    Atomics.store(limitMiB, 0, 0)
  }
}

async function answer(request: ViewSettings | ViewQuery): Promise<void> {
  try {
    await reply({ is: 'result', result: await ('statement' in request ? query(request) : open(request)) })
  } catch (thrown) {
    const { error } = failureOf(thrown)
    // Node prints the error and ends the process.
    if (error.code === 'ERR_INTERNAL') throw thrown
    await reply({ is: 'failed', error })
  }
}

// The sources end in .ts, the built package in .js.
const watchdog = new URL(import.meta.url.endsWith('.ts') ? './watchdog.ts' : './watchdog.js', import.meta.url)
new Worker(watchdog, { workerData: { agentPid: process.ppid, limitMiB } }).unref()
// Ctrl-C reaches the whole process group, and the agent first lets its calls finish.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => undefined)
process.on('message', (request: ViewSettings | ViewQuery) => void answer(request))
process.on('disconnect', () => void Promise.resolve(log?.close()).then(() => process.exit()))
if (!process.connected) process.exit()

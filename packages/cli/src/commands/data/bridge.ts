/** `cipherlog bridge`: seals a NATS JetStream stream into a namespace, or feeds a namespace to a stream. */
import type { Cipherlog } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { longLosses } from '@cipherlog/common/positions'
import { formatDuration, parseDuration, parseMoment } from '@cipherlog/common/units'
import type { Broker } from '@cipherlog/services/bridge/nats'
import { acceptLossHelp, collect, noteTimes } from '../../arguments/arguments.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { withSidecarLog } from '../../session/session.ts'

/** A busy bridge prints its progress at most this often. */
const reportMs = 5000

interface BrokerOptions {
  readonly server?: string
  readonly once?: boolean
}

interface InOptions extends BrokerOptions {
  readonly partition?: string
  readonly since?: string
  readonly expiresIn?: string
  readonly skipGaps?: boolean
}

interface OutOptions extends BrokerOptions {
  readonly offsets: string
  readonly acceptLoss?: readonly string[]
  readonly skipUnreadable?: true
}

const aboutIn = `
Each value has the fields sequence, time, subject, headers and data (bytes), and
missedBefore after a gap. The name offset holds the progress, so skip it in a
watch. Messages have no subject for erasure; erase their names or the partition.
A header that is not UTF-8 is sealed with U+FFFD, and causes a warning.

The client needs the grants put and read. The stream needs the retention policy
limits; make a work queue take that stream as its source, and not the reverse.
The bridge acknowledges and deletes nothing. It publishes only to
$JS.API.STREAM.INFO.<stream>, $JS.API.STREAM.MSG.GET.<stream>, and below
$JS.API.CONSUMER for a temporary consumer.

With --json, each line has an event: connected, progress, gap, problem, warning,
retrying or stopped. If the cluster is down at the start, the exit code is 69.
`

const aboutOut = `
Each message has the position, logTime, client, namespace, op, partition, name,
value and transaction of a proven entry. Bytes are hex, and integers above 2^53
are text. An entry that is erased, unreadable or too large for the stream has an
error code as its problem, instead of a value.

Nats-Msg-Id is the position, followed by a hash if the stream may have seen that
id with another message. After a crash, about a second of entries is published
again. A second bridge takes over from the first. The order holds within each
group. Messages that the broker loses are not repeated, and those of writes that
a restore loses are not withdrawn.
`

export function addBridge(program: CliCommand): void {
  const bridge = program.command('bridge').description('connect a namespace to a NATS JetStream stream')
  const withServer = (command: CliCommand): CliCommand =>
    command.option('--server <urls>', 'NATS servers, separated by commas; default: $NATS_URL, or nats://127.0.0.1:4222')
  withServer(bridge.command('in'))
    .description('seal each message of a stream exactly once and in order, until Ctrl-C')
    .argument('<stream>', 'the JetStream stream')
    .argument('<namespace>', 'a kv namespace; each message is stored under its sequence number')
    .option('--partition <name>', 'the partition for the messages and the offset; default: the name of the stream')
    .option('--since <time>', 'on the first run, start at this time, such as 2026-12-24T18:00Z or 2h (ago)')
    .option('--expires-in <duration>', 'each sealed message expires after this time, such as 90d')
    .option('--skip-gaps', 'continue if the stream has deleted messages before they were sealed, and record that')
    .option('--once', 'end when no message is pending, and do not wait for a broker or cluster that is down')
    .addHelpText('after', aboutIn)
    .handle(bridgeIn)
  withServer(bridge.command('out'))
    .description('publish each applied command of a namespace as JSON, at least once, until Ctrl-C')
    .argument('<namespace>', 'the namespace; its values reach the broker decrypted')
    .argument('<subject>', 'a subject that a JetStream stream captures')
    .requiredOption('--offsets <namespace>', 'another kv namespace, which stores how far the bridge has come')
    .option('--accept-loss <position>', acceptLossHelp, collect)
    .option('--skip-unreadable', 'publish an entry whose key or grant this client lacks without its value')
    .addHelpText('after', aboutOut)
    .handle(bridgeOut)
}

async function bridgeIn(context: Context, name: string, namespace: string, options: InOptions): Promise<void> {
  const { output } = context
  const { partition = name, skipGaps, once } = options
  const since = options.since === undefined ? undefined : new Date(parseMoment(options.since, Date.now()))
  noteTimes(output, { since })
  const expiresIn = options.expiresIn === undefined ? undefined : parseDuration(options.expiresIn)
  if (expiresIn === 0) throw new UsageError('--expires-in must be above 0.')
  const { sealStream } = await import('@cipherlog/services/bridge/seal-stream')
  const progress = new Progress(context, 'sealed')
  await keepRunning(context, options, progress, async (log, broker, signal) => {
    const stream = await broker.stream(name)
    progress.connected({ stream: name, namespace, partition }, `Sealing stream ${name} into ${namespace}.`)
    await sealStream(log, stream, {
      namespace,
      partition,
      since,
      expiresIn,
      skipGaps,
      once,
      signal,
      onSealed: ({ count, sequence, pending }) =>
        progress.add(count, { sequence, pending }, `, up to number ${sequence}; ${pending} pending`),
      onWarning: (message) => progress.warn(message),
      onGap: ({ first, last }) =>
        output.result({ event: 'gap', first, last }, `Messages ${first} to ${last} were deleted, and are not sealed.`),
    })
  })
}

async function bridgeOut(context: Context, namespace: string, subject: string, options: OutOptions): Promise<void> {
  const { offsets } = options
  if (offsets === namespace) throw new UsageError('--offsets must name another namespace, or each offset is published.')
  if (/[\s*>]/.test(subject)) throw new UsageError('The subject must have no wildcards and no spaces.')
  const { feedStream } = await import('@cipherlog/services/bridge/feed-stream')
  const progress = new Progress(context, 'published')
  await keepRunning(context, options, progress, async (log, broker, signal) => {
    const publisher = await broker.publisher(subject)
    const { stream, duplicateWindowMs } = publisher
    progress.connected(
      { stream, namespace, subject, duplicateWindowMs },
      `Feeding ${namespace} to stream ${stream}, which drops repeated messages for ${formatDuration(duplicateWindowMs)}.`,
    )
    const onPublished = (position: string, problem: string | undefined): void => {
      progress.add(1, { position }, '')
      if (problem === undefined) return
      context.output.result({ event: 'problem', position, problem }, `${position} has no value: ${problem}`)
    }
    await feedStream(log, publisher, {
      namespace,
      offsets,
      acceptedLosses: await longLosses(log, options.acceptLoss),
      skipUnreadable: options.skipUnreadable,
      signal,
      onPublished,
      onWarning: (message) => progress.warn(message),
    })
  })
}

async function keepRunning(
  context: Context,
  { server = context.env['NATS_URL'] ?? 'nats://127.0.0.1:4222', once = false }: BrokerOptions,
  progress: Progress,
  attempt: (log: Cipherlog, broker: Broker, signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const { connectionOptions } = await import('@cipherlog/services/bridge/nats')
  const { keepBridging } = await import('@cipherlog/services/bridge/keep-bridging')
  await connectionOptions(server, context.env)
  await withSidecarLog(context, async (log) => {
    // The first result may be days away.
    context.output.flush()
    const signal = context.stopSignal()
    try {
      await keepBridging({ server, env: context.env, once, signal }, progress, (broker) => attempt(log, broker, signal))
    } finally {
      progress.report('stopped')
    }
  })
}

/** Prints events as lines, which suit a service's log. A terminal also gets a line that changes in place. */
class Progress {
  readonly #output: Context['output']
  readonly #verb: string
  #count = 0
  #last = { fields: {}, text: '' }
  #timer: NodeJS.Timeout | undefined
  /** Repeated events of an outage are printed once, until messages pass again. */
  readonly #printed = new Set<string>()

  constructor({ output }: Context, verb: 'sealed' | 'published') {
    this.#output = output
    this.#verb = verb
  }

  get count(): number {
    return this.#count
  }

  warn(message: string): void {
    this.#output.result({ event: 'warning', message }, message)
  }

  connected(fields: object, text: string): void {
    this.#printOnce({ event: 'connected', ...fields }, text)
  }

  retrying(code: string, message: string): void {
    this.#printOnce({ event: 'retrying', code, message }, `${message} Trying again.`)
  }

  add(count: number, fields: object, text: string): void {
    this.#count += count
    this.#last = { fields, text }
    this.#printed.clear()
    this.#output.progress(this.#text)
    this.#timer ??= setTimeout(() => this.report('progress'), reportMs)
  }

  report(event: 'progress' | 'stopped'): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#output.result({ event, [this.#verb]: this.#count, ...this.#last.fields }, this.#text)
  }

  get #text(): string {
    return `Messages ${this.#verb}: ${this.#count}${this.#last.text}.`
  }

  #printOnce(value: object, text: string): void {
    if (!this.#printed.has(text)) this.#output.result(value, text)
    this.#printed.add(text)
  }
}

/**
 * NATS JetStream for the bridge (https://docs.nats.io/nats-concepts/jetstream). Only this module loads the NATS client.
 *
 * A connection never reconnects by itself. After any failure the bridge starts over from its offset, so there is one way to
 * recover. Reading uses a temporary consumer without acknowledgements, because the log holds the only offset.
 */
import { hash } from 'node:crypto'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes, readText } from '@cipherlog/common/files'
import { CipherlogError, equalBytes, errorCode, unlessThrown } from '@cipherlog/core'
import * as js from '@nats-io/jetstream'
import * as nats from '@nats-io/transport-node'
import type { Publisher } from './feed-stream.ts'
import { batchMessagesMax, type Message, type Stream } from './seal-stream.ts'

/** A server closes a connection that has 64 MiB waiting, so one request asks for at most half of that. */
const fetchBytesMax = 32 * 1024 * 1024
/** A batch ends once it has this size. */
const batchBytes = 1024 * 1024
/** The shortest wait that the client allows. */
const fetchMs = 1000
/** The broker removes the consumer of a dead bridge after this time. */
const consumerIdleMs = 120_000
/** Room for the header with the message id. */
const headerBytes = 512

export interface Broker {
  stream(name: string): Promise<Stream>
  publisher(subject: string): Promise<Publisher & { readonly stream: string; readonly duplicateWindowMs: number }>
}

/**
 * Reads the variables that the `nats` command reads. Secrets never come from the command line, which other users can see.
 * @param servers - URLs, separated by commas.
 */
export async function connectionOptions(
  servers: string,
  env: Readonly<NodeJS.ProcessEnv>,
): Promise<nats.NodeConnectionOptions> {
  const urls = servers.split(',').map((url) => url.trim())
  if (!urls.every((url) => /^(?:nats|tls):\/\/[^\s/@?#]+$/.test(url) && URL.canParse(url))) {
    throw new UsageError(
      'A NATS server looks like nats://host:4222 or tls://host:4222. Credentials belong in NATS_CREDS, NATS_NKEY, NATS_TOKEN, or NATS_USER and NATS_PASSWORD.',
    )
  }
  const { NATS_CREDS: creds, NATS_NKEY: nkey, NATS_TOKEN: token, NATS_USER: user, NATS_PASSWORD: password } = env
  const authenticator = [
    ...(creds ? [nats.credsAuthenticator(await readBytes(creds))] : []),
    ...(nkey ? [nats.nkeyAuthenticator(Buffer.from((await readText(nkey)).trim()))] : []),
    ...(token ? [nats.tokenAuthenticator(token)] : []),
    ...(user ? [nats.usernamePasswordAuthenticator(user, password)] : []),
  ]
  const tls: Record<string, string> = {}
  for (const part of ['ca', 'cert', 'key']) {
    const file = env[`NATS_${part.toUpperCase()}`]
    if (file) tls[part] = await readText(file)
  }
  // The client ignores the scheme, and insists on TLS only if it has these options.
  const needsTls = Object.keys(tls).length > 0 || urls.some((url) => url.startsWith('tls:'))
  const base = { name: 'cipherlog bridge', servers: urls, reconnect: false, timeout: 5000 }
  return { ...base, authenticator, ...(needsTls && { tls }) }
}

/** @throws CipherlogError `ERR_BROKER` if the broker refuses; `ERR_UNAVAILABLE` if another attempt may succeed. */
export async function withBroker(
  options: nats.NodeConnectionOptions,
  use: (broker: Broker) => Promise<void>,
): Promise<void> {
  const connection = await asked(() => nats.connect(options))
  try {
    const manager = await asked(() => js.jetstreamManager(connection, { checkAPI: false }))
    const payloadBytesMax = connection.info!.max_payload
    await use({
      stream: (name) => asked(() => streamOf(manager, name, payloadBytesMax), `stream ${name}`),
      publisher: (subject) => asked(() => publisherOf(manager, subject, payloadBytesMax), `subject ${subject}`),
    })
  } finally {
    await connection.close()
  }
}

async function streamOf(manager: js.JetStreamManager, name: string, payloadBytesMax: number): Promise<Stream> {
  const { config } = await manager.streams.info(name)
  if (config.retention !== js.RetentionPolicy.Limits) {
    throw new CipherlogError(
      'ERR_BROKER',
      `Stream ${name} has the retention policy ${config.retention}, which deletes messages that others have consumed. Publish to a stream with the policy limits instead, bridge that one, and make it the source of ${name}.`,
    )
  }
  const ask = <T>(request: () => Promise<T>): Promise<T> => asked(request, `stream ${name}`)
  return {
    name,
    async state() {
      const { created, state } = await ask(() => manager.streams.info(name))
      return { created, firstSequence: state.first_seq, lastSequence: state.last_seq }
    },
    timeOf: async (seq) => (await ask(() => manager.streams.getMessage(name, { seq })))?.time,
    async *read(from) {
      const info = await ask(() => manager.consumers.add(name, consumerFrom(from, config)))
      const consumer = manager.jetstream().consumers.getConsumerFromInfo(info)
      try {
        const fetchMax = Math.max(1, Math.floor(fetchBytesMax / payloadBytesMax))
        let [pending, delivered] = [info.num_pending, 0]
        for (;;) {
          const messages: Message[] = []
          let bytes = 0
          do {
            // A request returns only when it is full or has expired, so it asks for no more than there is.
            const count = Math.min(Math.max(1, pending), fetchMax, batchMessagesMax - messages.length)
            const fetched = await ask(() => fetchFrom(consumer, count))
            for (const message of fetched) {
              if (message.info.deliverySequence !== ++delivered) throw unavailable('a delivery was lost')
              messages.push(messageOf(message))
              bytes += message.data.length
            }
            // Only the broker can tell an idle stream from a consumer that has died.
            pending = fetched.at(-1)?.info.pending ?? (await ask(() => pendingOf(consumer, delivered)))
            if (fetched.length === 0) break
          } while (pending > 0 && messages.length < batchMessagesMax && bytes < batchBytes)
          yield { messages, pending }
        }
      } finally {
        // A stream may allow few consumers. If this fails, the broker removes the consumer once it is idle.
        await consumer.delete().catch(() => undefined)
      }
    },
  }
}

function consumerFrom(from: number | Date, { consumer_limits: limits }: js.StreamConfig): Partial<js.ConsumerConfig> {
  return {
    ...(typeof from === 'number'
      ? { deliver_policy: js.DeliverPolicy.StartSequence, opt_start_seq: from }
      : { deliver_policy: js.DeliverPolicy.StartTime, opt_start_time: from.toISOString() }),
    ack_policy: js.AckPolicy.None,
    inactive_threshold: Math.min(nats.nanos(consumerIdleMs), limits?.inactive_threshold || Infinity),
    mem_storage: true,
    num_replicas: 1,
  }
}

async function fetchFrom(consumer: js.Consumer, count: number): Promise<js.JsMsg[]> {
  const fetched: js.JsMsg[] = []
  for await (const message of await consumer.fetch({ max_messages: count, expires: fetchMs })) fetched.push(message)
  return fetched
}

async function pendingOf(consumer: js.Consumer, received: number): Promise<number> {
  const { delivered, num_pending: pending } = await consumer.info()
  if (delivered.consumer_seq !== received) throw unavailable('a delivery was lost')
  return pending
}

function messageOf(message: js.JsMsg): Message {
  const { seq: sequence, subject, data, timestampNanos } = message
  // The message's own `time` passes through a float, and can differ from the time of the stored message.
  return { sequence, time: new Date(Number(timestampNanos / 1_000_000n)), subject, headers: headersOf(message), data }
}

function headersOf(message: js.JsMsg): Message['headers'] {
  // The broker stores any header, and the client refuses to parse some.
  return unlessThrown(nats.InvalidArgumentError, () => Object.fromEntries(message.headers ?? []))
}

async function publisherOf(manager: js.JetStreamManager, subject: string, payloadBytesMax: number) {
  const { config, created, state } = await manager.streams.info(await manager.streams.find(subject))
  const client = manager.jetstream()
  const ask = <T>(request: () => Promise<T>): Promise<T> => asked(request, `subject ${subject}`)
  /** JetStream drops a repeated id in the whole stream, also if another subject has used it, and also after a purge. */
  const isDelivered = async (seq: number, data: Uint8Array, since: number): Promise<boolean> => {
    const stored = await ask(() => manager.streams.getMessage(config.name, { seq })).catch((error: unknown) => {
      // The credentials may not allow a look at the message.
      if (errorCode(error) !== 'ERR_BROKER') throw error
    })
    if (stored) return stored.subject === subject && (seq > since || equalBytes(stored.data, data))
    // A consumer may have removed what this feed has published.
    return seq > since && config.subjects.every((each) => each === subject)
  }
  return {
    subject,
    stream: config.name,
    identity: `${config.name} of ${created}`,
    lastSequence: state.last_seq,
    duplicateWindowMs: nats.millis(config.duplicate_window),
    dataBytesMax: Math.min(payloadBytesMax, config.max_msg_size > 0 ? config.max_msg_size : Infinity) - headerBytes,
    async publish(msgID: string, data: Uint8Array, since: number) {
      const { duplicate, seq } = await ask(() => client.publish(subject, data, { msgID }))
      if (!duplicate || (await isDelivered(seq, data, since))) return
      const feed = hash('sha256', since === 0 ? subject : `${subject} ${since}`).slice(0, 16)
      await ask(() => client.publish(subject, data, { msgID: `${msgID} ${feed}` }))
    },
  }
}

/** Turns the errors of the NATS client into those of this command. */
async function asked<T>(request: () => Promise<T>, what = 'the connection'): Promise<T> {
  try {
    return await request()
  } catch (error) {
    if (error instanceof CipherlogError || !(error instanceof Error)) throw error
    const cause = error.cause instanceof Error && isLasting(error.cause) ? error.cause : error
    const reason = cause.message || cause.name
    if (!isLasting(cause)) throw unavailable(reason)
    throw new CipherlogError(
      'ERR_BROKER',
      `NATS cannot be used for ${what} (${reason}). Check the name, the credentials, their permissions and the certificates.`,
    )
  }
}

function isLasting(error: NodeJS.ErrnoException): boolean {
  if (error instanceof js.JetStreamApiError) {
    // 409: the same message is being stored. 429: the stream has too many requests.
    return (
      error.status < 500 && ![409, 429].includes(error.status) && error.code !== js.JetStreamApiCodes.ConsumerNotFound
    )
  }
  return (
    /^(?:Authorization|PermissionViolation|UserAuthenticationExpired|NKeys|Invalid(?:Name|Subject|Argument))Error$/.test(
      error.name,
    ) || /cert|ssl|tls|signature|credentials/i.test(error.code ?? error.message)
  )
}

function unavailable(reason: string): CipherlogError {
  return new CipherlogError('ERR_UNAVAILABLE', `NATS is not available (${reason}).`)
}

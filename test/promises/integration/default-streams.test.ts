/** No stream believes one replica unless it is told to, and each continues from the cursors of the newest release. */
import { mkdtempDisposable } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog, type Dial, type WatchEntry } from '@cipherlog/client'
import { utf8ToString } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { feedStream } from '@cipherlog/services/bridge/feed-stream'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'
import { newestRelease } from '../../released/releases.ts'
import { unpackSoftware } from '../../released/software.ts'
import { startAgent } from '../../support/agent.ts'
import { failureOf, lyingStreams, streamLies, type StreamLie } from '../../support/dishonest/streams.ts'
import { quickenKeyring } from '../../support/quick-keyring.ts'

const [namespace, offsets] = ['audit', 'offsets']
const values = [1, 2, 3]
let cluster: ProcessCluster
let last: string
let releasedCursor: string
let names = 0

beforeAll(async () => {
  cluster = await startInProcess({ rulesVersion: 7 })
  const { operator, log } = cluster
  const { keyset } = await operator.createKeyset({ suite: suites.hpkeXwing, readers: [log.keyring] })
  await operator.createNamespace({ name: namespace, machine: 'log', suite: suites.hpkeXwing, keyset })
  await createKv(cluster, offsets)
  await quickenKeyring(cluster.directory, passphrase)
  for (const value of values) {
    const written = await log.log(namespace).append(value)
    await written.receipt({ published: true })
    last = written.position
  }
  releasedCursor = await stopReleasedStreams()
  await operator.submit({ type: 'setRules', rulesVersion: 8 })
}, 300_000)
afterAll(() => cluster?.close())
afterEach(() => vi.restoreAllMocks())

/** Stops a watch and two consumers of the newest release after the first record. @returns the cursor of the watch. */
async function stopReleasedStreams(): Promise<string> {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'cipherlog-default-streams-'))
  const { client } = await unpackSoftware(newestRelease, folder.path)
  const { trustPolicy, keyring } = cluster.log
  await using released = await client.Cipherlog.connect({
    endpoints: cluster.profile.endpoints,
    trustPolicy,
    keyring: new client.Keyring(keyring.entries),
  })
  const watched = released.watch({ namespace, proven: false })
  const { resume } = (await watched.next()).value as WatchEntry
  await watched.return(undefined)
  // The second one is the consumer of that release's bridge.
  for (const name of ['old', `bridge ${namespace} old`]) {
    const options = { namespace, offsets, proven: false, finishOnAbort: true, skipUnreadable: true }
    for await (const { value } of released.consume(name, options)) if (value === 2) break
  }
  return resume
}

function connect(): Promise<Cipherlog> {
  const { trustPolicy, keyring } = cluster.log
  return Cipherlog.connect({ endpoints: cluster.profile.endpoints, trustPolicy, keyring })
}

/** The command and the agent take no `dial`. */
function dialAllWith(dial: Dial): void {
  const real = Cipherlog.connect.bind(Cipherlog)
  vi.spyOn(Cipherlog, 'connect').mockImplementation((options) => real({ ...options, dial }))
}

/** Reads until the last record, and adds what its user would act on to `seen`. */
type Stream = (seen: unknown[], start?: { readonly name: string; readonly after?: string }) => Promise<void>

/** @returns whether it is the last record. */
function note(seen: unknown[], { position, problem, value }: Partial<WatchEntry>): boolean {
  seen.push(problem ?? value)
  return position === last
}

const ofSdk =
  (open: (log: Cipherlog, name: string, after: string | undefined) => AsyncIterable<WatchEntry>): Stream =>
  async (seen, start) => {
    await using log = await connect()
    for await (const entry of open(log, start?.name ?? `reader-${names++}`, start?.after)) if (note(seen, entry)) break
  }

const ofCommand =
  (...words: string[]): Stream =>
  async (seen, start) => {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
    const range = ['--until', last, ...(start?.after === undefined ? [] : ['--after', start.after])]
    const exitCode = await run(['--dir', cluster.directory, ...words, ...range, '--json'], io)
    for (const line of io.out().split('\n').filter(Boolean)) {
      const printed = JSON.parse(line) as Partial<WatchEntry> & { 'cipherlog.value'?: number; error?: { code: string } }
      if (printed.error !== undefined) throw Object.assign(new Error(line), printed.error)
      note(seen, { value: printed['cipherlog.value'], ...printed })
    }
    if (exitCode !== 0) throw Object.assign(new Error(io.err()), { code: /ERR_\w+/.exec(io.err())?.[0] })
  }

const streams = {
  watch: ofSdk((log, _name, after) => log.watch({ namespace, after })),
  'the watch of a log': ofSdk((log, _name, after) => log.log(namespace).watch({ after })),
  consume: ofSdk((log, name) => log.consume(name, { namespace, offsets })),
  'cipherlog export': ofCommand('export', namespace),
  'cipherlog watch': ofCommand('watch', '--namespace', namespace),
  async 'the bridge'(seen, start) {
    await using log = await connect()
    const stop = new AbortController()
    async function publish(_id: string, data: Uint8Array): Promise<void> {
      if (note(seen, JSON.parse(utf8ToString(data)) as WatchEntry)) stop.abort()
    }
    const subject = start?.name ?? `out-${names++}`
    const options = { namespace, offsets, signal: stop.signal, onPublished() {}, onWarning() {} }
    await feedStream(log, { subject, identity: 'OUT', lastSequence: 0, dataBytesMax: 5000, publish }, options)
  },
  async "the agent's watch"(seen, start) {
    const agent = await startAgent(cluster.directory)
    onTestFinished(async () => void (await agent.stop()))
    const headers = start?.after === undefined ? {} : { 'last-event-id': start.after }
    const path = `/v1/watch?namespace=${namespace}`
    for await (const { event, data } of agent.events(path, headers)) {
      if (event === 'error') throw Object.assign(new Error('The stream has failed.'), data['error'])
      if (event === 'entry' && note(seen, data)) return
    }
    // A failure before the first event is an ordinary answer.
    const { error } = (await agent.call('GET', path, { headers })).json
    throw Object.assign(new Error('The call has failed.'), error ?? {})
  },
} satisfies Record<string, Stream>

describe.each(Object.entries<Stream>(streams))('%s', (_name, stream) => {
  test.each(Object.keys(streamLies) as StreamLie[])('delivers the true records if one replica %s', async (lie) => {
    const [seen, onLie] = [[], vi.fn<() => void>()]
    dialAllWith(lyingStreams(lie, 'one', onLie))
    await stream(seen)
    expect(seen).toEqual(values)
    expect(onLie).toHaveBeenCalled()
  })

  test.each(Object.keys(streamLies) as StreamLie[])('delivers nothing wrong if every replica %s', async (lie) => {
    const seen: unknown[] = []
    dialAllWith(lyingStreams(lie, 'all'))
    const failure = await stream(seen).then(
      () => undefined,
      (error: { code?: string }) => error.code ?? 'no code',
    )
    // Some lies leave the first leaf of each request as it is, so the stream may also reach its end.
    expect(seen).toEqual(values.slice(0, failure === undefined ? values.length : seen.length))
    expect(failure === undefined || failureOf(lie).test(failure), failure).toBe(true)
  })
})

test('proven: false believes the replica that it reads', async () => {
  dialAllWith(lyingStreams('calls a body erased', 'all'))
  const seen: unknown[] = []
  await ofSdk((log) => log.watch({ namespace, proven: false }))(seen)
  await ofSdk((log, name) => log.consume(name, { namespace, offsets, proven: false }))(seen)
  await ofCommand('watch', '--namespace', namespace, '--no-proven')(seen)
  expect(seen).toEqual(Array.from({ length: 9 }, () => 'ERR_ERASED'))
})

test('every stream continues exactly where an unproven one of the newest release has stopped, before the rules were raised', async () => {
  for (const [name, stream] of Object.entries<Stream>(streams)) {
    const seen: unknown[] = []
    await stream(seen, { name: 'old', after: releasedCursor })
    expect(seen, name).toEqual([2, 3])
  }
})

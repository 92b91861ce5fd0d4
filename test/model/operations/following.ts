/** Readers of the log: `read`, `watch`, `consume` and `changes`, and the cursors that they keep. */
import assert from 'node:assert/strict'
import type {
  Appended,
  Change,
  ChangeOptions,
  Cipherlog,
  ReadOptions,
  WatchEntry,
  WatchOptions,
} from '@cipherlog/client'
import { failureOf, lyingStreams, streamLies, type StreamLie } from '../../support/dishonest/streams.ts'
import { ruledNamespace, type Command } from '../model.ts'
import type { Scene } from '../scene.ts'
import { eventually, sleep } from '../world/sleep.ts'
import { by, codeOf, kvNamespaces, logNamespaces, oneOf, operation } from './operation.ts'
import { isOwed } from './reads.ts'
import { endInstances, open } from './replicated.ts'
import { writes } from './writes.ts'

const namespace = oneOf(undefined, undefined, 'people', 'people', 'events', 'sorted', 'recent')
const proven = oneOf(undefined, undefined, false)
/** `all` stands for `allPartitions`. */
const followed = {
  namespace: oneOf('people', 'people', 'events', 'events', 'sorted', 'prices', 'recent'),
  partition: oneOf(undefined, undefined, 'all', 'all', 'bank', 'acme'),
}
const modelled: readonly string[] = [...kvNamespaces, ...logNamespaces, ruledNamespace]

export const following = {
  read: operation(
    'read',
    5,
    { by, namespace, backwards: oneOf(false, true), limit: oneOf(2, 100) },
    async (scene, step) =>
      checkRead(scene, await scene.handle(step.by), {
        namespace: step.namespace,
        backwards: step.backwards,
        limit: step.limit,
      }),
  ),

  /** Continues after the last entry that an earlier step has read. */
  resume: operation('read', 5, { by, namespace }, async (scene, { by, namespace }) =>
    resume(scene, await scene.handle(by), namespace),
  ),

  catchUp: operation('read', 3, { by, namespace, proven }, async (scene, { by, ...options }) =>
    checkCatchUp(scene, await scene.handle(by), options),
  ),

  /** A default stream works around a replica that lies. Without another replica it may fail. */
  faultyStream: operation(
    'alone',
    3,
    { namespace, lie: oneOf(...(Object.keys(streamLies) as StreamLie[])) },
    async (scene, { namespace, lie }) => {
      const log = await scene.cluster.open(undefined, lyingStreams(lie, 'one'))
      try {
        await checkCatchUp(scene, log, { namespace })
      } catch (error) {
        const isAlone = (await log.view.logs.newestOf()).some(({ view }) => view.signers.members.length === 1)
        if (!isAlone || !failureOf(lie).test(codeOf(error) ?? '')) throw error
      } finally {
        await scene.cluster.close([log])
      }
    },
  ),

  /** Begins a watch that runs beside all later steps, and that `return()` ends while it is idle. */
  watch: operation('write', 2, { namespace, proven }, async (scene, { namespace, proven }) => {
    const log = await scene.handle('veteran')
    keepWatching(scene, namespace, (signal) => {
      const entries = log.watch({ namespace, ...proofs(scene, proven) })
      signal.addEventListener('abort', () => void entries.return(undefined))
      return entries
    })
  }),

  /** A consumer takes some of its entries, and stops gracefully. None of them comes again, and none is left out. */
  consume: operation(
    'write',
    3,
    { by, namespace: oneOf('people', 'events'), count: oneOf(1, 3, 100), proven },
    async (scene, { by, namespace, count, proven }) => {
      const [log, options] = [await scene.handle(by), { namespace, offsets: 'offsets', ...proofs(scene, proven) }]
      const start = (signal: AbortSignal) => log.consume(namespace, { ...options, signal })
      await checkConsumer(scene, namespace, commandsOf(scene, namespace), count, start)
    },
  ),

  changes: operation('read', 4, { by, ...followed }, async (scene, { by, ...handle }) =>
    checkChanges(scene, await scene.handle(by), handle),
  ),

  consumeChanges: operation('write', 4, { by, ...followed, count: oneOf(1, 3, 100) }, async (scene, step) => {
    const [log, consumer] = [await scene.handle(step.by), `changes of ${step.namespace} ${step.partition}`]
    const start = (signal: AbortSignal) => changesOf(scene, log, step, { consumer, offsets: 'offsets', signal })
    await checkConsumer(scene, consumer, commandsIn(scene, step), step.count, start)
  }),

  /** As `watch`, for the changes of a whole namespace. */
  watchChanges: operation('write', 2, { namespace: followed.namespace }, async (scene, { namespace }) => {
    const log = await scene.handle('veteran')
    keepWatching(scene, namespace, (signal) => changesOf(scene, log, { namespace, partition: 'all' }, { signal }))
  }),

  /** A consumer is stopped within its second handler. The next start gets that entry again, unless `finishOnAbort` was set. */
  stopInHandler: operation('alone', 2, { by, finishOnAbort: oneOf(undefined, true), proven }, async (scene, step) => {
    for (let i = 0; i < 3; i++) await writes.append.run(scene, { by: 'veteran', namespace: 'events' } as never)
    const [name, log, stop] = [`stopped-${scene.next()}`, await scene.handle(step.by), new AbortController()]
    const { finishOnAbort } = step
    const options = {
      namespace: 'events',
      offsets: 'offsets',
      finishOnAbort,
      ...proofs(scene, step.proven),
      timeoutMs: 120_000,
    }
    const finished: WatchEntry[] = []
    for await (const entry of log.consume(name, { ...options, signal: stop.signal })) {
      if (finished.length === 1) stop.abort()
      if (!stop.signal.aborted || finishOnAbort === true) finished.push(entry)
    }
    const commands = commandsOf(scene, 'events')
    for await (const entry of log.consume(name, options)) {
      finished.push(entry)
      if (commands.every((each) => !isOwed(each) || finished.some(isAt(each)))) break
    }
    checkEntries(scene, finished, commands)
  }),

  /** A standby gets nothing while the active consumer lives, and afterwards exactly the entries that this one has not finished. */
  standBy: operation(
    'alone',
    2,
    { ends: oneOf('closes', 'dies'), standby: oneOf(undefined, true), proven },
    async (scene, { ends, standby, proven }) => {
      for (let i = 0; i < 2; i++) await writes.append.run(scene, { by: 'veteran', namespace: 'events' } as never)
      const [name, options] = [
        `standby-${scene.next()}`,
        { namespace: 'events', offsets: 'offsets', ...proofs(scene, proven) },
      ]
      const [first, second] = [await open(scene), await open(scene)]
      const active = first.consume(name, { ...options, standby })
      const given = [(await active.next()).value as WatchEntry]
      await active.next()
      const commands = commandsOf(scene, 'events')
      const takingOver = (async () => {
        for await (const entry of second.consume(name, { ...options, standby: true, timeoutMs: 120_000 })) {
          given.push(entry)
          if (commands.every((each) => !isOwed(each) || given.some(isAt(each)))) break
        }
      })().catch(scene.fail)
      await sleep(15_000)
      assert.equal(given.length, 1, 'the entries before the active consumer has ended')
      if (ends === 'dies') first.replicas.close()
      await scene.cluster.close([first])
      await takingOver
      await scene.cluster.close([second])
      checkEntries(scene, given, commands)
    },
  ),
}

type Start = (signal: AbortSignal) => AsyncGenerator<WatchEntry>

function keepWatching(scene: Scene, namespace: string | undefined, start: Start): void {
  const [stop, entries] = [new AbortController(), new Array<WatchEntry>()]
  const running = (async () => {
    for await (const entry of start(stop.signal)) entries.push(entry)
    assert.ok(stop.signal.aborted, 'a watch has ended by itself')
  })().catch(scene.fail)
  scene.kept.watches.push({ namespace, entries, stop: () => (stop.abort(), running) })
}

async function checkConsumer(
  scene: Scene,
  name: string,
  commands: Command[],
  count: number,
  start: Start,
): Promise<void> {
  const { consumed } = scene.model.stored
  const done = consumed.get(name) ?? new Set()
  consumed.set(name, done)
  const pending = commands.filter(({ position }) => !done.has(position))
  const stop = new AbortController()
  const consumer = start(stop.signal)
  const given: WatchEntry[] = []
  const missing = (): Command[] => pending.filter((each) => isOwed(each) && !given.some(isAt(each)))
  for (;;) {
    // An entry counts as done when the next one is asked for.
    const isLast = given.length >= count || missing().length === 0
    const timer = setTimeout(() => stop.abort(), isLast ? 3000 : 90_000)
    const next = await consumer.next().finally(() => clearTimeout(timer))
    if (next.done === true || isLast) break
    given.push(next.value)
  }
  await consumer.return(undefined)
  const isWhole = given.length < count
  checkEntries(scene, given, isWhole ? pending : pending.filter((command) => given.some(isAt(command))))
  for (const { position } of given) done.add(position)
}

interface Followed {
  readonly namespace: string
  readonly partition?: string | undefined
}

const partitionOf = ({ namespace, partition }: Followed): string | undefined =>
  partition === 'all' || namespace === 'sorted' ? undefined : partition

const commandsIn = (scene: Scene, handle: Followed): Command[] =>
  commandsOf(scene, handle.namespace).filter(
    (each) => handle.partition === 'all' || each.partition === partitionOf(handle),
  )

/** Yields the changes of a handle as entries. It ends at the marker. */
async function* changesOf(
  scene: Scene,
  log: Cipherlog,
  handle: Followed,
  more: ChangeOptions & { readonly caughtUp?: true },
): AsyncGenerator<WatchEntry> {
  const { namespace } = handle
  const options: ChangeOptions = {
    allPartitions: handle.partition === 'all',
    acceptedLosses: scene.model.acceptedLosses(),
    // `checkEntries` notices if a change that is owed has passed for a dropped one.
    onProblem: ({ position, error }) => assert.equal(error.code, 'ERR_ERASED', `the changes pass ${position}`),
    ...more,
  }
  const machine = logNamespaces.some((each) => each === namespace) ? 'log' : 'kv'
  const changes: AsyncIterable<Change | Appended> = log[machine](namespace, { partition: partitionOf(handle) }).changes(
    options,
  )
  for await (const change of changes) {
    if (change.caughtUp) return
    const command = scene.model.stored.commands.find(({ position }) => position === change.position)
    if (command !== undefined)
      assert.equal('expiresAt' in change, command.expiresAt !== undefined, 'whether a change has an expiry')
    yield { namespace, name: '', verdictName: 'applied', ...change } as WatchEntry
  }
}

export async function checkChanges(scene: Scene, log: Cipherlog, handle: Followed): Promise<void> {
  const entries: WatchEntry[] = []
  for await (const entry of changesOf(scene, log, handle, { caughtUp: true })) entries.push(entry)
  checkEntries(scene, entries, commandsIn(scene, handle))
}

export async function checkCatchUp(scene: Scene, log: Cipherlog, { namespace, proven }: WatchOptions): Promise<void> {
  const entries: WatchEntry[] = []
  for await (const entry of log.watch({ namespace, ...proofs(scene, proven), caughtUp: true })) {
    if (entry.caughtUp === true) break
    entries.push(entry)
  }
  checkEntries(scene, entries, commandsOf(scene, namespace))
}

export async function checkRead(scene: Scene, log: Cipherlog, options: ReadOptions): Promise<void> {
  const entries = await readAll(log, options)
  checkEntries(scene, options.backwards === true ? entries.reverse() : entries, commandsOf(scene, options.namespace))
}

export async function resume(scene: Scene, log: Cipherlog, namespace: string | undefined): Promise<void> {
  const reader = scene.kept.readers.get(namespace) ?? { after: undefined, seen: new Set<string>() }
  scene.kept.readers.set(namespace, reader)
  let entries: WatchEntry[] | undefined
  for (let restores = scene.history.restores; entries === undefined; restores--) {
    try {
      entries = await readAll(log, { namespace, after: reader.after })
    } catch (error) {
      if (codeOf(error) !== 'ERR_POLICY_RESTORED' || restores === 0) throw error
      reader.after = (error as { details: { goOnAfter: string } }).details.goOnAfter
    }
  }
  const unseen = commandsOf(scene, namespace).filter(({ position }) => !reader.seen.has(position))
  checkEntries(scene, entries, unseen)
  for (const { position } of unseen) reader.seen.add(position)
  reader.after = entries.at(-1)?.resume ?? reader.after
}

/** Ends the running watches, once each has given all that was written. */
export async function endWatches(scene: Scene): Promise<void> {
  await endInstances(scene)
  for (const { namespace, entries, stop } of scene.kept.watches.splice(0)) {
    const commands = commandsOf(scene, namespace)
    try {
      await eventually(() =>
        assert.ok(
          commands.filter(isOwed).every((each) => entries.some(isAt(each))),
          'a watch lacks entries',
        ),
      )
      await sleep(0)
    } finally {
      await stop()
    }
    checkEntries(scene, entries, commands, { wasEarlier: true })
  }
}

/** A proven reader continues past a hole only if its own user names the position. */
function proofs({ model }: Scene, proven: boolean | undefined): Pick<WatchOptions, 'proven' | 'acceptedLosses'> {
  return { proven, acceptedLosses: proven === false ? undefined : model.acceptedLosses() }
}

async function readAll(log: Cipherlog, options: ReadOptions): Promise<WatchEntry[]> {
  const entries: WatchEntry[] = []
  let cursor: string | undefined
  do {
    const page = await log.read({ ...options, cursor })
    entries.push(...page.entries)
    cursor = page.cursor
  } while (cursor !== undefined)
  return entries
}

function commandsOf({ model }: Scene, namespace: string | undefined): Command[] {
  return model.stored.commands.filter((command) => namespace === undefined || command.namespace === namespace)
}

const isAt =
  ({ position }: Command) =>
  (entry: WatchEntry): boolean =>
    entry.position === position

/**
 * The entries must be these commands, each once, and in their order. Only entries of different groups have no order.
 * @param wasEarlier - the entries may have been read before an erasure.
 */
export function checkEntries(
  { history }: Scene,
  all: readonly WatchEntry[],
  commands: readonly Command[],
  { wasEarlier = false } = {},
): void {
  const entries = all.filter(
    ({ namespace, op, verdictName }) =>
      modelled.includes(namespace) && verdictName === 'applied' && ['put', 'delete', 'append'].includes(op),
  )
  const last = new Map<string, number>()
  for (const entry of entries) {
    const { position, namespace, partition, tags, name, op, value, problem } = entry
    const index = commands.findIndex((command) => command.position === position)
    assert.ok(index >= 0, `the reader is given an entry that it has had, or that nobody wrote: ${op} at ${position}`)
    assert.equal(entries.filter(isAt(commands[index]!)).length, 1, 'how often an entry is given')
    const command = commands[index]!
    if (problem !== undefined) {
      assert.ok(!isOwed(command), `an entry comes without its value, with the problem ${problem}: ${op} at ${position}`)
    } else {
      const mayShow = op === 'delete' ? command.isNameErased !== true : !command.isErased
      assert.ok(mayShow || wasEarlier, `an erased entry comes with its value: ${op} at ${position}`)
      assert.deepEqual(
        { namespace, partition, tags, name, op, value: value ?? undefined },
        {
          namespace: command.namespace,
          partition: command.partition,
          tags: command.tags,
          name: command.name,
          op: command.op,
          value: command.value,
        },
        'an entry of the log',
      )
    }
    // The stored key of an append stays the same under a new name key.
    if (history.hasSplit && history.hasNewNameKey && op !== 'append') continue
    const line = history.hasSplit ? JSON.stringify([command.namespace, command.partition ?? command.name]) : ''
    assert.ok((last.get(line) ?? -1) < index, 'entries come in another order than they were written')
    last.set(line, index)
  }
  const missing = commands.filter((command) => isOwed(command) && !entries.some(isAt(command)))
  assert.equal(missing.length, 0, `the reader lacks entries: ${missing.map(({ position }) => position).join(', ')}`)
}

/** Readers of the log: `read`, `watch` and `consume`, and the cursors that they keep. */
import assert from 'node:assert/strict'
import type { Cipherlog, ReadOptions, WatchEntry, WatchOptions } from '@cipherlog/client'
import { failureOf, lyingStreams, streamLies, type StreamLie } from '../../support/dishonest/streams.ts'
import { ruledNamespace, type Command } from '../model.ts'
import type { Scene } from '../scene.ts'
import { eventually, sleep } from '../world/sleep.ts'
import { by, codeOf, kvNamespaces, logNamespaces, oneOf, operation } from './operation.ts'
import { isOwed } from './reads.ts'
import { endInstances, open } from './replicated.ts'
import { writes } from './writes.ts'

const namespace = oneOf(undefined, undefined, 'people', 'people', 'events', 'sorted', 'recent')
const proven = oneOf(undefined, true)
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

  /** A proven stream works around a replica that lies. Without another replica it may fail. */
  faultyStream: operation(
    'alone',
    3,
    { namespace, lie: oneOf(...(Object.keys(streamLies) as StreamLie[])) },
    async (scene, { namespace, lie }) => {
      const log = await scene.cluster.open(undefined, lyingStreams(lie, 'one'))
      try {
        await checkCatchUp(scene, log, { namespace, proven: true })
      } catch (error) {
        const isAlone = (await log.view.logs.newestOf()).some(({ view }) => view.signers.members.length === 1)
        if (!isAlone || !failureOf(lie).test(codeOf(error) ?? '')) throw error
      } finally {
        await scene.cluster.close([log])
      }
    },
  ),

  /** Begins a watch that runs beside all later steps. */
  watch: operation('write', 2, { namespace, proven }, async (scene, { namespace, proven }) => {
    const [log, stop, entries] = [await scene.handle('veteran'), new AbortController(), new Array<WatchEntry>()]
    const running = (async () => {
      for await (const entry of log.watch({ namespace, ...proofs(scene, proven), signal: stop.signal }))
        entries.push(entry)
      assert.ok(stop.signal.aborted, 'a watch has ended by itself')
    })().catch(scene.fail)
    scene.kept.watches.push({ namespace, entries, stop: () => (stop.abort(), running) })
  }),

  /** A consumer takes some of its entries, and stops gracefully. None of them comes again, and none is left out. */
  consume: operation(
    'write',
    3,
    { by, namespace: oneOf('people', 'events'), count: oneOf(1, 3, 100), proven },
    async (scene, step) => {
      const { consumed } = scene.model.stored
      const done = consumed.get(step.namespace) ?? new Set()
      consumed.set(step.namespace, done)
      const pending = commandsOf(scene, step.namespace).filter(({ position }) => !done.has(position))
      const stop = new AbortController()
      const options = {
        namespace: step.namespace,
        offsets: 'offsets',
        ...proofs(scene, step.proven),
        signal: stop.signal,
      }
      const consumer = (await scene.handle(step.by)).consume(step.namespace, options)
      const given: WatchEntry[] = []
      const missing = (): Command[] => pending.filter((each) => isOwed(each) && !given.some(isAt(each)))
      for (;;) {
        // An entry counts as done when the next one is asked for.
        const isLast = given.length >= step.count || missing().length === 0
        const timer = setTimeout(() => stop.abort(), isLast ? 3000 : 90_000)
        const next = await consumer.next().finally(() => clearTimeout(timer))
        if (next.done === true || isLast) break
        given.push(next.value)
      }
      await consumer.return(undefined)
      const isWhole = given.length < step.count
      checkEntries(scene, given, isWhole ? pending : pending.filter((command) => given.some(isAt(command))))
      for (const { position } of given) done.add(position)
    },
  ),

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
  return { proven, acceptedLosses: proven === true ? model.acceptedLosses() : undefined }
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
      assert.ok(!isOwed(command), `an entry comes without its value, with the problem ${problem}`)
    } else {
      const mayShow = op === 'delete' ? command.isNameErased !== true : !command.isErased
      assert.ok(mayShow || wasEarlier, 'an erased entry comes with its value')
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

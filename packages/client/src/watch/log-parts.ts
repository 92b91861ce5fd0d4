/**
 * Determines which part of each log a reader reads. A log has one predecessor, or two after a merge, and several logs
 * can share one. Each log is read once, and only after its predecessors, so the commands of every key stay in order.
 */
import { parsePosition } from '@cipherlog/format'
import type { Lineage } from '../trust/lineage.ts'
import { lineageOf, locate } from '../trust/positions.ts'
import { positionsOf } from './cursor.ts'
import { contextsFor, type LogContext } from './log-entry.ts'
import { leafAt, millisecondsOf } from './log-time.ts'
import type { LogRange } from './log-range.ts'
import { requireKept } from './restored-cursor.ts'

export interface PartStart {
  readonly leaf: number
  /** Number of that leaf's commands that were already read. */
  readonly commandsDone: number
  /** Number of leaves that the log must have. */
  readonly knownSize: number
  /** The reader wants everything that is available, so a log that no replica has kept is skipped. */
  readonly fromOldest: boolean
  /** Commands with an earlier log time are left out, milliseconds. */
  readonly since: number
}

export interface PartEnd {
  /** The last leaf to read. */
  readonly lastLeaf: number
  /** How many of its commands are read. */
  readonly commands: number
  /** Commands with this log time or a later one are left out, milliseconds. */
  readonly until: number
}

/**
 * Whether a leaf lies past the end of a part.
 * @param logTime - milliseconds, if it is known.
 */
export function isPastEnd(end: PartEnd | undefined, leaf: number, logTime = -Infinity): boolean {
  return end !== undefined && (leaf > end.lastLeaf || logTime >= end.until)
}

/** A log from which a part of the range is read. */
export interface LogPart {
  /** The context of the replicas that have the log, as their own or as a predecessor. */
  readonly context: LogContext
  readonly generation: number
  readonly origin: string
  /** The origins of its predecessors. */
  readonly before: readonly string[]
  readonly start: PartStart
  /** Undefined if the range has no end. */
  readonly end: PartEnd | undefined
}

type Log = Omit<LogPart, 'start' | 'end'>

const wholeLog: PartStart = { leaf: 0, commandsDone: 0, knownSize: 0, fromOldest: true, since: -Infinity }

/**
 * The logs that contain a part of the range, each after its predecessors.
 * @param contexts - the contexts of the newest logs.
 * @throws TypeError, RangeError on invalid arguments; as {@link locate}.
 */
export async function partsOf(whole: LogContext, contexts: readonly LogContext[], range: LogRange): Promise<LogPart[]> {
  const logs = logsOf(contexts)
  const start = await startsOf(whole, contexts, logs, range)
  const end = await endsOf(whole, contexts, logs, range)
  const parts: LogPart[] = []
  for (const log of logs) {
    const from = await start(log)
    const to = from && (await end(log))
    if (from !== undefined && to !== 'nothing') parts.push({ ...log, start: from, end: to })
  }
  return parts
}

/** The successors of the `known` logs that have begun since, to be read from their beginnings. */
export async function partsSince(
  whole: LogContext,
  contexts: readonly LogContext[],
  { until }: LogRange,
  known: ReadonlySet<string>,
): Promise<LogPart[]> {
  const reached = new Set(known)
  const parts = await partsOf(whole, contexts, { until })
  return parts.filter(({ origin, before }) => {
    const isNew = !known.has(origin) && before.some((each) => reached.has(each))
    if (isNew) reached.add(origin)
    return isNew
  })
}

/** All logs that the contexts can read, in order of generation. */
function logsOf(contexts: readonly LogContext[]): Log[] {
  const logs = new Map<string, Log>()
  for (const context of contexts) {
    const { lineage } = context.view
    for (const generation of lineage.generations) {
      const origin = lineage.originOf(generation)
      const before = lineage.before(generation).map((each) => lineage.originOf(each))
      if (!logs.has(origin)) logs.set(origin, { context, generation, origin, before })
    }
  }
  return [...logs.values()].sort((a, b) => a.generation - b.generation)
}

/** Resolves to undefined if the log lies entirely before the range. */
type StartOf = (log: Log) => Promise<PartStart | undefined>
type EndOf = (log: Log) => Promise<PartEnd | 'nothing' | undefined>

async function startsOf(
  whole: LogContext,
  contexts: readonly LogContext[],
  logs: readonly Log[],
  { from, after, since }: LogRange,
): Promise<StartOf> {
  if (from !== undefined && (!Number.isSafeInteger(from) || from < 0)) {
    throw new RangeError('from must be the number of a leaf, 0 or above')
  }
  if ([from, after, since].filter((start) => start !== undefined).length > 1) {
    throw new TypeError('give only one of from, after and since')
  }
  if (after !== undefined) {
    const { at, before } = await parseCursor(whole, contexts, after)
    return async ({ origin }) => {
      if (before.has(origin)) return undefined
      const position = at.get(origin)
      if (position === undefined) return { ...wholeLog, fromOldest: false }
      const { leaf, command } = position
      const begun = command === undefined ? { leaf: leaf + 1, commandsDone: 0 } : { leaf, commandsDone: command + 1 }
      return { ...begun, knownSize: leaf + 1, fromOldest: false, since: -Infinity }
    }
  }
  if (since !== undefined) {
    const ms = millisecondsOf('since', since)
    const states = await statesAt(logs, ms)
    return async (log) => {
      const state = states.get(log)
      if (state === 'ended') return undefined
      if (state === 'not begun') return { ...wholeLog, since: ms }
      const { leaf } = await leafAt(log.context, log.generation, ms)
      return { leaf, commandsDone: 0, knownSize: leaf, fromOldest: leaf === 0, since: ms }
    }
  }
  // Leaf 0 never holds a command. A reader that wants only the newest generation says 1.
  if (from === undefined || from === 0) return async () => wholeLog
  return async ({ context, generation }) =>
    generation === context.view.lineage.generation
      ? { ...wholeLog, leaf: from, knownSize: from, fromOldest: false }
      : undefined
}

async function endsOf(
  whole: LogContext,
  contexts: readonly LogContext[],
  logs: readonly Log[],
  { until }: LogRange,
): Promise<EndOf> {
  if (until === undefined) return async () => undefined
  if (typeof until === 'string') {
    const { at, before } = await parseCursor(whole, contexts, until)
    return async ({ origin }) => {
      const position = at.get(origin)
      if (before.has(origin)) return undefined
      if (position === undefined) return 'nothing'
      const { leaf, command } = position
      return { lastLeaf: leaf, commands: command === undefined ? Infinity : command + 1, until: Infinity }
    }
  }
  const ms = millisecondsOf('until', until)
  const states = await statesAt(logs, ms)
  return async (log) => {
    const state = states.get(log)
    if (state === 'not begun') return 'nothing'
    const rest = { lastLeaf: Infinity, commands: Infinity, until: ms }
    if (state === 'ended') return rest
    const { leaf, isAhead } = await leafAt(log.context, log.generation, ms)
    return isAhead ? rest : { ...rest, lastLeaf: leaf - 1 }
  }
}

type LogState = 'not begun' | 'serving' | 'ended'

/**
 * The state of each log at a time. A log had ended if a successor had begun, so the search goes back from the newest
 * logs, and proves no start of a log that had ended.
 */
async function statesAt(logs: readonly Log[], ms: number): Promise<ReadonlyMap<Log, LogState>> {
  const states = new Map<Log, Promise<LogState>>()
  const ofSuccessors = new Map<string, Promise<LogState>[]>(logs.map(({ origin }) => [origin, []]))
  const stateOf = async ({ context, generation, origin }: Log): Promise<LogState> => {
    if ((await Promise.all(ofSuccessors.get(origin)!)).some((state) => state !== 'not begun')) return 'ended'
    // A predecessor may have commands of the very millisecond in which this log began.
    return (await context.view.lineage.startedAt(generation)) >= ms ? 'not begun' : 'serving'
  }
  for (const log of logs.toReversed()) {
    const state = stateOf(log)
    states.set(log, state)
    for (const origin of log.before) ofSuccessors.get(origin)!.push(state)
  }
  return new Map(await Promise.all([...states].map(async ([log, state]) => [log, await state] as const)))
}

/** How far a reader is. */
interface ParsedCursor {
  /** By origin. */
  readonly at: ReadonlyMap<string, { readonly leaf: number; readonly command?: number }>
  /** Logs that were read to their ends, because the reader is in one of their successors. */
  readonly before: ReadonlySet<string>
}

/** A log that the cursor does not mention has not been read. Throws as {@link locate}. */
async function parseCursor(whole: LogContext, contexts: readonly LogContext[], cursor: string): Promise<ParsedCursor> {
  let lineages: readonly Lineage[] = contexts.map(({ view }) => view.lineage)
  const at = new Map<string, { readonly leaf: number; readonly command?: number }>()
  const before = new Set<string>()
  const positions = positionsOf(cursor)
  // The reader may have read other groups too, and so their predecessors.
  if (positions.some((text) => lineageOf(lineages, text) === undefined)) {
    lineages = (await contextsFor(whole, undefined)).map(({ view }) => view.lineage)
  }
  await requireKept(whole.view.logs, lineages, positions)
  for (const text of positions) {
    const { origin, leaf, command } = parsePosition(text)
    // For a position of another cluster, `locate` throws the error.
    const lineage = lineageOf(lineages, text) ?? contexts[0]!.view.lineage
    const { generation } = await locate(lineage, text)
    const known = at.get(origin)
    const isLater =
      known === undefined ||
      leaf > known.leaf ||
      (leaf === known.leaf && (command ?? Infinity) > (known.command ?? Infinity))
    if (isLater) at.set(origin, command === undefined ? { leaf } : { leaf, command })
    const left = [...lineage.before(generation)]
    for (let next = left.pop(); next !== undefined; next = left.pop()) {
      const name = lineage.originOf(next)
      if (!before.has(name)) left.push(...lineage.before(next))
      before.add(name)
    }
  }
  return { at, before }
}

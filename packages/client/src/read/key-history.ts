/**
 * Reads the history of a name: all its values and deletions, or the value at a position. Replicas search their logs for
 * it. Each version is proven, but that none is missing is only the replica's claim.
 */
import { valuesMax, type CommandPosition, type HistoryQuery, type KeyHistory } from '@cipherlog/api'
import { CipherlogError, DecodeError, equalBytes, isAllZero, VerificationError } from '@cipherlog/core'
import { parsePosition } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import type { OptionKinds } from '@cipherlog/value/arguments'
import { attributionIn } from '@cipherlog/value/attribution'
import type { Value } from '@cipherlog/value/content'
import { composed, readableForms } from '@cipherlog/value/unicode-forms'
import type { NameScope } from '../keys/names.ts'
import { callOptionKinds, type CallOptions } from '../model/deadline.ts'
import { anotherCommand } from '../model/errors.ts'
import { isProblemOfValue, wrongName } from '../model/value-problems.ts'
import { olderState } from '../transport/replicas.ts'
import { findNamespace } from '../trust/namespaces.ts'
import { locate, precedes, type Location } from '../trust/positions.ts'
import { fetchRecord, logTimeOf } from '../trust/stored-command.ts'
import type { ProvenPut } from './proven-put.ts'
import { factsOf, readFrom, type OpenedContent, type Read, type ReadContext, type Reader } from './reader.ts'

/** A history omits erased values, and includes those that have expired since. So does `get` with `at`. */
export interface HistoryOptions extends CallOptions {
  /**
   * Returns only versions up to and including this position, which can be the `position` of any read or write. A
   * position in a group that never had the name is compared by log time, so the result is as exact as the clocks of the
   * two leaders.
   */
  readonly until?: string | undefined
  /** The maximum number of versions. Default: all. */
  readonly limit?: number | undefined
}

export const historyOptionKinds: OptionKinds<HistoryOptions> = {
  ...callOptionKinds,
  until: ['string'],
  limit: ['number'],
}

/** A value that a name had, or its deletion. */
export interface Version<T = Value> extends Omit<Read<T>, 'value' | 'newest'> {
  readonly op: 'put' | 'delete'
  /** Undefined for a deletion, and if there is a `problem`. */
  readonly value: T | undefined
  /** The error code that explains why the value was not opened, such as `ERR_KEY_MISSING`. */
  readonly problem: string | undefined
}

/**
 * The versions of a name, the newest first.
 * @param options.skip - the position of a version that the caller has already.
 */
export async function* versionsOf(
  context: ReadContext,
  scope: NameScope,
  name: string,
  { until, limit = Infinity, skip }: HistoryOptions & { readonly skip?: string | undefined },
): AsyncGenerator<Version> {
  checkLimit(limit, 'versions')
  let left = limit
  for await (const found of commandsOf(context, scope, name, until, { max: limit, withLost: true })) {
    const op = found.put.head.op as Version['op']
    const facts = { ...factsOf(found.put), op }
    if (facts.position === skip) continue
    try {
      if (found.isLost) throw new DecodeError('ERR_DECODE_BODY', 'The value is lost.')
      const content = await openVersion(scope, found)
      if (content === undefined) continue
      const { value, subjectId } = content
      const subject = subjectId === undefined ? {} : { subjectId }
      const version = {
        ...facts,
        ...subject,
        ...attributionIn(content),
        value: op === 'put' ? value : undefined,
        problem: undefined,
      }
      yield context.reader.withReceipt(version, found.put)
    } catch (error) {
      // A faulty writer must not hide what was there before.
      if (!isProblemOfValue(error)) throw error
      yield context.reader.withReceipt({ ...facts, value: undefined, problem: error.code }, found.put)
    }
    if (--left === 0) return
  }
}

/** @throws RangeError */
export function checkLimit(limit: number, unit: string): void {
  if (limit === Infinity || (Number.isSafeInteger(limit) && limit >= 1)) return
  throw new RangeError(`limit must be a number of ${unit}, 1 or above`)
}

/** The value that a name had at a position; undefined if it had none, or if that value was erased. */
export async function valueAt(
  context: ReadContext,
  scope: NameScope,
  name: string,
  position: string,
): Promise<Read | undefined> {
  for await (const found of commandsOf(context, scope, name, position, { max: 1, withErased: true })) {
    // The value before an erased one was no longer the value of the name.
    if (found.put.head.op === 'delete' || found.put.ciphertext.length === 0) return undefined
    const content = await openVersion(scope, found)
    if (content === undefined) return undefined
    const read = readFrom(found.put, content)
    const hasExpired = read.expiresAt !== undefined && read.expiresAt <= (await logTimeAt(context, position))
    return hasExpired ? undefined : context.reader.withReceipt(read, found.put)
  }
  return undefined
}

/** The newest put or deletion of a name. The head of a command outlasts its erasure and its retention. */
export async function lastWrite(context: ReadContext, scope: NameScope, name: string): Promise<ProvenPut | undefined> {
  const commands = commandsOf(context, scope, name, undefined, { max: 1, withErased: true, withLost: true })
  const { done, value } = await commands.next()
  return done === true ? undefined : value.put
}

type Wanted = Pick<KeySearch, 'max' | 'withErased' | 'withLost'>

/** A search for the applied commands of one stored key. */
export interface KeySearch extends HistoryQuery {
  /** A command with another operation is a wrong answer. */
  readonly ops: readonly string[]
  /** Also returns the commands whose loss operators have accepted. Default: the search fails at the first. */
  readonly withLost?: boolean | undefined
  /** Checks the page with which a replica ends the search. If it throws, another replica is asked for that page. */
  readonly checkLastPage?: ((found: readonly FoundCommand[]) => void) | undefined
}

export interface FoundCommand {
  /** The reader of the log that has the key. */
  readonly reader: Reader
  readonly at: CommandPosition
  readonly put: ProvenPut
  /** The replica has sent zeros, so only its head is proven. */
  readonly isLost: boolean
}

interface NamedCommand extends FoundCommand {
  /** The form of the name under which it is stored. */
  readonly name: string
}

/** Undefined if its subject was erased meanwhile. */
async function openVersion(
  { partition }: NameScope,
  { reader, name, put }: NamedCommand,
): Promise<OpenedContent | undefined> {
  const content = await reader.openUnlessErased(put)
  if (content === undefined) return undefined
  if (content.name !== name || content.partition !== partition) throw wrongName(put)
  return content
}

/**
 * Merges the commands under all Unicode forms of a name into one history. Earlier versions of the SDK stored names as
 * given.
 */
async function* commandsOf(
  context: ReadContext,
  scope: NameScope,
  name: string,
  until: string | undefined,
  { max, ...wanted }: Wanted,
): AsyncGenerator<NamedCommand> {
  const { reader } = context
  await findNamespace(context.view, scope.namespace, 'kv')
  const forms = reader.hasOlderForms(scope) ? readableForms(name) : [composed(name)]
  const { searches, heads } = await reader.underNameKey(scope.namespace, async () => {
    const searches = forms.map((form) =>
      searchAll(context, scope, form, until, { ...wanted, max: Math.min(max, valuesMax) }),
    )
    return { searches, heads: await Promise.all(searches.map((each) => each.next())) }
  })
  for (;;) {
    const newest = heads.reduce<number | undefined>((best, { done, value }, i) => {
      if (done === true) return best
      return best === undefined || precedes(heads[best]!.value!.at, value.at) ? i : best
    }, undefined)
    if (newest === undefined) return
    yield heads[newest]!.value!
    heads[newest] = await searches[newest]!.next()
  }
}

/** The commands of a name in one form, under all name keys. Everything under a later key was written later. */
async function* searchAll(
  context: ReadContext,
  scope: NameScope,
  name: string,
  until: string | undefined,
  wanted: Wanted,
): AsyncGenerator<NamedCommand, undefined> {
  let isLater = false
  for (const { key } of context.reader.names.keysOf(scope, name)) {
    const query = { namespace: scope.namespace, key, ...wanted, linearizable: true, ops: ['put', 'delete'] }
    for await (const found of searchUntil(context, query, isLater ? undefined : until)) {
      isLater = true
      yield { ...found, name }
    }
  }
  return undefined
}

/** The minimum page size when the newest commands have to be skipped. */
const passedOverMin = 32

/** The commands of a key up to a position. */
async function* searchUntil(
  context: ReadContext,
  query: KeySearch,
  until: string | undefined,
): AsyncGenerator<FoundCommand> {
  const isEarlier = until === undefined ? undefined : await comparedByTime(context, query, until)
  if (isEarlier === undefined) {
    yield* search(context, query, until)
    return
  }
  for await (const found of search(context, { ...query, max: Math.max(query.max, passedOverMin) }, undefined)) {
    if (isEarlier(found)) yield found
  }
}

type StoredKey = Pick<HistoryQuery, 'namespace' | 'key'>

/**
 * Returns a function that tells whether a command of the key is at or before a position.
 * @throws CipherlogError `ERR_NOT_FOUND` if the log has not reached the position, because the answer could still change.
 */
export async function upTo(
  context: ReadContext,
  of: StoredKey,
  until: string,
): Promise<(found: FoundCommand) => boolean> {
  const isEarlier = await comparedByTime(context, of, until)
  if (isEarlier !== undefined) return isEarlier
  const end = await context.reader.at(of.namespace, of.key, async ({ context: { view } }) => {
    const located = await locate(view.lineage, until)
    const isUnseen = located.generation === view.generation && located.leaf >= view.trusted.size
    // Proving the time of a leaf also proves that it exists.
    if (isUnseen) await logTimeAt(context, until)
    return located
  })
  return ({ at }) => precedes(at, positionAfter(end))
}

/**
 * The logs that served a key succeed each other, so a position in one of them is exact, and the result is undefined. A log
 * that never served it ran in parallel with them, and only log time relates the two. At equal times the generation decides,
 * which is correct wherever one log succeeds the other.
 */
async function comparedByTime(
  context: ReadContext,
  { namespace, key }: StoredKey,
  until: string,
): Promise<((found: FoundCommand) => boolean) | undefined> {
  const { logs } = context.view
  const log = await logs.require(parsePosition(until).origin)
  if (logs.hasServed(log, routingKeyOf(namespace, key))) return undefined
  const logTime = await logTimeAt(context, until)
  return ({ put, at }) => (put.logTime - logTime || at.generation - log.generation) < 0
}

/** The commands of a key, the newest first. @param until - a position in a log that has served the key. */
export async function* search(
  { reader: whole }: ReadContext,
  asked: KeySearch,
  until: string | undefined,
): AsyncGenerator<FoundCommand> {
  let before: CommandPosition | undefined
  do {
    const query = { ...asked, before }
    const page = await whole.at(query.namespace, query.key, (reader) => readPage(reader, query, until))
    const heads = page.found.flatMap(({ put, isLost }) => (put.ciphertext.length > 0 && !isLost ? put.head : []))
    page.found[0]?.reader.prefetchEnvelopes(heads)
    yield* page.found
    before = page.next
  } while (before !== undefined)
}

interface Page {
  readonly found: readonly FoundCommand[]
  /** The position before which the search continues. */
  readonly next: CommandPosition | undefined
}

/** @param until - where a search begins that has no `before` yet. */
async function readPage(
  reader: Reader,
  { ops, checkLastPage, withLost, ...query }: KeySearch,
  until: string | undefined,
): Promise<Page> {
  const { view, replicas } = reader.context
  const { namespace, key } = query
  const end = until === undefined ? undefined : await locate(view.lineage, until)
  const before = query.before ?? (end && positionAfter(end))
  const seenSize = Math.max(view.trusted.size, end?.generation === view.generation ? end.leaf + 1 : 0)
  let answersWithZeros = 0
  return replicas.read(async (connection) => {
    const answer: KeyHistory = await reader.verifier.ask(namespace, (knownLeaves, _earlier, excerpts) =>
      connection.history({ ...query, before, knownLeaves, ...excerpts }),
    )
    if (answer.appliedLeafCount < seenSize) throw olderState(namespace)
    const lost = answer.values.filter(({ ciphertext }) => ciphertext.length > 0 && isAllZero(ciphertext))
    // Another replica may have a copy.
    if (lost.length > 0 && (withLost !== true || ++answersWithZeros < replicas.addresses.length))
      throw valueLost(lost[0]!)
    const found: FoundCommand[] = []
    for (const command of answer.values) {
      const isErased = query.withErased === true && command.ciphertext.length === 0
      const isLost = lost.includes(command)
      const put = await (isErased || isLost
        ? reader.proveErased(connection, namespace, command)
        : reader.prove(connection, namespace, command, ops))
      if (!equalBytes(put.head.key!, key)) throw anotherCommand()
      const at = { generation: view.logAt(put.origin)!.generation, leaf: put.leaf, command: put.command }
      found.push({ reader, at, put, isLost })
    }
    checkOrder([...(before === undefined ? [] : [before]), ...found.map(({ at }) => at)])
    // The next search begins before this one, and at or before the last command.
    const last = found.at(-1)?.at
    if (answer.next !== undefined && before !== undefined) checkOrder([before, answer.next])
    if (answer.next !== undefined && last !== undefined && precedes(last, answer.next)) throw outOfOrder()
    if (answer.next === undefined) checkLastPage?.(found)
    return { found, next: answer.next }
  })
}

/** The proven log time of a position in any log of the cluster, milliseconds. */
async function logTimeAt({ view: { logs } }: ReadContext, position: string): Promise<number> {
  return logs.readingSuccessorOf(await logs.require(parsePosition(position).origin), async ({ view, replicas }) => {
    const { generation, leaf } = await locate(view.lineage, position)
    const wanted = { index: leaf, generation, waitMs: publishedMsMax }
    return logTimeOf((await replicas.read((connection) => fetchRecord(view, connection, wanted))).record)
  })
}

/** Time to wait until a leaf is published. */
const publishedMsMax = 5_000

/** A position without a command stands for all commands of its leaf. */
function positionAfter({ generation, leaf, command }: Location): CommandPosition {
  return command === undefined ? { generation, leaf: leaf + 1, command: 0 } : { generation, leaf, command: command + 1 }
}

/** @throws VerificationError unless the positions are in descending order. Otherwise a search might never end. */
function checkOrder(positions: readonly CommandPosition[]): void {
  if (positions.some((at, i) => i > 0 && !precedes(at, positions[i - 1]!))) throw outOfOrder()
}

function valueLost({ leaf: { generation, leaf }, command }: KeyHistory['values'][number]): CipherlogError {
  const message = `The value at #${leaf}.${command} of generation ${generation} is lost; \`cipherlog cluster losses\` lists such values.`
  return new CipherlogError('ERR_UNAVAILABLE', message)
}

function outOfOrder(): VerificationError {
  return new VerificationError(
    'ERR_VERIFY_ORDER',
    'The replica repeats commands or returns them out of order; ask another replica.',
  )
}

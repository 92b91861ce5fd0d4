/**
 * Reads the single contributions to a cell of a counter, and its sum as of a position. Replicas search their logs for the
 * commands of the cell's key.
 *
 * Invariant: a search that runs to its end is complete. Each command is proven to be applied to the cell, no command is
 * returned twice, and their number equals the count of the proven cell.
 */
import { valuesMax } from '@cipherlog/api'
import { errorCode, VerificationError } from '@cipherlog/core'
import { addElgamal, elgamalIdentity } from '@cipherlog/crypto/evaluate/elgamal'
import type { OptionKinds } from '@cipherlog/value/arguments'
import { readableForms } from '@cipherlog/value/unicode-forms'
import { secretOfVersion } from '../keys/key-shares.ts'
import { callOptionKinds, type CallOptions } from '../model/deadline.ts'
import { checkLimit, search, upTo, type FoundCommand, type KeySearch } from '../read/key-history.ts'
import type { ProvenPut } from '../read/proven-put.ts'
import { factsOf } from '../read/reader.ts'
import { olderState } from '../transport/replicas.ts'
import { findNamespace } from '../trust/namespaces.ts'
import { readCell, type CellState, type WantedCell } from './cell-proof.ts'
import type { CellsContext, CounterReading } from './counter.ts'
import { openSlice, rangeBits } from './open-slice.ts'

export interface ContributionOptions extends CallOptions {
  /** The name of the cell. Default: the namespace's default cell. */
  readonly cell?: string | undefined
  /** Returns only contributions up to and including this position, as `until` of `Kv.history` does. */
  readonly until?: string | undefined
  /** The maximum number of contributions. Default: all. */
  readonly limit?: number | undefined
}

export const contributionOptionKinds: OptionKinds<ContributionOptions> = {
  ...callOptionKinds,
  cell: ['string'],
  until: ['string'],
  limit: ['number'],
}

/** One amount that was added to a cell, and the proven facts about it. */
export interface Contribution {
  /** Negative for a refund. Undefined if there is a `problem`. */
  readonly amount: bigint | undefined
  /** The id of the client that wrote it, 16 bytes. Its signature proves that. */
  readonly client: Uint8Array
  /** The log time of the command, in milliseconds since 1970. */
  readonly logTime: number
  /** The position of the command, as `origin#leaf.command`. */
  readonly position: string
  /** The tree size of the checkpoint that proves it. */
  readonly treeSize: number
  /** `ERR_KEY_MISSING` if its key version is retired, destroyed or not in the keyring. A rekey moves only the sum. */
  readonly problem: string | undefined
}

/** The sum of some ciphertexts under one key version. */
interface Part {
  readonly keyEpoch: number
  readonly sum: Uint8Array
  readonly count: number
  /** The number of ciphertexts that hold their amount plus half of the range. */
  readonly adjustments: number
}

/**
 * @param range.after - the position of the last contribution that the caller has already.
 * @param signal - also ends a search that passes over contributions.
 */
export async function* contributionsOf(
  context: CellsContext,
  namespace: string,
  name: string,
  range: Pick<ContributionOptions, 'until' | 'limit'> & { readonly after: string | undefined },
  signal: AbortSignal,
): AsyncGenerator<Contribution> {
  const { reader, view } = context
  let { limit: left = Infinity, after } = range
  checkLimit(left, 'contributions')
  await findNamespace(view, namespace, 'counter')
  const cells = await reader.underNameKey(namespace, async () => {
    const keys = readableForms(name).flatMap((form) => reader.names.keysOf({ namespace }, form))
    const found: (CellState | undefined)[] = []
    // Nothing is written under an earlier name key once there is a later one.
    for (const { key } of keys.toSorted((a, b) => b.version - a.version)) {
      found.push(await newestCell(context, { namespace, key }))
    }
    return found.filter((state) => state !== undefined)
  })
  for (const state of cells) {
    const isWanted = range.until === undefined ? () => true : await upTo(context, state.cell, range.until)
    for await (const found of allCommands(context, state, signal)) {
      const { position, client, treeSize } = factsOf(found.put)
      if (after !== undefined) {
        if (position === after) after = undefined
      } else if (isWanted(found)) {
        yield { ...(await amountOf(context, found.put)), client, logTime: found.put.logTime, position, treeSize }
        if (--left === 0) return
      }
    }
  }
}

/**
 * The current sum less the later contributions. That needs no key of the earlier ones, which a rekey may have made needless.
 * @param open - opens the current sum.
 * @returns undefined if the cell had no contribution at the position.
 */
export async function sumAt(
  context: CellsContext,
  wanted: WantedCell,
  position: string,
  open: (state: CellState) => Promise<CounterReading>,
  onProgress: (fraction: number) => void,
  signal: AbortSignal | undefined,
): Promise<CounterReading | undefined> {
  await findNamespace(context.view, wanted.namespace, 'counter')
  const state = await newestCell(context, wanted)
  const isEarlier = await upTo(context, wanted, position)
  if (state === undefined) return undefined
  const later = new Map<number, Part>()
  let count = 0
  for await (const found of allCommands(context, state, signal)) {
    const { keyEpoch } = found.put.head
    if (isEarlier(found)) count++
    else later.set(keyEpoch, plus(later.get(keyEpoch), found.put))
  }
  if (count === 0) return undefined
  const current = await open(state)
  let { value } = current
  for (const part of later.values()) value -= await openPart(context, wanted.namespace, part, onProgress)
  return { ...current, value, count }
}

/** The proven cell with every contribution that was applied before this call. */
async function newestCell(context: CellsContext, wanted: WantedCell): Promise<CellState | undefined> {
  const { value: newest } = await commandsOf(context, wanted, 1, undefined).next()
  if (newest !== undefined) {
    const { trusted } = newest.reader.context.view
    // A cell that is older than a command that this client has seen is refused.
    if (newest.put.origin === trusted.origin) trusted.record(wanted.namespace, wanted.key, newest.at)
  }
  const state = await readCell(context, wanted)
  if (state === undefined && newest !== undefined) throw olderState(wanted.namespace)
  return state
}

/** @throws VerificationError `ERR_VERIFY_CONTRIBUTIONS` if no replica returns as many commands as the cell has. */
async function* allCommands(
  context: CellsContext,
  { cell, log, batchLeaf }: CellState,
  signal: AbortSignal | undefined,
): AsyncGenerator<FoundCommand> {
  const proven = cell.slices.reduce((sum, { count }) => sum + count, 0)
  let returned = 0
  const checkLastPage = (last: readonly FoundCommand[]): void => {
    const total = returned + last.filter(isContribution).length
    if (total >= proven) return
    throw new VerificationError(
      'ERR_VERIFY_CONTRIBUTIONS',
      `The cell has ${proven} contributions, and the replicas returned ${total}. They lack older parts of the log, or omit commands; try again later.`,
      { details: { proven, returned: total } },
    )
  }
  const until = `${log.trusted.origin}#${batchLeaf}`
  for await (const found of commandsOf(context, cell, Math.min(proven, valuesMax), until, checkLastPage)) {
    signal?.throwIfAborted()
    yield found
    // The rest of the log need not be searched.
    if (++returned === proven) return
  }
}

/** A rekey has the key of the first cell that it moves. */
const isContribution = ({ put }: FoundCommand): boolean => put.head.op !== 'rekey'

async function* commandsOf(
  context: CellsContext,
  { namespace, key }: WantedCell,
  max: number,
  until: string | undefined,
  checkLastPage?: KeySearch['checkLastPage'],
): AsyncGenerator<FoundCommand, undefined> {
  const query = { namespace, key, max, linearizable: true, ops: ['add', 'adjust', 'rekey'], checkLastPage }
  for await (const found of search(context, query, until)) {
    if (isContribution(found)) yield found
  }
  return undefined
}

function plus(part: Part | undefined, { head, ciphertext }: ProvenPut): Part {
  const { sum, count, adjustments } = part ?? { sum: elgamalIdentity, count: 0, adjustments: 0 }
  return {
    keyEpoch: head.keyEpoch,
    sum: addElgamal(sum, ciphertext),
    count: count + 1,
    adjustments: adjustments + Number(head.op === 'adjust'),
  }
}

async function amountOf(context: CellsContext, put: ProvenPut): Promise<Pick<Contribution, 'amount' | 'problem'>> {
  try {
    return { amount: await openPart(context, put.head.namespace, plus(undefined, put)), problem: undefined }
  } catch (error) {
    const problem = errorCode(error)
    if (problem !== 'ERR_KEY_MISSING') throw error
    return { amount: undefined, problem }
  }
}

async function openPart(
  { view, keyring }: CellsContext,
  namespace: string,
  { adjustments, ...part }: Part,
  onProgress?: (fraction: number) => void,
): Promise<bigint> {
  const { keyset, circuit } = await findNamespace(view, namespace, 'counter')
  // The command may be newer than the view.
  await view.find(({ registry }) => registry.keyset(keyset)?.versions.get(part.keyEpoch))
  const secretKey = await secretOfVersion(keyring, view.current.registry, keyset, part.keyEpoch)
  const bits = rangeBits(circuit)
  const shift = BigInt(adjustments) * 2n ** BigInt(bits - 1)
  return (await openSlice({ ...part, bound: 0 }, { secretKey, bits, near: shift, onProgress })) - shift
}

/**
 * Finds the commands that wrote or deleted one key, the newest first. The state has only the position of the newest
 * value, so older ones are found through the trail index.
 *
 * A search ends after a short time. Its answer says where the next request continues.
 */
import type { CommandPosition, KeyHistory, ProvenCommand, ProvenLeaf } from '@cipherlog/api'
import { CipherlogError, decode, emptyBytes, equalBytes, type Clock, type Semaphore } from '@cipherlog/core'
import { bundleIn, leafRecord, readCalls, storedValue, verdicts, type CommandBundle } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import type { HistoryRequest } from '../../node-api.ts'
import type { NodeJudge } from '../bodies/node-judge.ts'
import type { EndedLogs } from './ended-logs.ts'
import type { ReadPermission } from './read-permission.ts'
import type { ValueCache, ValueLeaf } from './value-cache.ts'
import {
  excerptedLeaf,
  isExcerpted,
  knownLeaf,
  ValueGoneError,
  ValueLostError,
  type ExcerptRequest,
  type ProvingTree,
  type ValueLeaves,
} from './value-leaves.ts'
import { keyTerm } from '../trail-index/terms.ts'
import type { TrailIndex } from '../trail-index/trail-index.ts'
import type { LockWaits } from '../transactions/lock-waits.ts'

const searchMsMax = 200

export interface HistoryReadsOptions {
  readonly ledger: Ledger
  readonly clock: Pick<Clock, 'monotonic'>
  readonly ended: EndedLogs
  readonly permission: ReadPermission
  readonly locks: LockWaits
  readonly semaphore: Semaphore
  readonly leaves: ValueLeaves
  readonly cache: ValueCache
  readonly index: TrailIndex
  readonly judge: () => Pick<NodeJudge, 'isLeftOut'>
}

export class HistoryReads {
  readonly #options: HistoryReadsOptions

  constructor(options: HistoryReadsOptions) {
    this.#options = options
  }

  async history({
    reader,
    bytesMax,
    knownLeaves,
    excerpts,
    wholeLeaves,
    withErased = false,
    ...query
  }: HistoryRequest): Promise<KeyHistory> {
    const { ledger, clock, permission, locks } = this.#options
    const { before, ...asked } = query
    await permission.admit(reader, { call: readCalls.history, ...asked, ...before })
    if (query.linearizable && locks.mayWait) await locks.forKeys(query.namespace, [query.key])
    const appliedLeafCount = ledger.treeSize
    const deadline = clock.monotonic() + searchMsMax
    const found: ProvenCommand[] = []
    let bytesLeft = bytesMax
    const search = this.#search(query, new Set(knownLeaves), { excerpts, wholeLeaves }, withErased)
    for await (const { command, next } of search) {
      if (command !== undefined) {
        const { record, signed, excerpt = emptyBytes } = command.leaf
        const bytes =
          (found.at(-1)?.leaf === command.leaf ? 0 : record.length + signed.length + excerpt.length) +
          command.ciphertext.length
        if (bytes > bytesLeft && found.length > 0) {
          const { generation, leaf } = command.leaf
          return { appliedLeafCount, values: found, next: { generation, leaf, command: command.command + 1 } }
        }
        bytesLeft -= bytes
        found.push(command)
      }
      if (found.length === query.max || clock.monotonic() > deadline) return { appliedLeafCount, values: found, next }
    }
    return { appliedLeafCount, values: found, next: undefined }
  }

  /**
   * Yields the commands from the newest to the oldest. After each command and each step it yields the position before
   * which the search continues.
   */
  async *#search(
    { namespace, key, before }: Pick<HistoryRequest, 'namespace' | 'key' | 'before'>,
    known: ReadonlySet<number>,
    allowed: ExcerptRequest,
    withErased: boolean,
  ): AsyncGenerator<{ readonly command?: ProvenCommand; readonly next: CommandPosition }> {
    const { ledger, leaves, cache, semaphore } = this.#options
    const search = this.#options.index.search([keyTerm(key)])
    let next: CommandPosition | undefined = this.#start(namespace, key, before)
    while (next !== undefined) {
      const { generation } = next
      const tree = leaves.tree(generation)
      // The last leaf that may hold a command before this position.
      const index: number = next.command === 0 ? next.leaf - 1 : next.leaf
      if (index < 0) {
        next = this.#endOfOlder(generation)
        continue
      }
      const gap = await semaphore.take(() => search.gapAt(tree.trail, index, -1))
      // A former member of a restored group may still have the writes that the restore has lost.
      if (gap === 0 && !this.#options.judge().isLeftOut(generation, index)) {
        const end = index === next.leaf ? next.command : Infinity
        const leaf = await cache.readLeaf(tree.trail, index)
        let proven: ProvenLeaf | undefined
        const bundle = bundleIn(await cache.readSigned(leaf))
        const erased = ledger.erasures.of(index, bundle)
        const commands = commandsOf(leaf, bundle, namespace, key).filter((command) => command < end)
        for (const command of commands) {
          const ciphertext = erased.includes(command) ? undefined : await this.#valueOf(leaf, command)
          if (ciphertext === undefined && !withErased) continue
          proven ??=
            generation === ledger.generation && known.has(index)
              ? knownLeaf(generation, index)
              : await this.#prove(allowed, tree, leaf, commands.toReversed())
          next = { generation, leaf: index, command }
          yield { command: { leaf: proven, command, ciphertext: ciphertext ?? emptyBytes }, next }
        }
      }
      next = { generation, leaf: index + 1 - Math.max(1, gap), command: 0 }
      yield { next }
    }
  }

  /** @param commands - ascending. */
  async #prove(allowed: ExcerptRequest, tree: ProvingTree, leaf: ValueLeaf, commands: number[]): Promise<ProvenLeaf> {
    const { leaves, cache } = this.#options
    if (isExcerpted(allowed, tree, leaf, commands[0]!)) {
      await cache.addHeads(leaf)
      const excerpt = cache.cachedExcerpt(leaf, commands) ?? (await cache.readExcerpt(leaf, commands))
      if (excerpt !== undefined) return excerptedLeaf(tree.generation, leaf.index, excerpt)
    }
    return leaves.prove(tree, leaf)
  }

  /** Undefined if retention has dropped the value, or another group has erased it. An accepted loss is sent as zeros. */
  #valueOf(leaf: ValueLeaf, command: number): Promise<Uint8Array | undefined> {
    return this.#options.leaves.ciphertext(leaf, command).catch((error: unknown) => {
      if (error instanceof ValueGoneError) return undefined
      if (error instanceof ValueLostError) return new Uint8Array(leaf.layout.lengthOf(command))
      throw error
    })
  }

  /** The key has no command after its newest value, so the search begins there. */
  #start(namespace: string, key: Uint8Array, before: CommandPosition | undefined): CommandPosition {
    const { ledger } = this.#options
    const { generation, leaf, command } = before ?? { generation: ledger.generation, leaf: Infinity, command: 0 }
    const size = this.#sizeOf(generation)
    const start = leaf < size ? { generation, leaf, command } : { generation, leaf: size, command: 0 }
    const stored = ledger.reads.value(namespace, key)
    if (stored === undefined) return start
    const { generation: written = 0, ...newest } = decode(storedValue, stored)
    const isLater = (start.generation - written || start.leaf - newest.leaf || start.command - newest.command) > 0
    return isLater ? { generation: written, leaf: newest.leaf, command: newest.command + 1 } : start
  }

  /** Number of leaves. The checkpoint of the root log can be later, because that log continues after it has handed its data over. */
  #sizeOf(generation: number): number {
    const { size } = this.#options.leaves.tree(generation).trail
    if (size > 0) return size
    const message = `This replica has not reached the end of generation ${generation} yet; ask another one.`
    throw new CipherlogError('ERR_TRAIL_NOT_HERE', message, { details: { generation } })
  }

  /** The end of the log before a restore, if this replica has kept one. */
  #endOfOlder(generation: number): CommandPosition | undefined {
    const older = this.#options.ended.generations.findLast((kept) => kept < generation)
    return older === undefined ? undefined : { generation: older, leaf: this.#sizeOf(older), command: 0 }
  }
}

/** The applied commands of a leaf that wrote the key, the last first. */
function commandsOf({ record }: ValueLeaf, { heads }: CommandBundle, namespace: string, key: Uint8Array): number[] {
  const { verdicts: results = [] } = decode(leafRecord, record)
  const isWanted = (command: number): boolean => {
    const head = heads[command]!
    return (
      head.namespace === namespace &&
      head.key !== undefined &&
      equalBytes(head.key, key) &&
      results[command] === verdicts.applied &&
      head.ciphertext !== undefined
    )
  }
  return [...heads.keys()].filter(isWanted).reverse()
}

/**
 * Leaves as they are on the log, and then new ones as they come. Between them stands a leaf without a record, whose
 * number is that of the next one. So a reader of a single namespace knows how far the log was searched.
 */
import { errorCode } from '@cipherlog/core'
import { type Connection, type RangeQuery, type WatchedLeaf, type WatchQuery } from '../transport/connection.ts'

const nothing = new Uint8Array(0)
/** Leaves that are in memory together where a replica can only read forwards. */
const blockLeaves = 64

/**
 * @param range - if the reader stops after a leaf, `lastLeaf`. Then new leaves come whatever their namespace, because the
 *   reader has to see that they lie behind it.
 */
export async function* presentThenNew(
  connection: Connection,
  query: WatchQuery,
  range: { readonly lastLeaf: number } | undefined,
  signal: AbortSignal,
): AsyncGenerator<WatchedLeaf> {
  let next = query.fromLeaf
  const lastLeaf = Math.min(range?.lastLeaf ?? Infinity, Number.MAX_SAFE_INTEGER)
  for await (const leaf of presentLeaves(connection, { ...query, lastLeaf }, signal)) {
    next = leaf.record.length === 0 ? leaf.leaf : leaf.leaf + 1
    yield leaf
  }
  const namespace = range === undefined ? query.namespace : undefined
  yield* connection.watch({ ...query, fromLeaf: next, namespace }, signal)
}

/** As {@link Connection.readLeaves}, also of replicas whose version cannot do so. */
export async function* presentLeaves(
  connection: Connection,
  query: RangeQuery,
  signal: AbortSignal,
): AsyncGenerator<WatchedLeaf> {
  try {
    if (connection.readLeaves !== undefined) {
      yield* connection.readLeaves(query, signal)
      return
    }
  } catch (error) {
    if (errorCode(error) !== 'ERR_UNIMPLEMENTED') throw error
  }
  // Only a leaf of each number shows how far such a replica has come.
  const everything = { ...query, namespace: undefined }
  const { fromLeaf, lastLeaf } = query
  const size = (await connection.status()).treeSize
  if (lastLeaf < fromLeaf) {
    for (let last = Math.min(fromLeaf, size - 1); last >= lastLeaf && !signal.aborted; last -= blockLeaves) {
      const first = Math.max(lastLeaf, last - blockLeaves + 1)
      const block: WatchedLeaf[] = []
      for await (const leaf of leavesUpTo(connection, { ...everything, fromLeaf: first }, last, signal))
        block.push(leaf)
      yield* block.reverse()
    }
    return
  }
  const end = Math.min(size, lastLeaf + 1)
  yield* leavesUpTo(connection, everything, end - 1, signal)
  yield { leaf: Math.max(fromLeaf, end), record: nothing, signed: nothing, body: nothing }
}

async function* leavesUpTo(
  connection: Connection,
  query: WatchQuery,
  last: number,
  signal: AbortSignal,
): AsyncGenerator<WatchedLeaf> {
  if (query.fromLeaf > last) return
  for await (const leaf of connection.watch(query, signal)) {
    yield leaf
    if (leaf.leaf >= last) return
  }
}

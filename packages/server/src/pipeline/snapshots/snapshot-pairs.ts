/** Joins or closes streams of a snapshot's pairs. */
import { type SnapshotPair } from '@cipherlog/format'

/** Closes an iteration that is not needed. Its first step acquires resources that only its end releases. */
export async function release(pairs: AsyncIterable<unknown>): Promise<void> {
  for await (const _pair of pairs) return
}

export async function* joined(...parts: AsyncIterable<SnapshotPair>[]): AsyncGenerator<SnapshotPair> {
  for (const part of parts) yield* part
}

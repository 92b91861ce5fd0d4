/**
 * Lets a read of an ended log see what later groups have erased in it (docs/operating/erasure.md "Limits").
 * This node may be a follower of such a group, and may not have applied an erasure that the leader has acknowledged.
 */
import { compareBytes, type Clock, type Signal } from '@cipherlog/core'
import type { Ledger } from '@cipherlog/machine'
import { rangeContains, routingKeyOf, type KeyRange } from '@cipherlog/registry'

/** A group without a quorum must not keep readers from the past of the other groups. */
const waitMsMax = 1_000

/** Settles once the chosen logs of this node have applied all acknowledged entries, or have failed to. */
export type CatchUpLogs = (isChosen: (ledger: Ledger) => boolean) => Promise<unknown>

interface Waits {
  readonly catchUpLogs?: CatchUpLogs | undefined
  readonly clock: Pick<Clock, 'monotonic'>
  readonly leaves: Pick<Signal, 'wait'>
}

interface EndedRead {
  /** The generation of the ended log. */
  readonly generation: number
  readonly namespace: string | undefined
  readonly partition: Uint8Array | undefined
}

/** Waits only for the groups that hold keys of the read, so its cost does not grow with the others. */
export async function awaitLaterGroups({ catchUpLogs, clock, leaves }: Waits, read: EndedRead): Promise<void> {
  if (catchUpLogs === undefined) return
  const isLater = ({ generation, range }: Ledger): boolean =>
    generation > read.generation && range !== undefined && holdsKeysOf(range, read)
  const settled = new AbortController()
  void catchUpLogs(isLater).then(() => settled.abort())
  const end = clock.monotonic() + waitMsMax
  while (!settled.signal.aborted && clock.monotonic() < end) await leaves.wait(end - clock.monotonic(), settled.signal)
}

function holdsKeysOf(range: KeyRange, { namespace, partition }: EndedRead): boolean {
  if (namespace === undefined) return true
  const prefix = routingKeyOf(namespace, partition)
  return rangeContains(range, prefix) || compareBytes(range.from.subarray(0, prefix.length), prefix) === 0
}

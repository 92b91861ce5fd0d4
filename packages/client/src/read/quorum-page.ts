/**
 * Reads a page of a list that no signature covers from a quorum of members, so that one replica cannot leave anything out.
 * It can still add items, which the caller must verify or tolerate.
 */
import { compareBytes, toHex } from '@cipherlog/core'
import type { Connection } from '../transport/connection.ts'
import { quorumRead } from '../transport/quorum-read.ts'
import type { OpenLog } from '../trust/logs.ts'
import { outOfOrder } from './listing.ts'

export interface KeyedPage<T> {
  /** In the order of their keys. */
  readonly items: readonly T[]
  /** Whether more items follow the last one. */
  readonly more: boolean
}

interface Keyed {
  readonly key: Uint8Array
}

/** @returns for each key the item of each member, which is undefined if the member has none. */
export async function quorumPage<T extends Keyed>(
  log: OpenLog,
  { after, max }: { readonly after: Uint8Array; readonly max: number },
  ask: (connection: Connection) => Promise<KeyedPage<T>>,
): Promise<KeyedPage<Keyed & { readonly answers: readonly (T | undefined)[] }>> {
  const pages = await quorumRead(log, 'quorum', async (connection) => inOrder(await ask(connection), after))
  const [end] = pages.flatMap(({ items, more }) => (more ? [items.at(-1)!.key] : [])).sort(compareBytes)
  const byKey = pages.map(({ items }) => new Map(items.map((item) => [toHex(item.key), item])))
  const keys = [...new Map(byKey.flatMap((each) => [...each])).values()]
    .map(({ key }) => key)
    .filter((key) => end === undefined || compareBytes(key, end) <= 0)
    .sort(compareBytes)
  return {
    items: keys.slice(0, max).map((key) => ({ key, answers: byKey.map((each) => each.get(toHex(key))) })),
    more: end !== undefined || keys.length > max,
  }
}

/** @throws VerificationError unless the keys ascend. Otherwise a replica could repeat items forever. */
export function inOrder<T extends Keyed>(page: KeyedPage<T>, after: Uint8Array): KeyedPage<T> {
  const { items, more } = page
  const ascends = items.every(({ key }, i) => compareBytes(key, items[i - 1]?.key ?? after) > 0)
  if (!ascends || (more && items.length === 0)) throw outOfOrder()
  return page
}

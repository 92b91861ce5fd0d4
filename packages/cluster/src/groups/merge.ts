/** Makes one group of two neighbours, and waits until it serves. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cipherlog } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import type { Reporter } from '@cipherlog/common/reporter'
import { CipherlogError, equalBytes, fromHex, RefusedError, toHex } from '@cipherlog/core'
import type { GroupInfo } from '@cipherlog/operator'
import type { ClusterAdmin } from '../members/admin.ts'

const mergeMsMax = 60_000

const pollMs = 250

/** Two groups in order of range. @throws UsageError unless one begins where the other ends. */
export function neighbours(
  group: GroupInfo,
  other: GroupInfo | undefined,
  all: readonly GroupInfo[],
): readonly [left: string, right: string] {
  const follows = (right: GroupInfo, { to }: GroupInfo): boolean =>
    right.successors.length === 0 && to !== undefined && equalBytes(right.from, to)
  const next = other ?? all.find((each) => follows(each, group))
  if (next === undefined) {
    throw new UsageError(
      'This is the last group, so none follows it. Name the group before it; `cipherlog cluster groups` lists them.',
    )
  }
  if (follows(next, group)) return [group.group, next.group]
  if (follows(group, next)) return [next.group, group.group]
  throw new UsageError('The two groups are not adjacent: one must begin with the name at which the other ends.')
}

/**
 * Resolves once the directory has the group that was made of the two.
 * @returns its id.
 * @throws CipherlogError `ERR_GROUP_ORDER` if the order is not possible, or the second group has declined.
 */
export async function merge(
  output: Pick<Reporter, 'progress'>,
  admin: Pick<ClusterAdmin, 'mergeGroups'>,
  { view }: Pick<Cipherlog, 'view'>,
  [left, right]: readonly [left: string, right: string],
): Promise<string> {
  const group = fromHex(left)
  const order = await admin.mergeGroups(group, fromHex(right))
  output.progress('The two groups hand their data over …')
  const end = performance.now() + mergeMsMax
  for (let isKnown = false; ;) {
    const { entries } = await view.logs.renew()
    const entry = entries.find((each) => equalBytes(each.group, group))
    const [successor] = entry?.successors ?? []
    if (successor !== undefined) return toHex(successor)
    // The directory may be older than the order.
    const isOpen = entry?.order?.number === order
    if (isKnown && !isOpen) {
      throw new RefusedError('ERR_GROUP_ORDER', `Group ${right} has declined the merge, and both groups keep serving.`)
    }
    isKnown = isOpen
    if (performance.now() > end) {
      throw new CipherlogError(
        'ERR_TIMEOUT',
        'The groups were told to merge and have not done so yet. `cipherlog cluster groups` shows when they have.',
      )
    }
    await sleep(pollMs)
  }
}

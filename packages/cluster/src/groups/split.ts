/** Splits a group in two, and waits until both halves have a leader. */
import type { Cipherlog } from '@cipherlog/client'
import type { Reporter } from '@cipherlog/common/reporter'
import { CipherlogError, fromHex, pollUntil, systemClock } from '@cipherlog/core'
import { listGroups, type GroupInfo } from '@cipherlog/operator'
import { resolveName, routingKeyOf } from '@cipherlog/registry'
import type { ClusterAdmin } from '../members/admin.ts'
import { groupNamed } from './group-named.ts'

/** Time for a group to hand its data over, and for its halves to begin. */
const splitMsMax = 60_000

const pollMs = 250

/** @returns the two groups that have the data now. */
export async function split(
  output: Pick<Reporter, 'progress'>,
  admin: Pick<ClusterAdmin, 'splitGroup'>,
  log: Cipherlog,
  {
    name,
    at,
    partitionId = '',
  }: { readonly name: string; readonly at: string | undefined; readonly partitionId: string | undefined },
): Promise<GroupInfo[]> {
  const { group } = groupNamed(name, await listGroups(log))
  const from =
    at === undefined ? undefined : routingKeyOf(resolveName(log.view.current.registry, at)[0]!, fromHex(partitionId))
  await admin.splitGroup(fromHex(group), from)
  output.progress('The group hands its data over …')
  const serving = await pollUntil(systemClock, { msMax: splitMsMax, pollMs }, async () => {
    const groups = await listGroups(log)
    const successors = groups.find((each) => each.group === group)?.successors ?? []
    const halves = groups.filter((each) => successors.includes(each.group))
    return halves.length > 0 && halves.every(({ leaderId }) => leaderId !== undefined) && halves
  })
  if (serving !== undefined) return serving
  throw new CipherlogError(
    'ERR_TIMEOUT',
    'The group was told to split and has not answered yet. `cipherlog cluster groups` shows when it has.',
  )
}

/** Exchanges a node of a group, and waits until the new members have its state and history. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cipherlog } from '@cipherlog/client'
import type { Reporter } from '@cipherlog/common/reporter'
import { formatDuration, formatSize } from '@cipherlog/common/units'
import { CipherlogError, fromHex, RefusedError, toHex } from '@cipherlog/core'
import type { GroupEntry } from '@cipherlog/format'
import type { GroupInfo } from '@cipherlog/operator'
import type { ClusterAdmin, MoveReports } from '../members/admin.ts'
import { forcedWarning, requireMovable, settleGroups, type GroupSession } from '../members/group-safety.ts'
import { listedMembers } from '../members/local-members.ts'

/**
 * The group's leader decides when a move has stalled, so the command gives up only after this long without a report of
 * it. The leader itself gives up after 10 minutes without progress.
 */
const silenceMsMax = 11 * 60_000

const pollMs = 250

const reportMs = 1000

/** Peer ids, 32 hex digits. */
export interface Exchange {
  readonly group: string
  readonly comes: string | undefined
  readonly goes: string | undefined
}

/**
 * A second call continues an interrupted one.
 * @param force - gives the order although the group could lose its majority, and does not wait for the history.
 */
export async function moveGroup(
  output: Pick<Reporter, 'progress'>,
  session: GroupSession,
  { group, members }: GroupInfo,
  { comes, goes, force }: Omit<Exchange, 'group'> & { readonly force: boolean },
) {
  const { log, admin } = session
  const exchange = { group, comes, goes }
  // A mistyped peer id is no member either, and the root log refuses it.
  const { registry } = log.view.current
  const isKnown = goes === undefined || listedMembers(registry).some(({ peerId }) => toHex(peerId) === goes)
  const isRepeated = isKnown && isCarriedOut(exchange, members)
  if (!isRepeated && !force) await requireMovable(session, exchange)
  const result = isRepeated ? { group, members } : await move(output, admin, log, exchange)
  const warnings = force ? [forcedWarning] : await settleGroups(session, { group })
  return { ...result, warnings: warnings.length === 0 ? undefined : warnings }
}

export const isCarriedOut = ({ comes, goes }: Exchange, members: readonly string[]): boolean =>
  (comes === undefined || members.includes(comes)) && (goes === undefined || !members.includes(goes))

/**
 * Resolves once the directory has the new members.
 * @throws CipherlogError `ERR_GROUP_ORDER` if the order is not possible, or the group has not carried it out.
 */
export async function move(
  output: Pick<Reporter, 'progress'>,
  admin: Pick<ClusterAdmin, 'moveGroup' | 'moveReports'>,
  { view }: Pick<Cipherlog, 'view'>,
  { group, comes, goes }: Exchange,
): Promise<{ group: string; members: string[] }> {
  const entryOf = async () => (await view.logs.renew()).entries.find((each) => toHex(each.group) === group)
  // An interrupted call may have given this order already.
  const open = (await entryOf())?.order
  const { comes: coming, goes: going } = open?.change.type === 'move' ? open.change : {}
  const isGiven = (coming && toHex(coming)) === comes && (going && toHex(going)) === goes
  const order = isGiven
    ? open!.number
    : await admin.moveGroup(fromHex(group), {
        ...(comes === undefined ? {} : { comes: fromHex(comes) }),
        ...(goes === undefined ? {} : { goes: fromHex(goes) }),
      })
  const start = performance.now()
  const report = async (entry: GroupEntry | undefined) => {
    const { leader } = await admin.moveReports(fromHex(group), entry?.members.members ?? [])
    return leader?.order === order ? leader : undefined
  }
  let isKnown = isGiven
  let [askedAt, copyingAt] = [start, start]
  let state: MoveReports['leader']
  for (;;) {
    const entry = await entryOf()
    const members = entry?.members.members.map(({ peerId }) => toHex(peerId)) ?? []
    if (isCarriedOut({ group, comes, goes }, members)) return { group, members }
    // The directory may be older than the order.
    const isOpen = entry?.order?.number === order
    if (isKnown && !isOpen) throw refused({ comes, goes }, (await report(entry))?.reason)
    isKnown = isOpen
    if (performance.now() > askedAt + reportMs) {
      state = await report(entry)
      askedAt = performance.now()
      if (state?.stage === 'copying') copyingAt = askedAt
      // The order was cancelled before this command saw it in the directory.
      if (state?.stage === 'declined' && !isOpen) throw refused({ comes, goes }, state.reason)
    }
    if (performance.now() > copyingAt + silenceMsMax) {
      throw new CipherlogError(
        'ERR_TIMEOUT',
        'The group was told to exchange the node and has not answered. `cipherlog cluster groups` shows when it has.',
      )
    }
    const since = formatDuration(Math.floor((performance.now() - start) / 1000) * 1000)
    output.progress(`${progressOf({ comes, goes }, state)} … ${since}`)
    await sleep(pollMs)
  }
}

function progressOf({ comes, goes }: Pick<Exchange, 'comes' | 'goes'>, state: MoveReports['leader']): string {
  if (comes === undefined) return `${goes} leaves the group`
  if (state?.stage !== 'copying' || state.totalBytes === 0) return `${comes} takes the data of the group`
  const { copiedBytes, totalBytes, lackingEntries } = state
  const entries = `${lackingEntries} entries behind`
  return `${comes.slice(0, 8)} has copied ${formatSize(copiedBytes)} of ${formatSize(totalBytes)}, ${entries}`
}

/** @param reason - as in `GetMoveResponse`; unknown if the leader has changed. */
function refused({ comes, goes }: Pick<Exchange, 'comes' | 'goes'>, reason: string | undefined): RefusedError {
  if (reason === 'cancelled') {
    return new RefusedError('ERR_GROUP_ORDER', 'The move was cancelled, and the group keeps its members.')
  }
  if (reason === 'outrun') {
    return new RefusedError(
      'ERR_GROUP_ORDER',
      `The group has declined the move, because it is written faster than ${comes} can copy it. Split the group, or raise storage.log_entries_max and storage.log_bytes_max on its members, and repeat the command.`,
    )
  }
  const why =
    comes === undefined
      ? `${goes} stays, because the other members could not continue without it`
      : `${comes} did not answer, or made no progress for 10 minutes, or the move was cancelled`
  return new RefusedError(
    'ERR_GROUP_ORDER',
    `The group has declined the move. ${why}. Check that the nodes are running and reach each other, and repeat the command.`,
  )
}

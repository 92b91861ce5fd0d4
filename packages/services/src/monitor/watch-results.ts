/** Judges the reports of a watch, and keeps its state and its evidence in files. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { timelineLines } from '@cipherlog/audit/timeline-entries'
import { replaceContent } from '@cipherlog/common/files'
import { CipherlogError, formatDuration, toHex, utf8, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { WatchReport, WatchState } from './log-watch.ts'

/** Replicas sign an unchanged checkpoint every 20 s. */
const silentMsMax = 600_000

/** Returns an error if no replica shows a recent checkpoint of some log. */
export function silenceOf({ replicas, groups, lacksGroups, unread }: WatchReport): CipherlogError | undefined {
  // An ended log may be gone for good, so it fails only the check that first lacks its events. The other errors last, and can wait.
  const gone = unread.find(({ hasEnded, wasMissed }) => hasEnded && !wasMissed)
  if (gone !== undefined)
    return notServed(
      gone,
      'that log has ended, so audit a backup for its events. Later checks ask for them again, but do not fail',
    )
  const newest = Math.max(...replicas.map(({ cosignedAt, problem }) => (problem === undefined ? (cosignedAt ?? 0) : 0)))
  if (newest === 0) return new CipherlogError('ERR_UNAVAILABLE', 'No replica shows a checkpoint that can be accepted.')
  const ageMs = Date.now() - newest
  if (ageMs >= silentMsMax) {
    return new CipherlogError('ERR_NOT_PUBLISHED', `The replicas have signed nothing for ${formatDuration(ageMs)}.`)
  }
  if (-ageMs >= silentMsMax) {
    const what = `A checkpoint is dated ${formatDuration(ageMs)} in the future, which would hide that the replicas have stopped`
    return new CipherlogError('ERR_NOT_PUBLISHED', `${what}; check the clocks of the nodes and of this machine.`)
  }
  if (lacksGroups) {
    const what = 'The cluster has groups, and no replica shows their list, so their logs are not followed'
    return new CipherlogError('ERR_UNAVAILABLE', `${what}; name a node, such as https://10.0.0.1:7443.`)
  }
  const silent = groups.find(({ size, ended }) => size === undefined && !ended)
  if (silent !== undefined)
    return new CipherlogError(
      'ERR_UNAVAILABLE',
      `No replica shows a checkpoint of group ${silent.group} that can be accepted.`,
    )
  const withheld = unread.find(({ hasEnded }) => !hasEnded)
  return withheld && notServed(withheld, 'name a node, or follow the logs without their events with --depth records')
}

const notServed = ({ origin }: { readonly origin: string }, remedy: string): CipherlogError =>
  new CipherlogError('ERR_UNAVAILABLE', `No host serves the signed bytes of ${origin}; ${remedy}.`)

/** The entries and the gaps of the timeline, in words. */
export function eventLines({
  timeline,
  unread,
}: Pick<WatchReport, 'timeline' | 'unread'>): [entries: string[], gaps: string[]] {
  const gaps = unread.map(
    ({ origin, from, count, problem }) => `NOT READ: leaves ${from} to ${from + count - 1} of ${origin} (${problem})`,
  )
  return [timelineLines(timeline, Infinity), gaps]
}

/** Writes the evidence in an error to a file, which the new error names. */
export async function withEvidence(error: unknown, folder: string): Promise<unknown> {
  const text = error instanceof VerificationError ? error.details['evidence'] : undefined
  if (typeof text !== 'string') return error
  const evidence = join(folder, `split-view-${toHex(sha256(utf8(text))).slice(0, 16)}.json`)
  await replaceContent(evidence, text)
  const message = `${(error as Error).message} It is in ${evidence}; \`cipherlog audit evidence\` checks it.`
  return new VerificationError('ERR_VERIFY_SPLIT_VIEW', message, { details: { evidence } })
}

export async function readState(file: string): Promise<WatchState | undefined> {
  try {
    return JSON.parse(await readFile(file, 'utf8')) as WatchState
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    if (!(error instanceof SyntaxError)) throw error
    throw new CipherlogError(
      'ERR_FILE',
      `${file} is not a state file of \`cipherlog audit watch\`; name another with --state.`,
    )
  }
}

/**
 * Finds the erasures that a crash has left only in write-ahead logs. A restore names them and does not repeat them, because only a replay
 * of the log shows whether their writers had the right.
 */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { heldEntries, proposalOf, unlessInvalid } from '../rescued-logs/index.ts'
import { errorCode, toHex } from '@cipherlog/core'
import { bundleIn, entryKinds, group0, splitOrigin } from '@cipherlog/format'
import { createScratch, lockDataDirectory, readIdentity } from '@cipherlog/storage'
import { openCopiedWal } from '../rescue/copied-wal.ts'
import { damageIn } from '../rescue/damage.ts'
import { dataIn, originOfTrail } from './changes-since.ts'
import type { SearchedLog } from './erasure-list.ts'

type Ends = readonly Pick<SearchedLog, 'origin' | 'logTime' | 'logIndex'>[]

/**
 * @param sources - folders of nodes. Other paths are skipped.
 * @param ends - the logs that were searched for erasures.
 * @param warn - names each log that cannot be read, or whose damage may hide an erasure.
 * @returns the data directory of a stopped node that has an erasure beyond those ends.
 */
export async function findUnpublishedErasure(
  sources: readonly string[],
  ends: Ends,
  scratch: string,
  warn: (message: string) => void,
): Promise<string | undefined> {
  for (const node of new Set(sources.map(dataIn))) {
    if (!existsSync(join(node, 'wal'))) continue
    const work = await createScratch(scratch, 'cipherlog-wal')
    try {
      const found = (await isRunning(node)) ? undefined : await searchBeyond(node, ends, work)
      if (found === 'erasure') return node
      if (found === 'damage') warn(`The write-ahead log in ${node} has damaged entries, which may be erasures.`)
    } catch (error) {
      // The disk may be damaged, which is why there is a restore. An acknowledged entry is on other nodes too.
      warn(
        `The write-ahead log in ${node} was not searched for erasures, because it cannot be read: ${damageIn(error)}`,
      )
    } finally {
      await rm(work, { recursive: true, force: true })
    }
  }
  return undefined
}

const isRunning = (node: string): Promise<boolean> =>
  lockDataDirectory(node).then(
    (lock) => lock.close().then(() => false),
    (error: unknown) => errorCode(error) === 'ERR_DATA_DIR_LOCKED',
  )

async function searchBeyond(node: string, ends: Ends, work: string): Promise<'erasure' | 'damage' | undefined> {
  const { wal, contents, hasLostRecords } = await openCopiedWal(node, work, await readIdentity(node))
  let isDamaged = hasLostRecords
  // Every generation of the root log has the same group, and counts its entries from 1.
  const root = await originOfTrail(join(node, 'trail')).catch(() => undefined)
  try {
    for (const [group, { refs, payload }] of heldEntries(wal, contents)) {
      const ofGroup = ends.filter(({ origin, logTime }) => splitOrigin(origin).group === group && logTime > 0)
      if (ofGroup.length === 0) continue
      const isComparable = (origin: string): boolean => group !== toHex(group0) || origin === root
      for (const { kind, index, time } of refs) {
        // A list states only a time, which several entries can share.
        const isSearched = ({ origin, logIndex, logTime }: Ends[number]): boolean =>
          logIndex !== undefined && isComparable(origin) ? index <= logIndex : time < logTime
        if (kind !== entryKinds.commandBundle || ofGroup.some(isSearched)) continue
        const bytes = await payload(index)
        isDamaged ||= bytes === undefined
        const proposal = proposalOf(kind, bytes)
        const bundle = proposal && unlessInvalid(() => bundleIn(proposal.signed))
        if (bundle?.heads.some(({ op }) => op === 'erase') === true) return 'erasure'
      }
    }
    return isDamaged ? 'damage' : undefined
  } finally {
    await wal.close()
  }
}

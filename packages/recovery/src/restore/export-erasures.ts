/** Writes the list of erasures and revocations that a later restore repeats. */
import { tmpdir } from 'node:os'
import { resolve } from 'node:path'
import { listNodes } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readText, replaceContent } from '@cipherlog/common/files'
import { CipherlogError } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import { changesInSource, findUnreadTrails, findUnverified } from './changes-since.ts'
import { checkGroups, formatChanges, formatErasures, joinChanges, parseChanges } from './erasure-list.ts'
import { mattersToRestore } from './revocations/lost-events.ts'
import { untilPublished } from './running-sources.ts'
import { findUnpublishedErasure } from './unpublished-erasures.ts'

/**
 * The nodes may run: their trails are only read.
 * @param from - a backup or the folder of a node. Default: the nodes of the cluster directory.
 * @returns the number of erasures in the file, and the time of the newest leaf that was searched, in milliseconds.
 * @throws CipherlogError `ERR_BACKUP_TRAIL` if the file has been written, but may lack an erasure.
 */
export async function writeErasureList(
  directory: string,
  file: string,
  from: string | undefined,
): Promise<{ count: number; newestAt: number }> {
  const nodes = from === undefined ? await listNodes(directory) : []
  const folders = from === undefined ? nodes.map((node) => node.dataDirectory) : [resolve(from)]
  if (folders.length === 0)
    throw new UsageError('This directory has no node. Give --from with a backup or the folder of a node.')
  const behind = await untilPublished(
    from === undefined
      ? nodes.map((node) => node.configFile)
      : [resolve(from, 'node.toml'), resolve(from, '../node.toml')],
  )
  const found = await Promise.all(folders.map((folder) => changesInSource(folder, () => 0)))
  const known = found.filter((each) => each !== undefined)
  if (known.length === 0) throw new UsageError(`There is no trail that can be read in ${folders.join(', ')}.`)
  // An earlier list may know erasures that these nodes do not. Any other file is refused.
  const earlier = (await exists(file)) ? [parseChanges(await readText(file))] : []
  const { missed, changes: searched } = checkGroups(joinChanges(known))
  const changes = joinChanges([searched, ...earlier])
  await replaceContent(file, formatChanges({ ...changes, events: changes.events.filter(mattersToRestore) }))
  const count = formatErasures(changes.erasures).split('\n').length - 1
  // A running node may be writing the leaves after its checkpoint.
  const gap = findUnverified(changes).find(({ isPublished }) => isPublished)
  const [unread] = gap === undefined ? await findUnreadTrails(folders) : [`${gap.origin}#${gap.leaf}`]
  if (unread !== undefined) {
    const message = `${file} has ${count} erasures, and may lack others, because no copy of ${unread} is intact. Export to the same file again, with --from and another node or a backup.`
    throw new CipherlogError('ERR_BACKUP_TRAIL', message)
  }
  if (missed.length > 0) {
    const message = `${file} has ${count} erasures, and may lack others, because the source has no trail of group ${missed.join(', ')}. Export to the same file again, with --from and a new or continuous backup, which has all groups.`
    throw new CipherlogError('ERR_BACKUP_TRAIL', message)
  }
  if (behind !== undefined) {
    const message = `${file} has ${count} erasures, and may lack the newest, because the running nodes cannot confirm or publish the last writes of the log in the folder "${behind}". Check \`cipherlog cluster status\`, and export to the same file again. If the majority is lost for good, stop the nodes first.`
    throw new CipherlogError('ERR_BACKUP_TRAIL', message)
  }
  const unsearched: string[] = []
  const crashed = await findUnpublishedErasure(folders, searched.ends, tmpdir(), (why) => unsearched.push(why))
  if (crashed !== undefined) {
    const message = `${file} has ${count} erasures, and lacks one that is only in the write-ahead log in ${crashed}. Start the nodes and export again, or restore with that folder as a further source.`
    throw new CipherlogError('ERR_BACKUP_TRAIL', message)
  }
  if (unsearched.length > 0) {
    const message = `${file} has ${count} erasures, and may lack others. Export to the same file again, with --from and another node. ${unsearched[0]}`
    throw new CipherlogError('ERR_BACKUP_TRAIL', message)
  }
  return { count, newestAt: Math.max(...searched.ends.map(({ logTime }) => logTime)) }
}

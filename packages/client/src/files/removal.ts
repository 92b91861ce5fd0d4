/**
 * Deletes and erases the parts of files.
 *
 * Invariant: no part is removed on the claim of one replica, and the record that leads to parts goes after them.
 */
import { compareBytes } from '@cipherlog/core'
import { commandsPerBundleMax, partitionIdBytes } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import type { UnreadableValue } from '@cipherlog/value/content'
import { isManifest, partCountOf } from '@cipherlog/value/file-manifest'
import type { CallOptions } from '../model/deadline.ts'
import { noResult } from '../model/errors.ts'
import { isProblemOfValue } from '../model/value-problems.ts'
import type { Transaction } from '../transactions/attempt.ts'
import { readWithDeadline } from '../transport/read-retries.ts'
import { LastErasures } from '../values/erasures.ts'
import type { Kv } from '../values/kv.ts'
import type { Done } from '../write/done.ts'
import { noSubjectOrExpiry } from '../write/update-options.ts'
import { faultyFile } from './download.ts'
import { housekeeping, isUpload, leaseName, type Layout, type Upload } from './layout.ts'

/**
 * Deletes the only part of a manifest, or marks its parts as loose, in the transaction that replaces or deletes it.
 * @returns the upload if it is loose.
 */
export function releaseParts(layout: Layout, tx: Transaction, file: string, manifest: unknown): Upload | undefined {
  if (!isManifest(manifest)) return undefined
  const upload = { file, id: manifest.id, parts: partCountOf(manifest.size) }
  if (upload.parts === 1) tx.delete(layout.partsOf(upload), '0', housekeeping)
  if (upload.parts <= 1) return undefined
  markLoose(layout, tx, upload)
  return upload
}

function markLoose(layout: Layout, tx: Transaction, upload: Upload): void {
  tx.put(layout.loose, upload.id, upload, noSubjectOrExpiry)
  // Also without a lease: a backup holds whole transactions, so none then has the deletions of the parts and their manifest.
  tx.delete(layout.partsOf(upload), leaseName, housekeeping)
}

/** Deletes the parts of an upload that a transaction has marked as loose. */
export async function deleteParts(layout: Layout, upload: Upload, { timeoutMs, signal }: CallOptions): Promise<void> {
  const parts = layout.partsOf(upload)
  const ofDeletion = { timeoutMs, signal, ...housekeeping }
  const remove = (name: string) => parts.delete(name, ofDeletion)
  if (upload.parts <= commandsPerBundleMax) await forEachPart(upload, remove)
  else await forStoredParts(parts, upload, { timeoutMs, signal }, remove)
  await layout.loose.delete(upload.id, ofDeletion)
}

/**
 * Ends an upload and deletes its parts, unless it has committed.
 * @param whose - the upload of another caller is spared while it has its lease.
 * @returns whether it has deleted them.
 */
export async function abandon(
  layout: Layout,
  id: string,
  whose: 'own' | 'other',
  options: CallOptions,
): Promise<boolean> {
  const { value: abandoned } = await layout.host.transaction(async (tx) => {
    const upload = (await tx.get(layout.loose, id))?.value
    if (!isUpload(upload, id)) return undefined
    if (whose === 'other' && (await tx.get(layout.partsOf(upload), leaseName)) !== undefined) return undefined
    markLoose(layout, tx, upload)
    return upload
  }, options)
  if (abandoned !== undefined) await deleteParts(layout, abandoned, options)
  return abandoned !== undefined
}

/** @throws the error of a record that cannot be opened, after it has swept the others. */
export async function sweep(layout: Layout, options: CallOptions): Promise<number> {
  let unreadable: UnreadableValue | undefined
  const { timeoutMs, signal } = options
  let count = 0
  for await (const { name } of layout.loose.list({
    timeoutMs,
    signal,
    onProblem: (problem) => (unreadable ??= problem),
  })) {
    if (await abandon(layout, name, 'other', options)) count++
  }
  if (unreadable !== undefined) throw unreadable.error
  return count
}

/** As `Files.erase`. @throws the error of a record that cannot be opened, after it has erased the others. */
export async function eraseFile(layout: Layout, name: string, options: CallOptions): Promise<Done[]> {
  const last = new LastErasures()
  const file = layout.fileOf(name)
  const uploads = layout.uploadsOf(file)
  const confirmed = { timeoutMs: options.timeoutMs, signal: options.signal, confirmed: true }
  let unreadable: UnreadableValue | undefined
  // A restore of one group, or another writer, can take the record of an upload away from its manifest.
  const current = await layout.manifests.get(name, confirmed).catch((error: unknown) => {
    if (!isProblemOfValue(error)) throw error
  })
  if (isManifest(current?.value)) {
    const upload = { file, id: current.value.id, parts: partCountOf(current.value.size) }
    const noted = (await uploads.get(upload.id, confirmed).catch(noResult))?.value
    if (!isUpload(noted, upload.id) || noted.parts < upload.parts)
      await forEachPart(upload, async (part) => last.note(await layout.partsOf(upload).erase(part, options)))
  } else await eraseInEachGroup(layout, last, options)
  last.note(await layout.manifests.erase(name, options))
  for await (const listed of uploads.list({ ...confirmed, onProblem: (problem) => (unreadable ??= problem) })) {
    const id = listed.name
    if (!isUpload(listed.value, id)) {
      const { position, client } = listed
      unreadable ??= { position, client, error: faultyFile(`The record of its parts at ${position} is malformed`) }
      continue
    }
    const parts = layout.partsOf({ file, id })
    last.note(await parts.erase(leaseName, options))
    // Until here the upload could grow, or commit. A file that has appeared since the erasure is a later write, and stays.
    const [newest, manifest] = await Promise.all([uploads.get(id, confirmed), layout.manifests.get(name, confirmed)])
    if (isManifest(manifest?.value) && manifest.value.id === id) continue
    const upload = isUpload(newest?.value, id) ? newest.value : listed.value
    await forEachPart(upload, async (part) => last.note(await parts.erase(part, options)))
    if (layout.hasPartition) last.note(await layout.registered.erase(id, options))
    last.note(await uploads.erase(id, options))
  }
  if (unreadable !== undefined) throw unreadable.error
  return last.all
}

/**
 * An earlier call may have erased parts in any group, and no record leads to them now. So each group erases a key that no name
 * can have. Its replicas sign for that only once the earlier erasures have left their disks too.
 */
export async function eraseInEachGroup(
  { host, namespace }: Layout,
  last: LastErasures,
  { timeoutMs, signal }: CallOptions,
): Promise<void> {
  const [{ logs }, options] = [host.view, { timeoutMs, signal }]
  if (!logs.areMany) return
  const groups = await readWithDeadline(host.replicas, options, () => logs.renew().then(() => logs.groupsOf(namespace)))
  if (groups.length === 1) return
  const prefix = routingKeyOf(namespace)
  const names = groups.map(({ from }) => {
    const key = new Uint8Array(partitionIdBytes + 1)
    if (compareBytes(from, prefix) > 0) key.set(from.subarray(prefix.length))
    return { namespace, key }
  })
  for (const done of await host.lowLevel.eraseBlinded({ names, subjects: [] }, options)) last.note(done)
}

type Work = (name: string) => Promise<unknown>

/** A block has the parts whose commands fill one bundle. */
const blockOf = (index: number): number => Math.floor(index / commandsPerBundleMax)

async function forBlock({ parts }: Upload, block: number, work: Work): Promise<void> {
  const start = block * commandsPerBundleMax
  const length = Math.min(commandsPerBundleMax, parts - start)
  await Promise.all(Array.from({ length }, (_, i) => work(String(start + i))))
}

async function forEachPart(upload: Upload, work: Work): Promise<void> {
  for (let block = 0; block <= blockOf(upload.parts - 1); block++) await forBlock(upload, block, work)
}

/**
 * Removes only the blocks that have a part, and downloads one part of each. The number of parts is the claim of any writer,
 * and a removal that was cut off must not begin again.
 */
async function forStoredParts(parts: Kv, upload: Upload, options: CallOptions, remove: Work): Promise<void> {
  const { timeoutMs, signal } = options
  const removed = new Set<number>()
  let unreadable = 0
  let after: string | undefined
  do {
    const { entries, next } = await parts.page({
      timeoutMs,
      signal,
      after,
      limit: 1,
      confirmed: true,
      onProblem: () => unreadable++,
    })
    for (const { name } of entries) {
      const isPart = /^(?:0|[1-9]\d*)$/.test(name) && Number(name) < upload.parts
      if (isPart) removed.add(blockOf(Number(name)))
      await (isPart ? forBlock(upload, blockOf(Number(name)), remove) : remove(name))
    }
    after = next
  } while (after !== undefined)
  // A part that cannot be opened does not show its index, but an upload fills the blocks in their order.
  for (let block = 0; unreadable > 0 && block <= blockOf(upload.parts - 1); block++) {
    if (removed.has(block)) continue
    await forBlock(upload, block, remove)
    unreadable--
  }
}

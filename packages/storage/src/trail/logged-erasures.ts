/**
 * Reads the erasures and key events in a trail, for a restore from an older backup. It only reads, so the replica may run. Nothing is
 * verified: the caller trusts the trail that it names to say what must be erased.
 */
import { CborWriter, decode, DecodeError } from '@cipherlog/core'
import {
  batchRecord,
  commandArguments,
  commandBundle,
  groupStart,
  keyEvent,
  leafKinds,
  leafRecord,
  signedCommandBundle,
  signedGroupStart,
  signedKeyEvent,
  unsignedLeaf,
  verdicts,
  type CommandHead,
  type ListedErasures,
} from '@cipherlog/format'
import { settleLeaf } from '@cipherlog/format/rescue'
import { bundlePath, entriesPath, tileWidthMax } from '@cipherlog/merkle/verify'
import type { Disk, DiskFile } from '../disk/disk.ts'
import { packTableBytes, readSlot, searchPack } from './pack.ts'
import { parseTile, tileOf } from './recover-trail.ts'
import { entriesRow } from './tile-row.ts'
import { archivedDisk } from './open-trail.ts'

/** The erasures in one leaf. */
export interface LoggedErasures extends ListedErasures {
  readonly leaf: number
}

/** A command erases a subject only in the keyset of its namespace. */
interface SubjectScope {
  readonly namespace: string
  readonly keyset: Uint8Array
  readonly client: Uint8Array
}

interface ScopedErasures extends ListedErasures {
  /** One for each subject. Absent in the list of a restore, which erases in all keysets. */
  readonly scopes?: readonly SubjectScope[]
}

/** The changes in a trail from a leaf on. Times are log times in milliseconds. */
export interface LoggedChanges {
  readonly erasures: (LoggedErasures & ScopedErasures & { readonly logTime: number })[]
  /** Those that were applied. */
  readonly keyEvents: { readonly leaf: number; readonly signed: Uint8Array }[]
  /** The number of leaves in the trail, and the time of the last one. */
  readonly size: number
  readonly logTime: number
}

/** The operation of a command head, as its encoding shows it. */
const eraseField = (() => {
  const writer = new CborWriter()
  writer.uint(2)
  writer.text('erase')
  return writer.finish()
})()

/**
 * @param directory - the folder of a trail; its old files may be in an archive.
 * @param from - first leaf to read.
 * @param options.erasures - false: bundles are not searched, which takes most of the time.
 * @returns undefined if the trail lacks a leaf from there on. @throws DecodeError; errors of the file system.
 */
export async function loggedChanges(
  directory: string,
  from: number,
  { erasures = true } = {},
): Promise<LoggedChanges | undefined> {
  const disk = await archivedDisk(directory)
  const newest = await newestEntries(disk, 'tile/entries')
  const found: Found = { erasures: [], keyEvents: [] }
  const end = Math.floor(Math.max(0, newest.size - 1) / tileWidthMax)
  let last = { size: 0, logTime: 0 }
  for (let tile = Math.min(end, Math.floor(from / tileWidthMax)); tile <= end; tile++) {
    const path = tile === end ? newest.path : entriesPath(tile)
    const bytes = path === undefined ? undefined : await disk.readFile(path)
    const entries = bytes && parseTile(entriesRow, bytes)
    if (entries === undefined || entries.length === 0) return undefined
    last = { size: tile * tileWidthMax + entries.length, logTime: timeOf(entries.at(-1)!) }
    const file = await disk.open(bundlePath(tile), { readOnly: true })
    try {
      await searchTile(entries, file, { first: tile * tileWidthMax, from, erasures }, found)
    } finally {
      await file.close()
    }
  }
  return { ...found, ...last }
}

/** The erasures of {@link loggedChanges}. */
export async function loggedErasures(directory: string, from: number): Promise<LoggedErasures[] | undefined> {
  return (await loggedChanges(directory, from))?.erasures.map(({ leaf, names, subjects }) => ({
    leaf,
    names,
    subjects,
  }))
}

type Found = Pick<LoggedChanges, 'erasures' | 'keyEvents'>

const timeOf = (record: Uint8Array): number =>
  (record[2] === leafKinds.batchRecord ? decode(batchRecord, record) : decode(leafRecord, record)).logTime

/** The file with the last leaf record, and the number of leaves up to that one. */
async function newestEntries(
  disk: Disk,
  directory: string,
): Promise<{ readonly path?: string; readonly size: number }> {
  let newest: { readonly path?: string; readonly size: number } = { size: 0 }
  for (const { name, isDirectory } of await disk.list(directory)) {
    const path = `${directory}/${name}`
    const tile = isDirectory ? undefined : tileOf(path)
    const size = tile === undefined ? 0 : tile.index * tileWidthMax + ('width' in tile ? tile.width : tileWidthMax)
    const found = isDirectory ? await newestEntries(disk, path) : { path, size }
    if (found.size > newest.size) newest = found
  }
  return newest
}

async function searchTile(
  records: readonly Uint8Array[],
  pack: DiskFile,
  { first, from, erasures }: { readonly first: number; readonly from: number; readonly erasures: boolean },
  found: Found,
): Promise<void> {
  const table = await pack.read(0, packTableBytes)
  const signedOf = async (slot: number): Promise<Uint8Array> => {
    const { offset, length } = readSlot(table, slot)
    return pack.read(offset, length)
  }
  const size = await pack.size()
  const erasing = new Set(
    erasures ? await searchPack({ size, read: (start, length) => pack.read(start, length) }, eraseField) : [],
  )
  for (const [slot, record] of records.entries()) {
    const leaf = first + slot
    // Both formats of records begin with a small map whose first value is the kind.
    const kind = record[2]
    if (leaf < from) continue
    if (kind === leafKinds.keyEvent && decode(leafRecord, record).verdicts?.[0] !== verdicts.quarantined) {
      found.keyEvents.push({ leaf, signed: await signedOf(slot) })
    }
    const listed =
      kind === leafKinds.commandBundle && erasing.has(slot)
        ? erasedBy(await signedOf(slot), decode(leafRecord, record).verdicts ?? [])
        : kind === leafKinds.groupStart || kind === leafKinds.keyEvent || kind === leafKinds.settle
          ? listedIn(kind, await signedOf(slot))
          : undefined
    if (listed !== undefined) found.erasures.push({ leaf, logTime: timeOf(record), ...listed })
  }
}

function erasedBy(signed: Uint8Array, decided: readonly number[]): ScopedErasures | undefined {
  const { heads, client } = decode(commandBundle, decode(signedCommandBundle, signed)[0])
  const erasures = heads.filter(({ op }, command) => op === 'erase' && decided[command] === verdicts.applied)
  if (erasures.length === 0) return undefined
  return {
    names: erasures.flatMap(({ namespace, key }) => (key === undefined ? [] : [[namespace, key]])),
    subjects: erasures.flatMap((head) => subjectOf(head) ?? []),
    scopes: erasures
      .filter((head) => subjectOf(head) !== undefined)
      .map(({ namespace, keyset }) => ({ namespace, keyset, client })),
  }
}

function subjectOf({ key, args }: CommandHead): Uint8Array | undefined {
  if (key !== undefined || args === undefined) return undefined
  try {
    return decode(commandArguments, args).subject
  } catch (error) {
    // An application's own machine may have an operation of this name.
    if (error instanceof DecodeError) return undefined
    throw error
  }
}

/** The erasures that an earlier restore has listed, and whose data it left out. */
function listedIn(kind: number, signed: Uint8Array): ScopedErasures | undefined {
  if (kind === leafKinds.settle) {
    const { names = [], subjects = [] } = decode(settleLeaf, decode(unsignedLeaf, signed)[0])
    // The leaf keeps only the keyset of each command. No namespace and no client have these names.
    const scopes = subjects.map(([keyset]) => ({ namespace: '*', keyset, client: new Uint8Array(16) }))
    return { names, subjects: subjects.map(([, subject]) => subject), scopes }
  }
  if (kind === leafKinds.groupStart) {
    // Nobody signs the start of a group, so it has one part only.
    return signed[0] === 0x81 ? undefined : decode(groupStart, decode(signedGroupStart, signed)[0]).erasures
  }
  const { operation } = decode(keyEvent, decode(signedKeyEvent, signed)[0])
  return operation.type === 'restoreGroup' || operation.type === 'listErasures' ? operation.erasures : undefined
}

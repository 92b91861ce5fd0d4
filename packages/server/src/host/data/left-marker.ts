/**
 * The marker file `left` of a group that this replica has left, with the newest order that it knew then. Nothing else has that
 * number, and the format of the file has no checksum, so `left.copy` holds it a second time.
 *
 * Invariant: damage to one file never lowers the number, which could bring back a replica that has forgotten its votes.
 */
import { join } from 'node:path'
import { utf8 } from '@cipherlog/core'
import { noLaterOrder } from '../../pipeline/groups/left-log.ts'
import { readMarker, removeFile, replaceFile } from '../replace-file.ts'

const names = ['left', 'left.copy']

/** Undefined unless the replica has left the group with this folder. */
export async function readLeft(folder: string): Promise<{ order: number; isDamaged: boolean } | undefined> {
  const files = await Promise.all(names.map((name) => readMarker(join(folder, name))))
  if (files[0] === undefined) return undefined
  const texts = files.flatMap((bytes) => (bytes === undefined ? [] : Buffer.from(bytes).toString()))
  const orders = texts.filter((text) => /^\d{1,16}\n$/.test(text)).map(Number)
  const order = orders.length === 0 ? noLaterOrder : Math.min(Math.max(...orders), noLaterOrder)
  return { order, isDamaged: texts.some((text) => text !== `${order}\n`) }
}

export async function writeLeft(folder: string, order: number): Promise<void> {
  for (const name of names.toReversed()) await replaceFile(join(folder, name), utf8(`${order}\n`))
}

/** A data directory of an earlier release may have only one file. */
export async function addLeftCopy(folder: string): Promise<void> {
  const left = await readLeft(folder)
  if (left !== undefined && (await readMarker(join(folder, names[1]!))) === undefined)
    await writeLeft(folder, left.order)
}

export async function removeLeft(folder: string): Promise<void> {
  for (const name of names) await removeFile(join(folder, name))
}

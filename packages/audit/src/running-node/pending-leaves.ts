/**
 * A running node signs a receipt's leaf shortly before it publishes that leaf (docs/internals/design.md "Interim
 * checkpoints"). An audit of its folder waits for the files, so that it covers every receipt that was given before it
 * began.
 *
 * Nothing here is trusted: the files that it reads decide only when the audit starts.
 */
import { constants } from 'node:fs'
import { open } from 'node:fs/promises'
import { basename, join, resolve } from 'node:path'
import { pollUntil, systemClock } from '@cipherlog/core'
import { decodeInterimHead, interimHeadFile } from '@cipherlog/format/signed-head'

/** A node that has not published this long after it signed has stopped, or has no quorum. */
const publishMsMax = 5_000

export async function awaitPendingLeaves(trail: string): Promise<void> {
  if (basename(resolve(trail)) !== 'trail') return
  const file = await readStart(resolve(trail, '..', interimHeadFile.name))
  const signed = file && decodeInterimHead(file.bytes)?.head.size
  if (file === undefined || signed === undefined) return
  const msMax = publishMsMax - Math.max(0, systemClock.now() - file.mtimeMs)
  await pollUntil(systemClock, { msMax, pollMs: 20 }, async () => {
    const note = (await readStart(join(trail, 'checkpoint')))?.bytes.toString()
    return note === undefined || !(Number(note.split('\n', 2)[1]) < signed)
  })
}

/** Undefined if the file cannot be read. A copied trail has no head beside it, and the audit itself reports a missing note. */
async function readStart(path: string): Promise<{ readonly bytes: Buffer; readonly mtimeMs: number } | undefined> {
  try {
    const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
    try {
      const { buffer, bytesRead } = await file.read({
        buffer: Buffer.alloc(2 * interimHeadFile.areaBytes),
        position: 0,
      })
      return { bytes: buffer.subarray(0, bytesRead), mtimeMs: (await file.stat()).mtimeMs }
    } finally {
      await file.close()
    }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).syscall === undefined) throw error
    return undefined
  }
}

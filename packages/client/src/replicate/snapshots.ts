/**
 * The snapshots of one machine, as files. Each has a name of its own, so a slow instance never replaces a newer snapshot, and
 * an older one is deleted only after a newer one is stored.
 */
import { errorCode, PolicyError, utf8 } from '@cipherlog/core'
import type { Files, StoredFile } from '../files/files.ts'

interface SnapshotId {
  readonly version: number
  readonly count: number
}

export interface StoredSnapshot extends SnapshotId {
  readonly file: StoredFile
}

const order = (a: SnapshotId, b: SnapshotId): number => a.version - b.version || a.count - b.count

/** The newest comes first. One replica must not hide it, because the log may no longer have its commands. */
export async function listSnapshots(files: Files, signal: AbortSignal): Promise<StoredSnapshot[]> {
  const found: StoredSnapshot[] = []
  for await (const file of files.list({ signal, confirmed: true })) {
    const name = /^(\d+)-(\d+)$/.exec(file.name)
    if (name !== null) found.push({ version: Number(name[1]), count: Number(name[2]), file })
  }
  return found.sort((a, b) => order(b, a))
}

export async function readSnapshot({ file }: StoredSnapshot, signal: AbortSignal): Promise<string[]> {
  const [decoder, lines] = [new TextDecoder(), ['']]
  for await (const chunk of file.stream({ signal })) {
    const [first, ...others] = decoder.decode(chunk, { stream: true }).split('\n')
    lines[lines.length - 1] += first!
    for (const line of others) lines.push(line)
  }
  return lines.slice(0, -1)
}

/** Stores nothing if another instance has stored this snapshot or a newer one. @param olderMax - the older ones that stay. */
export async function storeSnapshot(
  files: Files,
  snapshot: SnapshotId & { readonly lines: readonly string[] },
  olderMax: number,
  signal: AbortSignal,
): Promise<void> {
  const others = await listSnapshots(files, signal)
  if (others.some((other) => order(other, snapshot) >= 0)) return
  function* chunks(): Generator<Uint8Array> {
    for (const line of snapshot.lines) yield utf8(`${line}\n`)
  }
  try {
    await files.put(`${snapshot.version}-${snapshot.count}`, chunks(), { ifAbsent: true, signal })
  } catch (error) {
    if (errorCode(error) === 'ERR_REJECTED_CHANGED') return
    throw error
  }
  for (const { file } of others.slice(olderMax)) await files.delete(file.name, { signal })
}

export function cannotReplay(namespace: string, advice: string): PolicyError {
  const message = `The namespace ${namespace} has a retention time, so a machine cannot replay all its commands; ${advice}.`
  return new PolicyError('ERR_POLICY_NAMESPACE', message, { details: { namespace } })
}

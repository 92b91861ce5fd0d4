/**
 * Finds the folders of former nodes in the archive, which no erasure reaches. The node only names them, because one may hold the last
 * intact copy of a value. It looks only for nodes that the log has had, because several clusters may share an archive.
 */
import { isAbsolute, join } from 'node:path'
import { errorCode, toHex } from '@cipherlog/core'
import { isThere } from '@cipherlog/core/files'
import { entriesPath } from '@cipherlog/merkle/verify'
import type { Registry } from '@cipherlog/registry'
import { openArchive } from '@cipherlog/storage'
import type { Problem } from '../../problem.ts'

/** The peer ids of the nodes that have left the cluster, in hex. */
export function formerNodes(registry: Pick<Registry, 'cosignerSets' | 'generation' | 'nodes'>): string[] {
  const { cosignerSets } = registry
  const listed = new Map(registry.nodes().map(({ member, retired }) => [toHex(member.peerId), retired]))
  const former = new Set([...listed.keys()].filter((id) => listed.get(id)))
  for (const { set, generation } of cosignerSets) {
    // A node that has left the root log may still be listed for groups, but none outlives a restore.
    for (const id of set.members.map(({ peerId }) => toHex(peerId)))
      if (generation < registry.generation || !listed.has(id)) former.add(id)
  }
  for (const { peerId } of cosignerSets.at(-1)!.set.members) former.delete(toHex(peerId))
  return [...former]
}

export class FormerArchives {
  readonly #location: string
  /** By peer id. A former node writes no more, so one that has nothing in a bucket is not looked for again. */
  readonly #isKept = new Map<string, boolean>()

  /** @param location - the absolute path of a folder, or the URL of a bucket. */
  constructor(location: string) {
    this.#location = location
  }

  /** @param logs - the names of the subfolders that a node may have. @returns the error if the archive has not answered. */
  async look(nodes: readonly string[], logs: readonly string[], signal?: AbortSignal): Promise<Error | undefined> {
    for (const node of this.#isKept.keys()) if (!nodes.includes(node)) this.#isKept.delete(node)
    try {
      for (const node of nodes) {
        if (isAbsolute(this.#location)) this.#isKept.set(node, await isThere(this.#folderOf(node)))
        else if (this.#isKept.get(node) !== false) this.#isKept.set(node, await this.#isInBucket(node, logs, signal))
      }
      return undefined
    } catch (error) {
      if (errorCode(error) === undefined && (error as NodeJS.ErrnoException).syscall === undefined) throw error
      return error as Error
    }
  }

  /** A node need not be allowed to list a bucket, so this asks for the oldest tile of each log. */
  async #isInBucket(node: string, logs: readonly string[], signal: AbortSignal | undefined): Promise<boolean> {
    const archive = openArchive(this.#folderOf(node), signal)
    for (const log of logs) if ((await archive.size(`${log}/${entriesPath(0)}`)) !== undefined) return true
    return false
  }

  #folderOf(node: string): string {
    return isAbsolute(this.#location) ? join(this.#location, node) : `${this.#location.replace(/\/+$/, '')}/${node}`
  }

  problems(): Problem[] {
    return [...this.#isKept]
      .filter(([, isKept]) => isKept)
      .map(([node]) => ({
        code: 'archive-left',
        severity: 'warning',
        subject: `replica ${node}`,
        says: `the archive still has ${this.#folderOf(node)}, the folder of a former node, which no erasure reaches`,
        action:
          'delete it when that node has stopped for good, no trail is damaged or incomplete, and you have a new backup',
      }))
  }
}

/**
 * The folder of `backup --follow`. Its `backup.json` names the checkpoints of all logs, so one rename commits a round.
 *
 * Invariant: everything under those checkpoints is durable before the manifest names them.
 */
import { existsSync } from 'node:fs'
import { mkdir, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { decode, toBase64, toHex } from '@cipherlog/core'
import { policyChain } from '@cipherlog/format'
import { filesBelow, syncDirectory } from '../../files.ts'
import { UsageError } from '../../exit-codes.ts'
import { BackupFolder, manifestName, readManifest, type Manifest } from '../backup/backup-folder.ts'
import { inParallel } from '../backup/fetch-backup.ts'
import { asidePattern } from '../backup/kept-backups.ts'
import type { ClusterView, KnownLog, Note } from './cluster-view.ts'
import { CopiedLog, type CopyProgress } from './copied-log.ts'
import { WrapFiles } from './wrap-files.ts'

export const lockName = '.lock'
export const indexName = '.index'
const dataPattern = /^(?:genesis\.cbor|trail(?:-\d+)?|groups|envelopes|ceremonies|machines)$/

interface FollowedManifest extends Manifest {
  readonly followed: NonNullable<Manifest['followed']> & {
    /** In hex. */
    readonly cluster: string
    /** Undefined until the first leaves are saved. */
    readonly generation?: number | undefined
    readonly historyMs: number
    /** By folder: the durable leaves, which can go beyond the checkpoint. */
    readonly copied: Readonly<Record<string, CopyProgress>>
  }
}

const defaultHistoryMs = 7 * 86_400_000

export class FollowedFolder {
  readonly path: string
  manifest: FollowedManifest
  wraps!: WrapFiles
  readonly #logs = new Map<string, CopiedLog>()
  readonly #requireLock: () => void
  #written = ''

  private constructor(path: string, manifest: FollowedManifest, requireLock: () => void) {
    this.path = path
    this.manifest = manifest
    this.#requireLock = requireLock
  }

  /** @param historyMs - default: that of the last run. @throws UsageError if the folder holds something else. */
  static async open(
    path: string,
    cluster: Uint8Array,
    historyMs: number | undefined,
    requireLock: () => void,
  ): Promise<FollowedFolder> {
    const found = (await readManifest(path)) as FollowedManifest | undefined
    const isForeign = (name: string): boolean =>
      !name.startsWith(lockName) && !['lost+found', `${manifestName}.part`].includes(name)
    if (found?.followed === undefined && (await readdir(path)).some(isForeign))
      throw new UsageError(`${path} is neither empty nor a followed backup; name a new folder.`)
    if (found !== undefined && found.followed.cluster !== toHex(cluster))
      throw new UsageError(`${path} follows another cluster; name a new folder.`)
    const followed = { keptSince: 0, cluster: toHex(cluster), historyMs: defaultHistoryMs, copied: {} }
    const folder = new FollowedFolder(
      path,
      found ?? { version: 1, time: 0, encryptedTo: [], logs: [], followed },
      requireLock,
    )
    await folder.#write({}, historyMs === undefined ? {} : { historyMs })
    await folder.#prepare()
    return folder
  }

  async #prepare(): Promise<void> {
    if (this.manifest.followed.generation === undefined) {
      for (const name of await readdir(this.path))
        if (dataPattern.test(name) || name === indexName) await rm(join(this.path, name), { recursive: true })
    }
    this.wraps = await WrapFiles.open(this.path)
  }

  async copyOf({ folder }: KnownLog): Promise<CopiedLog> {
    this.#requireLock()
    const copy =
      this.#logs.get(folder) ?? (await CopiedLog.open(join(this.path, folder), this.manifest.followed.copied[folder]))
    this.#logs.set(folder, copy)
    return copy
  }

  committedOf({ folder }: KnownLog): Manifest['logs'][number] | undefined {
    return this.manifest.logs.find((log) => log.folder === folder)
  }

  /** Makes the copied leaves durable, so that the next run continues after them. */
  async saveProgress({ policy: { generation } }: ClusterView): Promise<void> {
    const copied = { ...this.manifest.followed.copied }
    await inParallel([...this.#logs], async ([folder, copy]) => void (copied[folder] = await copy.sync()))
    await this.#write({}, { generation, copied })
  }

  /** @param notes - for the logs that get a new checkpoint. @param time - the folder has every write up to then. */
  async commit(view: ClusterView, notes: ReadonlyMap<KnownLog, Note>, time: number): Promise<void> {
    await this.saveProgress(view)
    if (!existsSync(join(this.path, 'genesis.cbor')))
      await this.add('genesis.cbor', decode(policyChain, view.policyChain)[0])
    const logs = new Map(this.manifest.logs.map((log) => [log.folder, log]))
    await inParallel([...notes], async ([log, { text: checkpoint, size }]) => {
      const { trail } = await this.copyOf(log)
      if (size === trail.size && checkpoint !== trail.checkpoint())
        await trail.publish({ checkpoint, size, policyChain: view.policyChain })
      logs.set(log.folder, { folder: log.folder, origin: log.origin, size: Math.min(size, trail.size), checkpoint })
    })
    const chain = notes.has(view.root) ? { policyChain: toBase64(view.policyChain) } : {}
    const keptSince = this.manifest.followed.keptSince || Date.now()
    await this.#write({ time, logs: [...logs.values()] }, { ...chain, keptSince, instead: undefined })
  }

  async add(path: string, bytes: Uint8Array): Promise<void> {
    const files = new BackupFolder(this.path, [])
    await files.write(path, [bytes])
    await files.end()
  }

  /** Announces that content which was replaced before this time may be dropped. */
  async keepSince(time: number): Promise<void> {
    if (time > this.manifest.followed.keptSince) await this.#write({}, { keptSince: time })
  }

  /**
   * Moves the backup into a subfolder, and begins a new one. A restore has dropped leaves, which the operator may still want, and it
   * may need values that those leaves had replaced. The manifest points to the subfolder until the new backup is complete.
   * @returns the subfolder; undefined if there was no backup yet.
   */
  async setAside(now: number): Promise<string | undefined> {
    await this.close()
    let { instead } = this.manifest.followed
    if (this.manifest.logs.length > 0) {
      instead = `before-restore-${now}`
      await mkdir(join(this.path, instead), { mode: 0o700 })
      const aside = new BackupFolder(join(this.path, instead), [])
      for await (const path of filesBelow(this.path)) {
        if (dataPattern.test(path.split('/')[0]!)) await aside.reuse(this.path, path, path)
      }
      await aside.reuse(this.path, manifestName, manifestName)
      await aside.end()
    }
    await this.#write({ logs: [] }, { instead, generation: undefined, copied: {}, keptSince: 0 })
    await this.#prepare()
    return instead && join(this.path, instead)
  }

  /** Removes the backups that were set aside before a time. */
  async removeAside(before: number): Promise<void> {
    for (const name of await readdir(this.path)) {
      if (Number(asidePattern.exec(name)?.[1] ?? Infinity) < before)
        await rm(join(this.path, name), { recursive: true })
    }
  }

  async #write(top: Partial<Manifest>, followed: Partial<FollowedManifest['followed']>): Promise<void> {
    const manifest = { ...this.manifest, ...top, followed: { ...this.manifest.followed, ...followed } }
    const text = `${JSON.stringify(manifest)}\n`
    if (text === this.#written) return
    this.#requireLock()
    await new BackupFolder(this.path, []).writePlain(manifestName, text)
    await syncDirectory(this.path)
    this.manifest = manifest
    this.#written = text
  }

  async close(): Promise<void> {
    for (const { trail } of this.#logs.values()) await trail.close()
    this.#logs.clear()
  }
}

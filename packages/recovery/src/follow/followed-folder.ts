/**
 * The folder of `backup --follow`. Its `backup.json` names the checkpoints of all logs, so one rename commits a round.
 *
 * Invariant: everything under those checkpoints is durable before the manifest names them.
 */
import { mkdir, readdir, readFile, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { UsageError } from '@cipherlog/common/exit-codes'
import { filesBelow } from '@cipherlog/common/files'
import { CipherlogError, decode, equalBytes, toBase64, toHex } from '@cipherlog/core'
import { syncDirectory, unlessMissing } from '@cipherlog/core/files'
import { policyChain } from '@cipherlog/format'
import {
  asideName,
  asidePattern,
  BackupFolder,
  backupFiles,
  dataPattern,
  readManifest,
  type Manifest,
} from '@cipherlog/storage/backup-folder'
import { z } from 'zod'
import { inParallel } from '../backup/fetch-backup.ts'
import { readableManifest } from '../backup/kept-backups.ts'
import { findBody } from '../backup/losses/older-bodies.ts'
import type { ClusterView, KnownLog, Note } from './cluster-view.ts'
import { CopiedLog, isCopyProgress, type CopyProgress } from './copied-log.ts'
import type { Nodes } from './nodes.ts'
import { trailsOnNodes } from './upkeep/node-files.ts'
import { WrapFiles } from './wrap-files.ts'

export const lockName = '.lock'
export const indexName = '.index'
/** Holds the working files of a replay. */
export const workName = '.work'

const count = z.number().int().nonnegative()
const tileOfLog = { log: count, tile: count }
/** The next tile to read, the time up to which reading was due, and the damage that is not repaired yet. */
const scrubProgress = z.object({
  ...tileOfLog,
  at: z.number(),
  damaged: z.array(z.object({ ...tileOfLog, path: z.string() })),
})
export type ScrubProgress = z.infer<typeof scrubProgress>

/** The follower's own fields in the manifest. */
const progress = z.object({
  /** In hex. */
  cluster: z.string(),
  /** Undefined until the first leaves are saved. */
  generation: count.optional(),
  historyMs: count,
  /** By folder: the durable leaves, which can go beyond the checkpoint. */
  copied: z.record(z.string(), z.custom<CopyProgress>(isCopyProgress)),
  scrub: scrubProgress.optional(),
})

interface FollowedManifest extends Manifest {
  readonly followed: NonNullable<Manifest['followed']> & z.infer<typeof progress>
}

/** The follower removes what its progress does not cover, so a flipped bit there must not reach the committed leaves. */
const isConsistent = ({ logs, followed: { generation, copied } }: FollowedManifest): boolean =>
  logs.every(({ folder, size }) => generation !== undefined && (copied[folder]?.size ?? -1) >= size)

const defaultHistoryMs = 7 * 86_400_000

export class FollowedFolder {
  readonly path: string
  manifest: FollowedManifest
  wraps!: WrapFiles
  readonly #logs = new Map<string, CopiedLog>()
  readonly #requireLock: () => void
  readonly #nodes: Nodes
  #written = ''
  #hasGenesis = false

  private constructor(path: string, manifest: FollowedManifest, requireLock: () => void, nodes: Nodes) {
    this.#nodes = nodes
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
    nodes: Nodes,
  ): Promise<FollowedFolder> {
    const found = (await readManifest(path)) as FollowedManifest | undefined
    const isForeign = (name: string): boolean =>
      !name.startsWith(lockName) && !['lost+found', `${backupFiles.manifest}.part`].includes(name)
    if (found?.followed === undefined && (await readdir(path)).some(isForeign))
      throw new UsageError(`${path} is neither empty nor a followed backup; name a new folder.`)
    if (found !== undefined && !(progress.safeParse(found.followed).success && isConsistent(found)))
      throw new CipherlogError(
        'ERR_BACKUP_FOLDER',
        `${join(path, backupFiles.manifest)} is damaged. Keep the folder for a restore, and follow into a new one.`,
      )
    if (found !== undefined && found.followed.cluster !== toHex(cluster))
      throw new UsageError(`${path} follows another cluster; name a new folder.`)
    const followed = { keptSince: 0, cluster: toHex(cluster), historyMs: defaultHistoryMs, copied: {} }
    const folder = new FollowedFolder(
      path,
      found ?? { version: 1, time: 0, encryptedTo: [], logs: [], followed },
      requireLock,
      nodes,
    )
    await syncDirectory(dirname(path))
    await rm(join(path, workName), { recursive: true, force: true })
    await folder.#write({}, historyMs === undefined ? {} : { historyMs })
    await folder.#prepare()
    return folder
  }

  async #prepare(): Promise<void> {
    if (this.manifest.followed.generation === undefined) {
      for (const name of await readdir(this.path))
        if (dataPattern.test(name) || name === indexName) await rm(join(this.path, name), { recursive: true })
    }
    this.#hasGenesis = false
    this.wraps = await WrapFiles.open(this.path)
  }

  async copyOf({ folder }: KnownLog): Promise<CopiedLog> {
    this.#requireLock()
    const copy =
      this.#logs.get(folder) ??
      (await CopiedLog.open(join(this.path, folder), this.manifest.followed.copied[folder], () =>
        trailsOnNodes(this.#nodes, folder),
      ))
    this.#logs.set(folder, copy)
    return copy
  }

  /** The tiles in which reads have met damage since the last call. */
  takeDamage({ logs }: ClusterView): { readonly log: number; readonly tile: number }[] {
    const ofTrails = logs.flatMap(({ folder, number }) =>
      [...(this.#logs.get(folder)?.trail.takeDamage().keys() ?? [])].map((tile) => ({ log: number, tile })),
    )
    return [...ofTrails, ...this.wraps.damaged.splice(0)]
  }

  /** It is written with the next commit, unless the list of damage has changed or `now` is set. */
  async saveScrub(scrub: ScrubProgress, now = false): Promise<void> {
    const { followed } = this.manifest
    if (now || scrub.damaged.length !== (followed.scrub?.damaged.length ?? 0)) return this.#write({}, { scrub })
    this.manifest = { ...this.manifest, followed: { ...followed, scrub } }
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
    if (!this.#hasGenesis && notes.has(view.root)) await this.#writeGenesis(decode(policyChain, view.policyChain)[0])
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

  async #writeGenesis(genesis: Uint8Array): Promise<void> {
    const stored = await unlessMissing(readFile(join(this.path, backupFiles.genesis)))
    if (stored === undefined || !equalBytes(stored, genesis)) await this.add(backupFiles.genesis, genesis)
    this.#hasGenesis = true
  }

  async add(path: string, bytes: Uint8Array): Promise<void> {
    const files = new BackupFolder(this.path)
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
      instead = asideName(now)
      // A run that was killed here has left a part, which the manifest does not name yet.
      await rm(join(this.path, instead), { recursive: true, force: true })
      await mkdir(join(this.path, instead), { mode: 0o700 })
      const aside = new BackupFolder(join(this.path, instead))
      for await (const path of filesBelow(this.path)) {
        if (dataPattern.test(path.split('/')[0]!)) await aside.reuse(this.path, path, path)
      }
      await aside.reuse(this.path, backupFiles.manifest, backupFiles.manifest)
      await aside.end()
    }
    await this.#write(
      { logs: [], lostValues: undefined },
      { instead, generation: undefined, copied: {}, scrub: undefined, keptSince: 0 },
    )
    await this.#prepare()
    return instead && join(this.path, instead)
  }

  /** Removes the backups that were set aside before a time. */
  async removeAside(before: number): Promise<void> {
    for (const name of await readdir(this.path)) {
      if (Number(asidePattern.exec(name)?.[1] ?? Infinity) >= before) continue
      const path = join(this.path, name)
      if (!(await this.#hasLostValue(path))) await rm(path, { recursive: true })
    }
  }

  async #hasLostValue(path: string): Promise<boolean> {
    const aside = { path, manifest: await readableManifest(path) }
    for (const position of this.manifest.lostValues ?? [])
      if (aside.manifest === undefined || (await findBody(this, position, [aside])) !== undefined) return true
    return false
  }

  /** @param positions - the required values that the folder lacks. */
  recordLost(positions: readonly string[]): Promise<void> {
    return this.#write({ lostValues: positions.length > 0 ? positions : undefined }, {})
  }

  async #write(top: Partial<Manifest>, followed: Partial<FollowedManifest['followed']>): Promise<void> {
    const manifest = { ...this.manifest, ...top, followed: { ...this.manifest.followed, ...followed } }
    const text = JSON.stringify(manifest)
    if (text === this.#written) return
    this.#requireLock()
    await new BackupFolder(this.path).writeManifest(manifest)
    this.manifest = manifest
    this.#written = text
  }

  async close(): Promise<void> {
    for (const { trail } of this.#logs.values()) await trail.close()
    this.#logs.clear()
  }
}

/** Opens the data directories of stopped nodes, and backups, as the sources of a rescue. Their data is only read. */
import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { trailFiles, type TrailSource } from '@cipherlog/audit'
import { trailDirectory } from '@cipherlog/audit/node'
import { withArchive } from '@cipherlog/auditor/archived-source'
import { CipherlogError, decode, equalBytes, errorCode, fromBase64, plainBytes, utf8 } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { backedUpEnvelopes, backedUpEnvelopesBytesMax, splitOrigin } from '@cipherlog/format'
import { followedEventsIn, storedEnvelopes, type State } from '@cipherlog/machine'
import {
  archiveMarkerPath,
  copyFolderWithHoles,
  createLevelStateStore,
  lockDataDirectory,
  openFileSnapshots,
  readIdentity,
} from '@cipherlog/storage'
import { envelopesIn, envelopesName, trailsIn, type Manifest } from '@cipherlog/storage/backup-folder'
import { heldEntries, type RescueSource } from '../rescued-logs/index.ts'
import { manifestUnlessDamaged } from '../backup/kept-backups.ts'
import { openCopiedWal } from './copied-wal.ts'
import { damageIn, unlessDamaged } from './damage.ts'

export interface SourceFolder {
  readonly name: string
  /** A data directory, or a backup that is not encrypted. */
  readonly folder: string
  readonly isNode: boolean
  readonly machinesDir?: string | undefined
  /** For a backup whose generation a later restore has left out: the logs that both histories have. Only their trails count. */
  readonly sharedOrigins?: readonly string[] | undefined
}

export interface OpenOptions {
  readonly cluster: Uint8Array
  /** Opening a store repairs it, so the rescue opens copies in this folder. */
  readonly scratch: string
  /** Gets what the caller must close afterwards. */
  readonly defer: (close: () => Promise<void>) => void
  /** Names damage by which writes may be lost. */
  readonly onGap: (sentence: string) => void
  /** Names damage that loses nothing unless the rescue fails. */
  readonly warn: (sentence: string) => void
}

export function openSource(source: SourceFolder, options: OpenOptions): Promise<RescueSource> {
  return (source.isNode ? openNode : source.sharedOrigins ? openShared : openBackedUp)(source, options)
}

/** Without its own generation, such a backup is like one from before both restores. */
async function openShared({ name, folder, sharedOrigins }: SourceFolder, { warn }: OpenOptions): Promise<RescueSource> {
  const { logs = [] } = (await manifestUnlessDamaged(folder)) ?? {}
  const trails = logs
    .filter(({ origin }) => sharedOrigins!.includes(origin))
    .map((log) => ({ ...splitOrigin(log.origin), path: join(folder, log.folder) }))
    // The root log has the lowest id.
    .sort((a, b) => a.group.localeCompare(b.group) || b.generation - a.generation)
    .map(async ({ group, path }) => ({ group, files: await filesOf(path, warn) }))
  return { name, trails: await Promise.all(trails), async *wraps() {} }
}

async function filesOf(trail: string, warn: OpenOptions['warn']): Promise<TrailSource> {
  const files = trailDirectory(trail)
  if (!existsSync(trail)) return { ...files, list: () => Promise.resolve([]) }
  if (!existsSync(join(trail, archiveMarkerPath))) return files
  const said = new Set<string>()
  return withArchive(files, trail, ({ message }) => {
    if (!said.has(message)) warn(`Archived files of ${trail} cannot be read, so the rescue looks elsewhere: ${message}`)
    said.add(message)
  })
}

/** A follower commits the checkpoints of all logs together, in its manifest. */
function asCommitted(files: TrailSource, checkpoint = '', policyChain = ''): TrailSource {
  const top = new Map([
    ['checkpoint', utf8(checkpoint)],
    ['policy-chain', fromBase64(policyChain)],
  ])
  const committed = trailFiles(top)
  return {
    list: async (options) => [
      ...(await committed.list()),
      ...(await files.list(options)).filter(({ path }) => !top.has(path)),
    ],
    read: (path, start, length) => (top.has(path) ? committed : files).read(path, start, length),
  }
}

/** Whether it is a single backup. A followed one that has lost its manifest is known by the names of its wraps. */
export async function endsTogether(folder: string, manifest: Manifest | undefined): Promise<boolean> {
  if (manifest !== undefined) return (manifest.followed ?? manifest.rescued) === undefined
  return (await envelopesIn(folder)).every(({ length }) => length === envelopesName(0).length)
}

async function openBackedUp({ name, folder }: SourceFolder, { onGap, warn }: OpenOptions): Promise<RescueSource> {
  const manifest = await manifestUnlessDamaged(folder)
  const { logs = [], rescued, followed } = manifest ?? {}
  if (followed !== undefined && logs.length === 0) {
    const message = `\`backup --follow\` has not finished its first copy into ${folder}; let it continue, or use another backup.`
    throw new CipherlogError('ERR_BACKUP_TRAIL', message)
  }
  for (const gap of rescued?.gaps ?? []) onGap(gap)
  const trails = (await trailsIn(folder))
    .map((trail) => ({ ...trail, log: logs.find((log) => log.folder === trail.name) }))
    .filter(({ log }) => followed === undefined || log !== undefined)
    .map(async ({ group, name: path, log }) => {
      const files = await filesOf(join(folder, path), warn)
      return {
        group,
        files: followed ? asCommitted(files, log!.checkpoint, followed.policyChain) : files,
        rescued: log?.rescued,
      }
    })
  return {
    name,
    listed: rescued === undefined ? logs : [],
    endsTogether: await endsTogether(folder, manifest),
    isFollowed: followed !== undefined,
    trails: await Promise.all(trails),
    keyEvents: () => (rescued?.laterEvents ?? []).map((event) => fromBase64(event)),
    async *wraps() {
      for (const path of (await envelopesIn(folder)).map((file) => join(folder, file))) {
        // A follower removes a file whose last wraps are erased.
        const read = async () => {
          const bytes = await unlessMissing(readFile(path))
          return bytes && decode(backedUpEnvelopes, plainBytes(bytes), backedUpEnvelopesBytesMax)
        }
        for (const { wraps } of (await unlessDamaged(read, (why) => warn(`${path} cannot be read: ${why}`))) ?? [])
          yield wraps
      }
    },
  }
}

async function openNode(
  { name, folder }: SourceFolder,
  { cluster, scratch, defer, onGap, warn }: OpenOptions,
): Promise<RescueSource> {
  const owner = await unlessDamaged(
    () => readIdentity(folder),
    () => warn(`${join(folder, 'identity.json')} is damaged or missing.`),
  )
  // Damage changes few bytes of an id, and the id of another cluster differs in nearly all.
  if (owner !== undefined && cluster.filter((byte, i) => owner.cluster[i] === byte).length < cluster.length / 2)
    throw new CipherlogError('ERR_DATA_DIR_FOREIGN', `${name} belongs to another cluster; leave it out.`)
  const lock = await lockDataDirectory(folder).catch((error: unknown) => {
    // No node can run on a disk that is read-only.
    if (errorCode(error) !== 'ERR_STORAGE_FAILED') throw error
  })
  defer(async () => lock?.close())
  const work = await mkdtemp(join(scratch, 'node-'))
  const found = await trailsIn(folder)
  const openEntries = async () => {
    const { wal, contents, hasLostRecords } = await openCopiedWal(folder, work, {
      ...(await readIdentity(folder)),
      cluster,
    })
    defer(() => wal.close())
    if (hasLostRecords) {
      onGap(`The write-ahead log of ${name} has lost records, so its newest writes may be missing.`)
    }
    return heldEntries(wal, contents)
  }
  const entries = await unlessDamaged(openEntries, (why) =>
    onGap(
      `The write-ahead log of ${name} cannot be read, so its newest writes may be missing: ${why.replace(/\.?$/, '.')}`,
    ),
  )
  const events = new Map<string, Uint8Array>()
  return {
    name,
    trails: await Promise.all(
      found.map(async ({ group, name: path }) => ({ group, files: await filesOf(join(folder, path), warn) })),
    ),
    entries: entries ?? new Map(),
    async *wraps() {
      for (const log of new Set(found.map((trail) => join(folder, trail.name, '..')))) {
        // A node that has found damage may have begun an empty state. Its snapshot and its log then have everything.
        for (const store of ['state', 'snapshots'] as const) {
          const [path, copy] = [join(log, store), join(work, store)]
          if (!existsSync(path)) continue
          try {
            await copyFolderWithHoles(path, copy, { durable: false })
            const state = await (store === 'state' ? createLevelStateStore(copy) : newestSnapshot(copy))
            try {
              for await (const { wraps } of storedEnvelopes(state)) yield wraps
              for await (const signed of followedEventsIn(state)) events.set(hash('sha256', signed), signed)
            } finally {
              await state.close()
            }
          } catch (error) {
            // The advice in that error is for a node that will start again.
            const cause = damageIn(error).replaceAll(copy, path).split(';')[0]!
            warn(
              `${path} cannot be read. The rescue looks for its wrapped keys elsewhere, and fails if one is missing: ${cause}`,
            )
          }
          await rm(copy, { recursive: true, force: true })
        }
      }
    },
    keyEvents: () => events.values(),
  }
}

async function newestSnapshot(folder: string): Promise<Pick<State, 'iterate'> & { close(): Promise<void> }> {
  const store = await openFileSnapshots(folder)
  const digest = store.list()[0]?.digest
  return {
    async *iterate(prefix) {
      for await (const [key, value] of digest === undefined ? [] : store.pairs(digest)) {
        if (equalBytes(key.subarray(0, prefix.length), prefix)) yield [key.slice(), value.slice()]
      }
    },
    close: () => store.close(),
  }
}

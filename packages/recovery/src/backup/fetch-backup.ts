/**
 * Makes a backup of running replicas (packages/server/src/host/backup/backup-source.ts). They keep serving.
 *
 * Trails only grow, so files of an earlier backup are not fetched again, except body files that an erasure has changed.
 *
 * The wrapped keys have to fit the checkpoint, while erasures and rewraps may remove some at any time. So they are read twice: before
 * the checkpoint is chosen, and after it, when only new ones are added.
 *
 * An erasure after the checkpoint also zeroes bodies that are yet to be copied. So the copy is extended to a later checkpoint, which
 * covers that erasure. Invariant: a zero is a loss only if a checkpoint that was taken after reading it does not explain it.
 */
import { createHash, type Hash } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  CipherlogError,
  concatBytes,
  decode,
  errorCode,
  fromBase64,
  pollUntil,
  readU32,
  systemClock,
  toHex,
  utf8,
} from '@cipherlog/core'
import { backedUpEnvelopes, backedUpEnvelopesBytesMax, policyChain } from '@cipherlog/format'
import { checkpointIn } from '@cipherlog/merkle/verify'
import type { BackupAnswer, BackupPlan, ClusterClient, PlannedLog } from '@cipherlog/server'
import { PackTable, packTableBytes, withScratchTables, type LevelTables } from '@cipherlog/storage'
import {
  BackupFolder,
  backupFiles,
  EnvelopeFiles,
  parseTrailName,
  rootTrailName,
  type Manifest,
} from '@cipherlog/storage/backup-folder'
import { keepingBodies, removeOutgrown } from './extended-trail.ts'
import { readableManifest } from './kept-backups.ts'
import { fileCountOf, filesOf, type LogFile } from './log-files.ts'

/** The number of files that are fetched concurrently. */
const atOnce = 8
/** Time for a replica to catch up, and again to publish what it has applied. */
const publishMsMax = 60_000
/** Time for the replicas to choose a leader. */
const electionMs = 5_000
/** Time for a node to offer the trail of an ended group again: it closes the files when its replica leaves, often at a backup. */
const reopenMs = 15_000
const pollMs = 200
const checksMax = 10

type Source = Pick<ClusterClient, 'backup' | 'status'>

export interface FetchOptions {
  /** New folder. */
  readonly to: string
  /** Folders of earlier backups, complete or not. The first that has a file gives it. */
  readonly earlier: readonly string[]
  /** Replicas that give groups which the first one lacks. */
  readonly others: () => Promise<readonly Source[]>
  /**
   * For a cluster with many logs: writes the key event that is their backup point, and waits until all have synced it.
   * @param after - the number of a backup point that is too old to be used again.
   */
  readonly mark: (after?: number) => Promise<void>
  /**
   * Checks the copy, which is extended and checked again while this returns false. Default: it is neither checked nor extended.
   * @param wasReadEarlier - whether a leaf was copied before the copy's checkpoint was taken.
   */
  readonly isEnough?: (
    made: FetchedBackup,
    wasReadEarlier: (origin: string, leaf: number) => boolean,
  ) => Promise<boolean>
  /** Time without a leader after which the cluster counts as one without a quorum; default: 5 s. */
  readonly electionMsMax?: number
  /** Time after which a trail that no replica offers counts as missing; default: 15 s. */
  readonly reopenMsMax?: number
  /** Counts files. */
  readonly onProgress: (done: number, total: number) => void
}

export interface FetchedBackup {
  /** It has the writes up to this time, in milliseconds. */
  readonly time: number
  /** Leaves of the root log. */
  readonly treeSize: number
  readonly envelopes: number
  readonly olderGenerations: readonly number[]
  /** Files that no earlier backup had. */
  readonly newFiles: number
  /** Whether a quorum confirmed that the source had every acknowledged write. */
  readonly hasCaughtUp: boolean
  readonly groups?: { readonly event: number; readonly copied: readonly string[]; readonly missing: readonly string[] }
}

/** @throws CipherlogError `ERR_UNAVAILABLE`, `ERR_TIMEOUT`, `ERR_BACKUP_TRAIL` */
export function fetchBackup(first: Source, options: FetchOptions): Promise<FetchedBackup> {
  return withScratchTables((tables) => fetchWith(tables, first, options))
}

async function fetchWith(tables: LevelTables, first: Source, options: FetchOptions): Promise<FetchedBackup> {
  const folder = new BackupFolder(options.to)
  const copy = { folder, envelopes: new EnvelopeFiles(folder, tables), sizes: new Map<string, number>() }
  let last = await fetchRound(first, copy, options)
  if (options.isEnough === undefined) return last.made
  for (let check = 0; check < checksMax; check++) {
    // With one log, a round costs a few requests, and the one before a check is short. A new backup point may take minutes.
    const rounds = Number(check > 0) + Number(last.made.groups === undefined)
    let before: Round | undefined
    for (let round = 0; round < rounds; round++) last = await fetchRound(first, copy, options, (before = last))
    const wasReadEarlier = (origin: string, leaf: number): boolean => leaf < (before?.sizes.get(origin) ?? 0)
    if (await options.isEnough(last.made, wasReadEarlier)) return last.made
  }
  throw new CipherlogError(
    'ERR_UNAVAILABLE',
    `The cluster removes its newest values faster than they can be copied, so ${checksMax} checkpoints did not fit the copy. No backup was added or removed. Try again at a quieter time, or use \`backup --follow\`.`,
  )
}

interface Copy {
  readonly folder: BackupFolder
  readonly envelopes: EnvelopeFiles
  /** By group: the size of its log when its wrapped keys were last read. */
  readonly sizes: Map<string, number>
}

interface Round {
  readonly made: FetchedBackup
  /** By origin: the leaves that the folder has. */
  readonly sizes: ReadonlyMap<string, number>
}

/** Brings the folder up to a checkpoint that is published after this call. */
async function fetchRound(first: Source, copy: Copy, options: FetchOptions, last?: Round): Promise<Round> {
  const { others, mark, onProgress, electionMsMax = electionMs, reopenMsMax = reopenMs } = options
  const { folder, envelopes, sizes } = copy
  const time = Date.now()
  const readEnvelopes = async (source: Source, group: string): Promise<void> =>
    void sizes.set(group, await fetchEnvelopes(envelopes, source, group, sizes.get(group) ?? 0))
  let hasCaughtUp = await catchUp(first, electionMsMax)
  const areMany = (await planOf(first)).event !== undefined
  if (areMany) await requireLeader(first, electionMsMax)
  const sources = areMany ? [first, ...(await others())] : [first]
  const read = new Set<string>()
  for (const source of sources) {
    for (const group of (await planOf(source)).serving) {
      if (read.has(group)) continue
      read.add(group)
      await readEnvelopes(source, group)
    }
  }
  if (areMany) {
    await mark(last?.made.groups?.event)
    // A replica that has not applied the new event would offer the previous backup point.
    hasCaughtUp = await catchUp(first, electionMsMax)
  }
  const { logs, event, missing } = await plannedLogs(sources, sizes, areMany, { electionMsMax, reopenMsMax })
  for (const { source, group } of logs) if (group !== undefined) await readEnvelopes(source, group)

  const manifest: Manifest = {
    version: 1,
    time,
    ...(!hasCaughtUp && { mayLag: true }),
    encryptedTo: [],
    logs: logs.map(({ folder: logFolder, size, checkpoint, group }) => ({
      folder: logFolder,
      size,
      origin: originOf(checkpoint),
      ...((group !== undefined || logFolder === rootTrailName) && { root: toHex(checkpointIn(checkpoint).rootHash) }),
    })),
  }
  const treeSizes = new Map(manifest.logs.map(({ origin, size }) => [origin, size]))
  for (const [origin, size] of last?.sizes ?? []) {
    if ((treeSizes.get(origin) ?? 0) >= size) continue
    const cause = new Error(`${origin} no longer has ${size} leaves`)
    throw new CipherlogError('ERR_UNAVAILABLE', 'A log was restored or has left its nodes meanwhile; try again.', {
      cause,
    })
  }
  // First, so that the next attempt can use what this one has if it fails.
  await folder.writeManifest(manifest)
  const before = await Promise.all(
    (last === undefined ? options.earlier : []).map(async (backup) => ({
      backup,
      manifest: await readableManifest(backup),
    })),
  )
  const usable = before.flatMap(({ backup, manifest: its }) =>
    its?.encryptedTo.length === 0 ? [{ backup, manifest: its }] : [],
  )
  const growing = logs.map((log) => ({ ...log, held: last?.sizes.get(originOf(log.checkpoint)) ?? 0 }))
  const total = logs.reduce((sum, { size }) => sum + fileCountOf(size), 0)
  let [done, newFiles] = [0, last?.made.newFiles ?? 0]
  await inParallel(filesOfAll(growing), async ({ log, file }) => {
    if (log.size > log.held && file.fullFrom > log.held) {
      const fetch = () => whileReopened(reopenMsMax, () => reuseOrFetch(folder, usable, log, file))
      if (!(await keepingBodies(folder, log, file, fetch))) newFiles++
    }
    onProgress(++done, total)
  })
  for (const log of growing) {
    newFiles -= await removeOutgrown(folder, log)
    await folder.write(`${log.folder}/policy-chain`, [fromBase64(log.policyChain)])
    await folder.write(`${log.folder}/checkpoint`, [utf8(log.checkpoint)])
  }
  const root = logs.find((log) => log.folder === rootTrailName)!
  await folder.write(backupFiles.genesis, [decode(policyChain, fromBase64(root.policyChain))[0]])
  const count = await envelopes.end()
  await folder.end()
  const made = {
    time,
    treeSize: root.size,
    envelopes: count,
    newFiles,
    hasCaughtUp,
    olderGenerations: logs.flatMap((log) => parseTrailName(log.folder)!.generation ?? []),
    ...(event === undefined ? {} : { groups: { event, copied: logs.flatMap(groupOf), missing } }),
  }
  return { made, sizes: treeSizes }
}

function* filesOfAll<Log extends SourcedLog>(
  logs: readonly Log[],
): Generator<{ readonly log: Log; readonly file: LogFile }> {
  for (const log of logs) for (const file of filesOf(log.size)) yield { log, file }
}

type SourcedLog = PlannedLog & { readonly source: Source }

const originOf = (checkpoint: string): string => checkpointIn(checkpoint).origin
const groupOf = ({ folder }: PlannedLog): string[] => (folder.startsWith('groups/') ? [folder.split('/')[1]!] : [])

async function planOf(source: Source): Promise<BackupPlan> {
  const { status, body } = await source.backup('')
  const text = (await buffer(body)).toString()
  if (status === 200) return withSafeFolders(JSON.parse(text) as BackupPlan)
  if (status === 409) {
    const { code, message } = JSON.parse(text) as { code: string; message: string }
    throw new CipherlogError(code, message)
  }
  throw new CipherlogError(
    'ERR_UNAVAILABLE',
    `The replica answers a request for a backup with HTTP ${status}; check its log.`,
  )
}

/** The folders become paths on this machine, and no audit has checked them when the files are written. */
function withSafeFolders(plan: BackupPlan): BackupPlan {
  if (plan.logs.every(({ folder }) => typeof folder === 'string' && parseTrailName(folder) !== undefined)) return plan
  const message = 'The replica names a folder that no backup has, so it is faulty. Take the backup from another node.'
  throw new CipherlogError('ERR_BACKUP_TRAIL', message)
}

/**
 * Waits until the replica has applied every entry of the root log that was acknowledged before this call. A replica
 * that has just restarted, or that was cut off, lacks the newest ones.
 * @returns false if no quorum confirms that in time.
 */
async function catchUp(source: Source, electionMsMax: number): Promise<boolean> {
  const barrier = await pollUntil(systemClock, { msMax: electionMsMax, pollMs }, async () => {
    const { status, body } = await source.backup('/barrier')
    const text = (await buffer(body)).toString()
    return status === 200 ? Number(text) : undefined
  })
  if (barrier === undefined) return false
  const hasApplied = async (): Promise<boolean> => (await source.status()).appliedIndex >= barrier
  return (await pollUntil(systemClock, { msMax: publishMsMax, pollMs }, hasApplied)) ?? false
}

/**
 * Without a quorum nothing is published any more, so nobody should wait for that.
 * @throws CipherlogError `ERR_UNAVAILABLE` if the replica knows no leader for that long.
 */
async function requireLeader(source: Source, electionMsMax: number): Promise<void> {
  const hasLeader = async (): Promise<boolean> => (await source.status()).leaderId !== ''
  if (await pollUntil(systemClock, { msMax: electionMsMax, pollMs }, hasLeader)) return
  throw new CipherlogError(
    'ERR_UNAVAILABLE',
    'Too few nodes are running, so the cluster cannot publish a checkpoint. Start the others, and try again. If they are lost, stop this node with `cipherlog down`, and copy its disk with `cipherlog backup NEW-FOLDER --node NODE`.',
  )
}

/**
 * Plans which logs to fetch from which replica, once the first has published everything that it held when the wrapped
 * keys were read.
 * @throws CipherlogError `ERR_TIMEOUT`, `ERR_UNAVAILABLE`
 */
async function plannedLogs(
  sources: readonly Source[],
  sizes: ReadonlyMap<string, number>,
  areMany: boolean,
  { electionMsMax, reopenMsMax }: Required<Pick<FetchOptions, 'electionMsMax' | 'reopenMsMax'>>,
): Promise<{ logs: SourcedLog[]; event: number | undefined; missing: readonly string[] }> {
  const end = performance.now() + publishMsMax
  let missingUntil: number | undefined
  for (;;) {
    const [first, ...others] = await Promise.all(sources.map(planOf))
    const { event } = first!
    const isPublished = areMany
      ? event! > 0
      : first!.logs.every(({ group, size }) => group === undefined || size >= sizes.get(group)!)
    if (isPublished) {
      const logs = first!.logs.map((log) => ({ ...log, source: sources[0]! }))
      let { missing } = first!
      for (const [i, plan] of others.entries()) {
        const found = plan.event === event ? plan.logs.filter((log) => missing.includes(groupOf(log)[0] ?? '')) : []
        logs.push(...found.map((log) => ({ ...log, source: sources[i + 1]! })))
        missing = missing.filter((group) => !found.some((log) => groupOf(log)[0] === group))
      }
      missingUntil ??= performance.now() + reopenMsMax
      if (missing.length === 0 || performance.now() > missingUntil) return { logs, event, missing }
      await sleep(pollMs)
      continue
    }
    if (performance.now() > end) {
      throw new CipherlogError(
        'ERR_TIMEOUT',
        'The replica does not publish what it has applied; `cipherlog cluster status` may show why.',
      )
    }
    await requireLeader(sources[0]!, electionMsMax)
    await sleep(pollMs)
  }
}

/** Fetches again while the replica lacks a file, or breaks it off. */
async function whileReopened<T>(msMax: number, fetch: () => Promise<T>): Promise<T> {
  for (let end: number | undefined; ; await sleep(pollMs)) {
    try {
      return await fetch()
    } catch (error) {
      end ??= performance.now() + msMax
      if (!['ERR_BACKUP_TRAIL', 'ERR_UNAVAILABLE'].includes(errorCode(error) ?? '') || performance.now() > end)
        throw error
    }
  }
}

/** Takes a file from an earlier backup, or else fetches it. @returns false if it was fetched. */
async function reuseOrFetch(
  folder: BackupFolder,
  earlier: readonly { readonly backup: string; readonly manifest: Manifest }[],
  { source, folder: into, checkpoint }: SourcedLog,
  { path, leaves, isBody, fullFrom }: LogFile,
): Promise<boolean> {
  const url = `/${into}/${path}`
  const origin = originOf(checkpoint)
  for (const { backup, manifest } of leaves === undefined ? earlier : []) {
    const log = manifest.logs.find((each) => each.origin === origin)
    if (log === undefined || log.size < fullFrom) continue
    const from = `${log.folder}/${path}`
    const tag = isBody ? await folder.tagIn(backup, from) : undefined
    if (isBody) {
      if (tag === undefined) continue
      const answer = await source.backup(url, { tag })
      if (answer.status !== 304) {
        await fetchFile(folder, `${into}/${path}`, { source, url, leaves, answer })
        return false
      }
    }
    if (await folder.reuse(backup, from, `${into}/${path}`)) return true
  }
  await fetchFile(folder, `${into}/${path}`, { source, url, leaves })
  return false
}

/**
 * Fetches a file again if some of its bodies are erased meanwhile, because they would be there in part. A pack that is growing has
 * another tag each time, so it is fetched until the same content comes twice.
 */
async function fetchFile(
  folder: BackupFolder,
  path: string,
  from: { readonly source: Source; readonly url: string; readonly leaves: number | undefined; answer?: BackupAnswer },
): Promise<void> {
  const { source, url, leaves } = from
  let answer = from.answer ?? (await source.backup(url))
  let before: string | undefined
  for (;;) {
    if (answer.status !== 200) {
      await buffer(answer.body)
      throw new CipherlogError('ERR_BACKUP_TRAIL', `The replica lacks ${path}; take the backup of another replica.`)
    }
    const tag = answer.headers['etag']
    const content = wholeOf(answer, path)
    const hash = createHash('sha256')
    await folder.write(path, hashed(leaves === undefined ? content : cutPack(content, leaves), hash), tag)
    const found = hash.digest('hex')
    if (tag === undefined || found === before) return
    before = found
    const again = await source.backup(url, { tag })
    if (again.status === 304) return
    answer = again
  }
}

async function* hashed(content: AsyncIterable<Uint8Array>, hash: Hash): AsyncGenerator<Uint8Array> {
  for await (const piece of content) {
    hash.update(piece)
    yield piece
  }
}

/** @throws CipherlogError `ERR_UNAVAILABLE` if the answer ends early. */
async function* wholeOf({ headers, body }: BackupAnswer, path: string): AsyncGenerator<Uint8Array> {
  let bytes = 0
  for await (const piece of body) {
    bytes += piece.length
    yield piece
  }
  if (bytes === Number(headers['content-length'])) return
  throw new CipherlogError('ERR_UNAVAILABLE', `Only ${bytes} bytes of ${path} arrived; try again.`)
}

/** A pack that is growing, up to a number of leaves. */
async function* cutPack(content: AsyncIterable<Uint8Array>, leaves: number): AsyncGenerator<Uint8Array> {
  let head: Uint8Array = new Uint8Array(0)
  let left = Infinity
  for await (const piece of content) {
    let rest = piece
    if (left === Infinity) {
      head = concatBytes(head, piece)
      if (head.length < packTableBytes) continue
      const table = PackTable.prefix(head, leaves)
      if (table === undefined) throw new CipherlogError('ERR_BACKUP_TRAIL', 'A pack of the replica is malformed.')
      yield table.bytes
      left = table.end - packTableBytes
      rest = head.subarray(packTableBytes)
    }
    // The rest is read too, so that the connection can be used again.
    const taken = rest.subarray(0, left)
    left -= taken.length
    if (taken.length > 0) yield taken
  }
  if (left > 0) throw new CipherlogError('ERR_BACKUP_TRAIL', 'A pack of the replica ends too early.')
}

/** Adds the wrapped keys of a log from a leaf on. @returns the size of the log when they were read. */
async function fetchEnvelopes(files: EnvelopeFiles, source: Source, group: string, from: number): Promise<number> {
  const { status, headers, body } = await source.backup(`/envelopes/${group}/${from}`)
  if (status !== 200) {
    throw new CipherlogError('ERR_UNAVAILABLE', `The replica has left group ${group} meanwhile; try again.`)
  }
  for await (const frame of frames(body)) {
    for (const envelope of decode(backedUpEnvelopes, frame, backedUpEnvelopesBytesMax)) await files.add(envelope)
  }
  return Number(headers['tree-size'])
}

/** Splits a stream into its length-prefixed frames. */
async function* frames(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let pieces: Uint8Array[] = []
  let [bytes, wanted] = [0, 4]
  for await (const piece of body) {
    pieces.push(piece)
    bytes += piece.length
    while (bytes >= wanted) {
      const all = concatBytes(...pieces)
      const end = 4 + readU32(all, 0)
      const isWhole = bytes >= end
      if (isWhole) yield all.subarray(4, end)
      pieces = [isWhole ? all.subarray(end) : all]
      bytes = pieces[0]!.length
      wanted = isWhole ? 4 : end
    }
  }
  if (bytes > 0) throw new CipherlogError('ERR_UNAVAILABLE', 'The wrapped keys ended too early; try again.')
}

/** Runs a few items at a time, and ends only when none runs any more. */
export async function inParallel<T>(items: Iterable<T>, work: (item: T) => Promise<void>): Promise<void> {
  // A failure closes the generator, which ends the loops of the other workers.
  const shared = (function* () {
    yield* items
  })()
  const worker = async (): Promise<void> => {
    for (const item of shared) await work(item)
  }
  // After a failure no worker may keep writing into a folder that is being removed.
  const workers = Array.from({ length: atOnce }, worker)
  await Promise.allSettled(workers)
  await Promise.all(workers)
}

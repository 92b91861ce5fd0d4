/**
 * Serves `cipherlog backup` from a running replica, on the port for administrators: the trails with all bodies, and the
 * wrapped keys, which no trail holds. A permitted caller could also get both as a member of the cluster.
 *
 * | request | answer |
 * | --- | --- |
 * | `GET /backup` | {@link BackupPlan} as JSON |
 * | `GET /backup/barrier` | a JSON number: the index in the root log that covers every acknowledged entry |
 * | `GET /backup/held` | {@link HeldGroups} as JSON |
 * | `GET /backup/losses` | the `LossReport` of this node as JSON |
 * | `POST /backup/losses` | searches for copies again; until then the report counts their leaves as unchecked |
 * | `POST /backup/losses/NAME` | accepts a loss; 409 if this node has none of that name |
 * | `GET /backup/FOLDER/PATH` | a file of a trail. The `etag` of bodies changes when some of them are erased |
 * | `GET /backup/ceremonies/HASH`, `/backup/machines/HASH.mts`, `.mjs` | a file that the log names by its hash |
 * | `GET /backup/envelopes/GROUP/LEAF` | the wrapped keys of a log, of envelopes from that leaf on: lengths and `backed-up-envelopes` |
 * | `GET /backup/bases/GROUP` | the `base-statements` of a log |
 * | `POST /backup/bases/GROUP` | asks the replicas of a log for a snapshot, whose digest they sign |
 * | `POST /backup/MILLISECONDS` | records that a backup of that time is complete |
 * | `GET /backup/follow/…` | see follow-source.ts |
 * | `POST /backup/follow/publish` | closes the open batches of the logs that this node leads |
 * | `POST /backup/follow/lag/MILLISECONDS` | records the lag of a followed backup |
 */
import { stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { BoundedCache, concatBytes, encode, errorCode, toBase64, toHex, utf8, writeU32 } from '@cipherlog/core'
import { backedUpEnvelopes, envelopesPerFile, group0, type BackedUpEnvelope } from '@cipherlog/format'
import { baseStatements } from '@cipherlog/format/base'
import { groupsAtBackupPoint, readBackupPoint, storedEnvelopes } from '@cipherlog/machine'
import { parseTilePath, tileWidthMax } from '@cipherlog/merkle/verify'
import type { TrailReader } from '@cipherlog/storage'
import { groupTrailName, olderTrailName, parseTrailName } from '@cipherlog/storage/backup-folder'
import type { GroupMember } from '../../pipeline/group-member.ts'
import type { NodeGroups } from '../../pipeline/groups/node-groups.ts'
import { isTrailPath } from '../../pipeline/repair/trail-path.ts'
import { answerFollower } from './follow-source.ts'
import { publicationAt, publishedOf, type Publication } from './group-backups.ts'
import { readNamedFile } from './named-files.ts'
import { bodyOf, chunks, type TrailResponse } from '../api/trail-http.ts'

const [checksMax, checkMsMax] = [1024, 10_000]

/** A log of a backup. */
export interface PlannedLog {
  /** Folder of its trail, in a backup as in a data directory. */
  readonly folder: string
  /** Leaves that the backup takes. */
  readonly size: number
  readonly checkpoint: string
  /** In base64. */
  readonly policyChain: string
  /** Set for a log that serves data: the id, in 32 hex digits, under which its wrapped keys are fetched. */
  readonly group?: string
}

export interface BackupPlan {
  /** Peer id of this replica, in hex. */
  readonly replica: string
  readonly logs: readonly PlannedLog[]
  /** The ids of the logs that serve data here now. Their wrapped keys can be fetched. */
  readonly serving: readonly string[]
  /** In a cluster with many logs: the key event `backup` that sets their backup point. 0: there is none yet. */
  readonly event?: number
  /** Groups that must be fetched from another replica, in hex. */
  readonly missing: readonly string[]
}

/** The groups that serve data on a node, by their ids in hex. */
interface HeldGroups {
  readonly serving: readonly string[]
  /** Those whose trail is complete here, with the trails of all their predecessors. A new member fetches them late. */
  readonly whole: readonly string[]
  /** Those in which this node votes, and whose configuration is not joint. */
  readonly voting: readonly string[]
  /** Leaves that this node has yet to fetch, over all groups. It shows progress. */
  readonly leavesLacking: number
  /** Leaves of all trails, also of the root log, that have zeros without a reason or await their check. */
  readonly leavesOpen: number
}

export interface BackupSourceOptions {
  readonly dataDir: string
  /** For {@link readNamedFile}. */
  readonly machinesDir?: string | undefined
  readonly replica: string
  readonly groups: Pick<
    NodeGroups,
    | 'root'
    | 'members'
    | 'find'
    | 'trailOf'
    | 'mendTile'
    | 'lackingLeaves'
    | 'losses'
    | 'searchAgain'
    | 'acceptLoss'
    | 'localTrails'
  >
  /** @param time - when a complete backup was made, in milliseconds. */
  readonly onDone: (time: number) => Promise<void>
  readonly onLag: (lagMs: number) => Promise<void>
}

type Answer = Pick<TrailResponse, 'status'> & Partial<TrailResponse>

export class BackupSource {
  readonly #options: BackupSourceOptions
  /** The checks of the tiles that were requested last, with their times. A backup asks for the files of a tile together. */
  readonly #checks = new BoundedCache<string, { readonly at: number; readonly done: Promise<void> }>(checksMax)

  constructor(options: BackupSourceOptions) {
    this.#options = options
  }

  /**
   * @param url - begins with `/backup`.
   * @param tag - the header `if-none-match`.
   */
  async answer(method: string | undefined, url: string, tag: string | undefined): Promise<Answer> {
    const [, path] = /^\/backup(?:\/(.*))?$/s.exec(url) ?? []
    if (method === 'POST' && path !== undefined && /^[1-9]\d{0,14}$/.test(path)) {
      await this.#options.onDone(Number(path))
      return { status: 204 }
    }
    const [, lagMs] = /^follow\/lag\/(\d{1,15})$/.exec(path ?? '') ?? []
    if (method === 'POST' && lagMs !== undefined) {
      await this.#options.onLag(Number(lagMs))
      return { status: 204 }
    }
    if (method === 'POST' && path === 'follow/publish') {
      for (const { replica } of this.#options.groups.members) replica.markRequested()
      return { status: 204 }
    }
    const [, ofBases] = /^bases\/([0-9a-f]{32})$/.exec(path ?? '') ?? []
    if (ofBases !== undefined) return this.#bases(method, ofBases)
    if (method === 'POST' && path === 'losses') {
      this.#options.groups.searchAgain()
      return { status: 204 }
    }
    const [, loss] = /^losses\/([0-9a-f]{12})$/.exec(path ?? '') ?? []
    if (method === 'POST' && loss !== undefined)
      return { status: (await this.#options.groups.acceptLoss(loss)) ? 204 : 409 }
    if (method !== 'GET') return notFound
    if (path === 'losses') {
      const { losses } = this.#options.groups
      return losses === undefined ? { status: 409 } : asJson(Promise.resolve(losses))
    }
    if (path?.startsWith('follow/')) return this.#follow(path.slice('follow/'.length))
    if (path === undefined) return asJson(this.#plan())
    if (path === 'held') return asJson(Promise.resolve(this.#held()))
    if (path === 'barrier') return asJson(this.#options.groups.root.replicator.readBarrier())
    const named = await readNamedFile(this.#options, path)
    if (named !== undefined) return { status: 200, body: bodyOf(named) }
    const [, group, from] = /^envelopes\/([0-9a-f]{32})\/(0|[1-9]\d{0,14})$/.exec(path) ?? []
    if (group !== undefined) return this.#envelopes(group, Number(from))
    const [, folder = '', name = ''] = /^((?:groups\/[^/]*\/)?[^/]*)\/(.*)$/s.exec(path) ?? []
    return parseTrailName(folder) === undefined || !isTrailPath(name) ? notFound : this.#file(folder, name, tag)
  }

  /** It never answers 404, which a follower of 0.6.0 takes for a node that cannot be followed. */
  async #follow(path: string): Promise<Answer> {
    const { dataDir, groups } = this.#options
    try {
      const bytes = await answerFollower({ dataDir, groups, trailOf: (folder) => this.#trailOf(folder) }, path)
      return bytes === undefined ? { status: 409 } : { status: 200, body: bodyOf(bytes) }
    } catch (error) {
      return asJson(Promise.reject(error as Error))
    }
  }

  #held(): HeldGroups {
    const { groups } = this.#options
    const serving = groups.members.slice(1).filter(({ ledger }) => ledger.range)
    const whole = serving.filter(
      (member) => groups.lackingLeaves(member) === 0 && member.olderTrails.areWhole?.() !== false,
    )
    const idOf = ({ ledger }: GroupMember): string => toHex(ledger.group)
    const voting = serving.filter(
      ({ membership, replicator }) =>
        membership === 'voter' &&
        !replicator.isRecovering &&
        replicator.status().configuration.votersOutgoing.length === 0,
    )
    const leavesLacking = serving.reduce((sum, member) => sum + groups.lackingLeaves(member), 0)
    const leavesOpen = groups.localTrails.reduce(
      (sum, { store: { marks } }) => sum + marks.openLeaves + marks.uncheckedLeaves,
      0,
    )
    return { serving: serving.map(idOf), whole: whole.map(idOf), voting: voting.map(idOf), leavesLacking, leavesOpen }
  }

  async #plan(): Promise<BackupPlan> {
    const { dataDir, replica, groups } = this.#options
    const { root } = groups
    const older = [...root.olderTrails.keys()].map((generation) => olderTrailName(generation))
    const logs: PlannedLog[] = []
    const add = (folder: string, publication: Publication, group?: string): void => {
      const { size, checkpoint, policyChain } = publication
      logs.push({ folder, size, checkpoint, policyChain: toBase64(policyChain), ...(group && { group }) })
    }
    for (const folder of older) add(folder, await publishedOf(join(dataDir, folder)))
    if (root.ledger.directory === undefined) {
      add('trail', await publishedOf(join(dataDir, 'trail')), toHex(group0))
      return { replica, logs, missing: [], serving: [toHex(group0)] }
    }
    const { serving } = this.#held()
    const point = readBackupPoint(root.state)
    const ofRoot = point && point.size > 0 ? await publicationAt(dataDir, point.size) : undefined
    if (point === undefined || ofRoot === undefined) return { replica, logs: [], event: 0, missing: [], serving }
    add('trail', ofRoot)
    const missing: string[] = []
    for (const { group: id, endedSize } of await groupsAtBackupPoint(root.state)) {
      const group = toHex(id)
      const folder = groupTrailName(group)
      const found =
        endedSize === undefined
          ? await this.#publicationAtPoint(groups.find(group), group, point.event)
          : await this.#endOf(groups.trailOf(group), folder, endedSize)
      if (found === undefined) missing.push(group)
      else add(folder, found, endedSize === undefined ? group : undefined)
    }
    return { replica, logs, event: point.event, missing, serving }
  }

  /** Undefined if the group has not reached the backup point here, or its trail is incomplete. */
  async #publicationAtPoint(
    member: GroupMember | undefined,
    group: string,
    event: number,
  ): Promise<Publication | undefined> {
    const point = member && readBackupPoint(member.state)
    if (member?.trail.trailFrom !== 0 || point?.event !== event || point.size === 0) return undefined
    return publicationAt(join(this.#options.dataDir, 'groups', group), point.size)
  }

  async #endOf(trail: TrailReader | undefined, folder: string, endedSize: number): Promise<Publication | undefined> {
    if (trail === undefined || trail.trailFrom > 0 || trail.checkpoint() === undefined) return undefined
    const found = await publishedOf(join(this.#options.dataDir, folder))
    return found.size < endedSize ? undefined : found
  }

  #trailOf(folder: string): TrailReader | undefined {
    const { groups } = this.#options
    const { group, generation } = parseTrailName(folder) ?? {}
    if (generation !== undefined) return groups.root.olderTrails.get(generation)
    return group === toHex(group0) ? groups.root.trail : group === undefined ? undefined : groups.trailOf(group)
  }

  async #file(folder: string, path: string, tag: string | undefined): Promise<Answer> {
    const tagNow = async () =>
      path.startsWith('tile/body/') ? this.#tagOf(join(this.#options.dataDir, folder, path)) : undefined
    if (tag !== undefined && tag === (await tagNow())) return { status: 304 }
    const trail = this.#trailOf(folder)
    if (trail !== undefined && path.startsWith('tile/')) await this.#mend(trail, path)
    const etag = await tagNow()
    const file = await trail?.file(path)
    if (file === undefined) return notFound
    const headers = { 'content-length': String(file.size), ...(etag && { etag }) }
    return { status: 200, headers, body: chunks(file, 0, file.size) }
  }

  /** Repairs the tile of a file first, because all replicas may have damage that their scrubbers have not reached. */
  #mend(trail: TrailReader, path: string): Promise<void> {
    const origin = trail.checkpoint()?.split('\n', 1)[0] ?? ''
    const file = parseTilePath(path)
    const tile = file.index * tileWidthMax ** (file.kind === 'hashes' ? file.level : 0)
    const [name, now] = [`${origin} ${tile}`, performance.now()]
    let check = this.#checks.get(name)
    if (check === undefined || now > check.at + checkMsMax) {
      this.#checks.set(name, (check = { at: now, done: this.#options.groups.mendTile(origin, tile) }))
    }
    return check.done
  }

  /**
   * The time of the last change. A file in the archive has the time of its folder here, which changes whenever a file
   * comes back from the archive or goes there.
   */
  async #tagOf(file: string): Promise<string | undefined> {
    for (const path of [file, dirname(file)]) {
      try {
        return String(Math.trunc((await stat(path)).mtimeMs))
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
      }
    }
    return undefined
  }

  async #bases(method: string | undefined, group: string): Promise<Answer> {
    const snapshots = this.#memberOf(group)?.ownSnapshots
    if (snapshots === undefined) return notFound
    if (method === 'POST') return { status: (await snapshots.request(true)) ? 204 : 409 }
    return { status: 200, body: bodyOf(encode(baseStatements, [...snapshots.statements])) }
  }

  #memberOf(group: string): GroupMember | undefined {
    const { groups } = this.#options
    return group === toHex(group0) ? groups.root : groups.find(group)
  }

  #envelopes(group: string, from: number): Answer {
    const member = this.#memberOf(group)
    if (member === undefined) return notFound
    const { treeSize } = member.ledger
    return {
      status: 200,
      headers: { 'tree-size': String(treeSize) },
      body: framed(storedEnvelopes(member.state, from)),
    }
  }
}

const notFound: Answer = { status: 404 }

async function asJson(result: Promise<unknown>): Promise<Answer> {
  try {
    return { status: 200, body: bodyOf(utf8(JSON.stringify(await result))) }
  } catch (error) {
    const code = errorCode(error)
    if (code === undefined) throw error
    return { status: 409, body: bodyOf(utf8(JSON.stringify({ code, message: (error as Error).message }))) }
  }
}

/** Encodes the envelopes in batches, each prefixed by its length as a u32. */
async function* framed(envelopes: AsyncIterable<BackedUpEnvelope>): AsyncGenerator<Uint8Array> {
  const frame = (batch: BackedUpEnvelope[]): Uint8Array => {
    const [length, bytes] = [new Uint8Array(4), encode(backedUpEnvelopes, batch)]
    writeU32(length, 0, bytes.length)
    return concatBytes(length, bytes)
  }
  let batch: BackedUpEnvelope[] = []
  for await (const { id, wraps } of envelopes) {
    batch.push({ id, wraps })
    if (batch.length < envelopesPerFile) continue
    yield frame(batch)
    batch = []
  }
  if (batch.length > 0) yield frame(batch)
}

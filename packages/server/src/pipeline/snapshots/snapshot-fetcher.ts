/**
 * Fetches a snapshot from peers, chunk by chunk, checked against the hashes of its manifest.
 *
 * A majority of the other voters decides which snapshot: each names the digest of its own snapshot at that entry. The
 * snapshot with that digest is fetched from any of them. If fewer than half of all voters are faulty, one of that
 * majority is honest.
 *
 * If too many voters are down or behind, there is no majority. After a while a voter then accepts the digest that all
 * answers agree on: without this voter the group might have no quorum. The wait lets an honest voter contradict a forged
 * offer. So a connected voter gets the whole time in each fetch, and an unreachable one gets a single redial.
 *
 * A snapshot that is taken again at one entry has another digest if a record has expired meanwhile. The offer keeps the
 * first digest, so all voters are asked again until the download begins.
 *
 * A crash, a lost peer or a wrong chunk costs only the chunks on their way.
 *
 * Invariant: a snapshot that is passed to `check` has a digest that a majority of the other voters named, or all that
 * answered.
 */
import { DecodeError, equalBytes, errorCode, majorityOf, toHex, VerificationError, type Logger } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { decodeSnapshotManifest, snapshotChunkLength } from '@cipherlog/format'
import { filledBytes, type SnapshotDownload, type SnapshotStore, type StoredSnapshot } from '@cipherlog/storage'
import type { OfferedSnapshot } from '../../replicator.ts'
import type { DiskReserve } from '../space/disk-reserve.ts'
import type { NewSnapshotRequest } from './own-snapshots.ts'
import type { SnapshotReply, SnapshotRequest } from './snapshot-server.ts'
import { tickOfWaiting, type IsReceiving } from '../waiting-ticks.ts'

/** Ticks after which an unanswered request is made again, to another peer. */
const retryTicks = 10
/** The wait after a snapshot did not fit on the disk. */
const noRoomTicks = 50
/** Ticks without any progress after which a fetch is given up. */
const giveUpTicks = 300
/** Ticks after which a voter accepts the digest that all answers agree on, without a majority. */
const unopposedTicks = 100
/** Within this many ticks, the transport has dialled an unreachable peer again. */
const redialTicks = 20
/** Voters repair differing snapshots after a number of queries (own-snapshots.ts). A known dispute gets there this much sooner. */
const disputePace = 5
/** Chunks asked for and not answered. */
const requestsMax = 4

/** Why a part of a snapshot, or the whole, was dropped. */
export type SnapshotProblem = 'digest' | 'manifest' | 'chunk' | 'content'

export interface SnapshotFetcherOptions {
  /** The peer id of this replica. Even as a voter it cannot name a digest for the snapshot itself. */
  readonly selfId: string
  readonly cluster: Uint8Array
  readonly group: Uint8Array
  readonly snapshots: SnapshotStore
  readonly reserve: Pick<DiskReserve, 'claimForInstallation'>
  /** Replicas that can be asked now. */
  readonly connected: (peerId: string) => boolean
  readonly isReceiving?: IsReceiving
  /** Whether the last attempt to connect to a peer has failed. */
  readonly isUnreachable?: ((peerId: string) => boolean) | undefined
  /** The replicas that the operators have listed together with a peer. */
  readonly listedWith?: ((peerId: string) => readonly string[]) | undefined
  readonly send: (to: string, request: SnapshotRequest | NewSnapshotRequest) => boolean
  /**
   * Checks the content of a whole snapshot. False if it cannot be used yet. @throws VerificationError, DecodeError if
   * it is wrong.
   */
  readonly check: (snapshot: StoredSnapshot) => Promise<boolean>
  /** Bytes of chunks that are requested in a second, at most (approximately). */
  readonly bytesPerSecond: number
  /** Length of a tick in ms. */
  readonly tickMs: number
  readonly logger: Logger
  readonly onProblem: (problem: SnapshotProblem) => void
  readonly onChunk: (bytes: number) => void
  /** The disk failed: the node must stop. */
  readonly onFatal: (error: unknown) => void
}

interface Fetch {
  readonly offer: OfferedSnapshot
  /** The peer that has offered it. */
  readonly from: string
  readonly settle: (ok: boolean) => void
  readonly promise: Promise<boolean>
  /** The digest that each voter named. */
  readonly answers: Map<string, Uint8Array>
  /** The digest that a majority named. */
  chosen: Uint8Array | undefined
  download: SnapshotDownload | undefined
  /** Peers that sent faulty data, or do not have the snapshot. */
  readonly useless: Set<string>
  /** Those of them that were only too slow to send the manifest. */
  readonly late: Set<string>
  /** Peers whose last reply was that they do not have the chosen snapshot. */
  readonly lacking: Set<string>
  /** Requested chunks, with the peer and the number of ticks since the request. */
  readonly requests: Map<number, { readonly to: string; ticks: number }>
  /** The requested manifest, with the peer and the number of ticks since the request. */
  manifest: { readonly from: string; ticks: number } | undefined
  /** Ticks since the last progress. */
  idleTicks: number
  queryTicks: number
  /** Ticks since the fetch began. */
  ticks: number
  /** Disk operations, one after the other. */
  work: Promise<void>
  /** Number of disk operations that have not ended. */
  working: number
  asked: number
}

export class SnapshotFetcher {
  readonly #options: SnapshotFetcherOptions
  #fetch: Fetch | undefined
  #allowance = 0
  #restTicks = 0
  /** Ticks in the fetches that have followed each other without a success. */
  #waitedTicks = 0
  #ticksSinceFetch = 0
  #stopped = false

  constructor(options: SnapshotFetcherOptions) {
    this.#options = options
  }

  /**
   * Resolves to true once the snapshot is complete and valid, and to false if it is not available. Only one snapshot is
   * fetched at a time: others are refused.
   */
  fetch(offer: OfferedSnapshot, from: string): Promise<boolean> {
    const { logger } = this.#options
    if (this.#stopped || this.#restTicks > 0) return Promise.resolve(false)
    const current = this.#fetch
    if (current !== undefined) {
      // The newer one is offered again when this fetch has ended.
      return current.offer.index === offer.index ? current.promise : Promise.resolve(false)
    }
    const { promise, resolve: settle } = Promise.withResolvers<boolean>()
    logger.info({ index: offer.index, digest: toHex(offer.digest), from }, 'a snapshot is offered: fetching it')
    this.#fetch = {
      offer,
      from,
      settle,
      promise,
      answers: new Map([[from, offer.digest]]),
      chosen: undefined,
      download: undefined,
      useless: new Set(),
      late: new Set(),
      lacking: new Set(),
      requests: new Map(),
      manifest: undefined,
      idleTicks: 0,
      queryTicks: retryTicks,
      ticks: 0,
      work: Promise.resolve(),
      working: 0,
      asked: 0,
    }
    this.#allowance = this.#options.bytesPerSecond
    this.#choose(this.#fetch)
    this.#advance()
    return promise
  }

  get isFetching(): boolean {
    return this.#fetch !== undefined
  }

  tick(): void {
    if (this.#restTicks > 0) this.#restTicks--
    const fetch = this.#fetch
    this.#ticksSinceFetch = fetch === undefined ? this.#ticksSinceFetch + 1 : 0
    // A much later offer is another incident, and a voter that has just returned must get its redial.
    if (this.#ticksSinceFetch > unopposedTicks) this.#waitedTicks = 0
    if (fetch === undefined) return
    const { bytesPerSecond, tickMs, isReceiving } = this.#options
    this.#allowance = Math.min(bytesPerSecond, this.#allowance + (bytesPerSecond * tickMs) / 1000)
    const isAnswered = ++this.#waitedTicks >= redialTicks && this.#haveReachableAnswered(fetch)
    if (++fetch.ticks >= unopposedTicks || isAnswered) this.#chooseUnopposed(fetch)
    if (this.#hasNoSource(fetch)) return this.#end(fetch, false, 'its sources have removed it, or are gone')
    const pace = isAnswered && fetch.chosen === undefined && !isUnanimous(fetch) ? disputePace : 1
    fetch.queryTicks += pace
    // The offer may have come with much else, and the first answer waits behind that.
    const awaited = [fetch.from, ...[...fetch.requests.values()].map(({ to }) => to)]
    const [idleBefore, tick] = [fetch.idleTicks, Math.min(...awaited.map((peer) => tickOfWaiting(peer, isReceiving)))]
    if (fetch.working === 0 && (fetch.idleTicks += tick * pace) > giveUpTicks) {
      // A voter that crashed while it wrote this snapshot never confirms it, and an idle log takes no other one by itself.
      if (fetch.chosen === undefined)
        this.#options.send(fetch.from, { type: 'snapshotWish', group: this.#options.group })
      this.#end(fetch, false, 'nobody sends it')
      return
    }
    if (
      fetch.manifest !== undefined &&
      (fetch.manifest.ticks += tickOfWaiting(fetch.manifest.from, isReceiving)) > retryTicks
    ) {
      fetch.useless.add(fetch.manifest.from)
      fetch.late.add(fetch.manifest.from)
      fetch.manifest = undefined
    }
    for (const [chunk, request] of fetch.requests)
      if ((request.ticks += tickOfWaiting(request.to, isReceiving)) > retryTicks) fetch.requests.delete(chunk)
    // Peers that did not have the snapshot may have it by now.
    if (fetch.idleTicks % (4 * retryTicks) < idleBefore % (4 * retryTicks)) fetch.useless.clear()
    this.#advance()
  }

  stop(): void {
    this.#stopped = true
    this.#fetch?.settle(false)
    this.#fetch = undefined
  }

  /** Handles the answer of a peer. A faulty one is dropped, and another peer is asked. */
  receive(from: string, header: SnapshotReply, body: Uint8Array): void {
    const fetch = this.#fetch
    if (fetch === undefined) return
    if (header.type === 'snapshotAnswer') {
      const earlier = fetch.answers.get(from)
      if (header.index !== fetch.offer.index || (earlier && equalBytes(earlier, header.digest))) return
      if (earlier !== undefined && fetch.download === undefined && fetch.working === 0) {
        fetch.chosen = fetch.manifest = undefined
        fetch.useless.clear()
        fetch.lacking.clear()
      }
      fetch.answers.set(from, header.digest)
      fetch.idleTicks = 0
      this.#choose(fetch)
    } else if (fetch.chosen !== undefined && equalBytes(header.digest, fetch.chosen)) {
      if (body.length === 0) fetch.lacking.add(from)
      else fetch.lacking.delete(from)
      if (header.chunk === undefined) this.#manifestCame(fetch, from, body)
      else this.#chunkCame(fetch, from, header.chunk, body)
    }
    this.#advance()
  }

  /** Chooses the digest that a majority of the other voters has named, in both configurations if they are joint. */
  #choose(fetch: Fetch): void {
    if (fetch.chosen !== undefined) return
    for (const digest of fetch.answers.values()) {
      const named = (peer: string): boolean => {
        const answer = fetch.answers.get(peer)
        return answer !== undefined && equalBytes(answer, digest)
      }
      if (!this.#electorates(fetch).every((voters) => voters.filter(named).length >= majorityOf(voters.length)))
        continue
      fetch.chosen = digest
      if (!equalBytes(digest, fetch.offer.digest)) {
        this.#options.logger.warn(
          { index: fetch.offer.index, offered: toHex(fetch.offer.digest), confirmed: toHex(digest) },
          'a majority of the voters has another snapshot than the one that is offered: theirs is fetched',
        )
        this.#options.onProblem('digest')
      }
      return
    }
  }

  #chooseUnopposed(fetch: Fetch): void {
    const { offer, answers, chosen } = fetch
    const isVoter = [...offer.configuration.voters, ...offer.configuration.votersOutgoing].includes(
      this.#options.selfId,
    )
    if (chosen !== undefined || !(isVoter || this.#haveRemainingAnswered(fetch))) return
    if (!isUnanimous(fetch)) return
    this.#options.logger.warn(
      { index: offer.index, confirmedBy: answers.size },
      'too few voters can confirm a snapshot: it is fetched because all voters that answered agree',
    )
    fetch.chosen = answers.get(fetch.from)
  }

  #haveReachableAnswered(fetch: Fetch): boolean {
    const others = this.#electorates(fetch).flat()
    return others.every((peer) => fetch.answers.has(peer) || this.#options.isUnreachable?.(peer) === true)
  }

  /**
   * Whether a majority has answered among the voters that were still listed when this replica joined. The others have left, and
   * a log that waits for this replica's signature takes no newer snapshot.
   */
  #haveRemainingAnswered(fetch: Fetch): boolean {
    const listed = this.#options.listedWith?.(fetch.from) ?? []
    if (!listed.includes(this.#options.selfId)) return false
    return this.#electorates(fetch).every((voters) => {
      const remaining = listed.filter((peer) => peer === fetch.from || voters.includes(peer))
      return remaining.filter((peer) => fetch.answers.has(peer)).length >= majorityOf(remaining.length)
    })
  }

  /** Takes the next step of the fetch. */
  #advance(): void {
    const fetch = this.#fetch
    if (fetch === undefined) return
    if (fetch.download !== undefined) return this.#requestChunks(fetch)
    if (fetch.working > 0) return
    this.#ask(fetch)
    if (fetch.chosen === undefined) return
    if (this.#options.snapshots.find(fetch.chosen) !== undefined) this.#work(fetch, () => this.#finish(fetch))
    else this.#requestManifest(fetch)
  }

  #ask(fetch: Fetch): void {
    if (fetch.queryTicks < retryTicks) return
    fetch.queryTicks = 0
    const { group, send } = this.#options
    for (const peer of new Set(this.#electorates(fetch).flat())) {
      send(peer, { type: 'snapshotQuery', group, index: fetch.offer.index })
    }
  }

  /** The other voters, of both configurations if they are joint. */
  #electorates({ offer }: Fetch): readonly (readonly string[])[] {
    const { voters, votersOutgoing } = offer.configuration
    return [voters, votersOutgoing]
      .map((peers) => peers.filter((peer) => peer !== this.#options.selfId))
      .filter((peers) => peers.length > 0)
  }

  /** The peers that have named the chosen snapshot, or any while none is chosen. */
  #holders({ answers, chosen }: Fetch): string[] {
    return [...answers].flatMap(([peer, digest]) => (equalBytes(digest, chosen ?? digest) ? [peer] : []))
  }

  /**
   * An erasure removes a snapshot even while it is being fetched, and a source can fail. This fetch would then block the offer of
   * a newer one, although the group may need this replica for its quorum.
   */
  #hasNoSource(fetch: Fetch): boolean {
    // A peer that has taken the snapshot again names its new digest after the next query.
    if (fetch.working > 0 || fetch.idleTicks < 2 * retryTicks) return false
    const { connected, isUnreachable } = this.#options
    // A download that has begun, or a snapshot that nobody has removed, is worth the wait for a redial.
    const isWorthWaiting = fetch.download !== undefined || fetch.lacking.size === 0
    const isAwaited = (peer: string): boolean => connected(peer) || (isWorthWaiting && isUnreachable?.(peer) !== true)
    return this.#holders(fetch).every((peer) => fetch.lacking.has(peer) || !isAwaited(peer))
  }

  /** The next peer that has the snapshot. */
  #source(fetch: Fetch): string | undefined {
    const sources = this.#holders(fetch).filter((peer) => !fetch.useless.has(peer) && this.#options.connected(peer))
    return sources[fetch.asked++ % Math.max(1, sources.length)]
  }

  #requestManifest(fetch: Fetch): void {
    if (fetch.manifest !== undefined) return
    const from = this.#source(fetch)
    if (from === undefined) return
    const { group, send } = this.#options
    if (send(from, { type: 'chunkRequest', group, digest: fetch.chosen! })) fetch.manifest = { from, ticks: 0 }
  }

  #manifestCame(fetch: Fetch, from: string, bytes: Uint8Array): void {
    const { snapshots } = this.#options
    if (fetch.manifest?.from !== from) return
    fetch.manifest = undefined
    if (bytes.length === 0) {
      fetch.useless.add(from)
      return
    }
    if (!equalBytes(sha256(bytes), fetch.chosen!)) {
      this.#refuse(fetch, from, 'manifest', 'its manifest has another hash')
      return
    }
    const problem = this.#problemOf(fetch, bytes)
    if (problem !== undefined) {
      // A majority named this snapshot, so no peer has a better one.
      this.#discard(fetch, 'manifest', problem)
      return
    }
    this.#work(fetch, async () => {
      fetch.download = await snapshots.download(fetch.chosen!, bytes)
      fetch.idleTicks = 0
      // A leader judges the progress of a move by the requests that it gets, so one delay must not exclude it.
      for (const peer of fetch.late) fetch.useless.delete(peer)
      if (fetch.download.missing().length === 0) await this.#finish(fetch)
    })
  }

  #problemOf(fetch: Fetch, bytes: Uint8Array): DecodeError | undefined {
    const { cluster, group } = this.#options
    try {
      const { manifest } = decodeSnapshotManifest(bytes)
      const isOurs = equalBytes(manifest.cluster, cluster) && equalBytes(manifest.group, group)
      if (isOurs && manifest.index === fetch.offer.index) return undefined
      return new DecodeError('ERR_DECODE_VALUE', 'The snapshot is of another cluster, group or entry.')
    } catch (error) {
      if (error instanceof DecodeError) return error
      throw error
    }
  }

  /** Refuses offers for a while, because a snapshot did not fit. The leader repeats its offer with each heartbeat. */
  rest(): void {
    this.#restTicks = noRoomTicks
  }

  #requestChunks(fetch: Fetch): void {
    const { group, send } = this.#options
    const download = fetch.download!
    for (const chunk of download.missing()) {
      if (fetch.requests.size >= requestsMax || this.#allowance <= 0) return
      if (fetch.requests.has(chunk)) continue
      const to = this.#source(fetch)
      if (to === undefined) return
      if (!send(to, { type: 'chunkRequest', group, digest: download.digest, chunk })) continue
      this.#allowance -= snapshotChunkLength(download.manifest, chunk)
      fetch.requests.set(chunk, { to, ticks: 0 })
    }
  }

  #chunkCame(fetch: Fetch, from: string, number: number, bytes: Uint8Array): void {
    const { download } = fetch
    // The chunk may have been requested from another peer in the meantime. It is accepted all the same.
    if (download === undefined || !fetch.requests.has(number)) return
    if (bytes.length === 0) {
      fetch.useless.add(from)
      fetch.requests.delete(number)
      return
    }
    this.#work(fetch, async () => {
      if (!this.#options.reserve.claimForInstallation(filledBytes(bytes))) {
        // A part of a snapshot is of no use, and would keep the disk full.
        await download.discard()
        this.rest()
        return this.#end(fetch, false, 'it does not fit on the disk; free up space')
      }
      try {
        await download.put(number, bytes)
      } catch (error) {
        if (errorCode(error) !== 'ERR_SNAPSHOT_CHUNK') throw error
        this.#refuse(fetch, from, 'chunk', `chunk ${number} has another hash`)
        return
      } finally {
        fetch.requests.delete(number)
      }
      fetch.idleTicks = 0
      this.#options.onChunk(bytes.length)
      if (download.missing().length === 0) await this.#finish(fetch)
    })
  }

  /** All chunks are here: checks the whole snapshot. */
  async #finish(fetch: Fetch): Promise<void> {
    const { snapshots, check } = this.#options
    const snapshot = snapshots.find(fetch.chosen!) ?? (await fetch.download!.complete())
    let ok: boolean
    try {
      ok = await check(snapshot)
    } catch (error) {
      if (!(error instanceof VerificationError || error instanceof DecodeError)) throw error
      await snapshots.remove(snapshot.digest)
      this.#discard(fetch, 'content', error)
      return
    }
    if (ok) this.#end(fetch, true)
    else this.#end(fetch, false, 'the checkpoints or the space that it needs are not available yet')
  }

  #work(fetch: Fetch, work: () => Promise<void>): void {
    fetch.working++
    fetch.work = fetch.work
      .then(() => (this.#fetch === fetch ? work() : undefined))
      .catch((error: unknown) => {
        if (this.#fetch === fetch) this.#options.onFatal(error)
      })
      .finally(() => {
        fetch.working--
        this.#advance()
      })
  }

  /** This peer sent faulty data. The others are still asked. */
  #refuse(fetch: Fetch, from: string, problem: SnapshotProblem, what: string): void {
    fetch.useless.add(from)
    this.#options.logger.warn({ from, digest: toHex(fetch.chosen!) }, `a snapshot is fetched elsewhere: ${what}`)
    this.#options.onProblem(problem)
  }

  /** The snapshot itself is wrong. */
  #discard(fetch: Fetch, problem: SnapshotProblem, error: unknown): void {
    this.#options.logger.error({ err: error, digest: toHex(fetch.chosen!) }, 'a snapshot is wrong: it is discarded')
    this.#options.onProblem(problem)
    this.#end(fetch, false)
  }

  #end(fetch: Fetch, ok: boolean, why?: string): void {
    if (this.#fetch !== fetch) return
    this.#fetch = undefined
    if (ok) this.#waitedTicks = 0
    if (why !== undefined) this.#options.logger.warn({ index: fetch.offer.index }, `a snapshot is given up: ${why}`)
    fetch.settle(ok)
  }
}

function isUnanimous({ answers, from }: Fetch): boolean {
  return [...answers.values()].every((digest) => equalBytes(digest, answers.get(from)!))
}

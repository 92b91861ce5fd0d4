/** The follower's connections. A node that fails, hangs or lies costs time, and then the others are asked. */
import {
  CipherlogError,
  decode,
  doubledPause,
  limitClock,
  Line,
  majorityOf,
  plainBytes,
  systemClock,
  toHex,
  type Codec,
} from '@cipherlog/core'
import { followHeads, namedFileBytesMax, type ClusterClient, type FollowHeads } from '@cipherlog/server'
import { unlessInvalid } from '../rescued-logs/trail-copy.ts'

export type FollowedNode = Pick<ClusterClient, 'backup' | 'close' | 'tlsKey'>

export interface Claim extends FollowHeads {
  readonly node: FollowedNode
}

/** This is also more than a run of leaves that ends with the largest leaf. */
const answerBytesMax = namedFileBytesMax
/** The offsets in a pack have 32 bits. */
const fileBytesMax = 2 ** 32
const answerMsMax = 30_000
/** The limit for leaves and wraps that another node could send. A node that is already asked last gets the full time. */
const firstTryMsMax = 5_000
/** A round does not wait longer for a minority. A node that takes longer for any answer is then asked last. */
const slowMs = 1_500
const distrustMs = 60_000
const reconnectMs = { min: 2_000, max: 15_000 }

interface RequestOptions {
  readonly method?: 'POST'
  /** Keeps only this part of a long answer. */
  readonly range?: { readonly start: number; readonly length: number }
}

export class Nodes {
  readonly #connect: () => Promise<readonly FollowedNode[]>
  readonly #warn: (sentence: string) => void
  /** By TLS key, so that a node with several addresses counts once. */
  readonly #open = new Map<string, FollowedNode>()
  readonly #askedLastUntil = new Map<string, number>()
  readonly #waitedFor = new Set<FollowedNode>()
  readonly #lines = new WeakMap<FollowedNode, Line>()
  #connecting: Promise<void> | undefined
  #connectAt = 0
  #pauseMs = reconnectMs.min
  #turn = 0
  #isClosed = false

  /** @param connect - makes new connections to all nodes that answer. */
  constructor(connect: () => Promise<readonly FollowedNode[]>, warn: (sentence: string) => void) {
    this.#connect = connect
    this.#warn = warn
  }

  get all(): FollowedNode[] {
    return [...this.#open.values()]
  }

  async connect(): Promise<void> {
    for (const node of await this.#connect()) {
      if (this.#isClosed || this.#open.has(keyOf(node))) node.close()
      else this.#open.set(keyOf(node), node)
    }
  }

  /** Looks for further nodes in the background. After a restore, even the settings may be unreadable for a while. */
  reconnect(): void {
    if (performance.now() < this.#connectAt) return
    this.#connecting ??= this.connect()
      .catch((error: Error) => this.#warn(`No further node can be reached: ${error.message}`))
      .finally(() => {
        this.#connectAt = performance.now() + this.#pauseMs
        if (this.#open.size > 0) this.#pauseMs = doubledPause(this.#pauseMs, reconnectMs.max)
        this.#connecting = undefined
      })
  }

  /** The heads of the nodes that answer in time. */
  async claims(): Promise<Claim[]> {
    const claims: Claim[] = []
    const majority = Promise.withResolvers<void>()
    const asked = this.all
      .filter((node) => !this.#waitedFor.has(node))
      .map(async (node) => {
        this.#waitedFor.add(node)
        const heads = await this.#headsOf(node).finally(() => this.#waitedFor.delete(node))
        if (heads !== undefined) claims.push({ ...heads, node })
        if (claims.length >= majorityOf(this.#open.size)) majority.resolve()
      })
    let timer: NodeJS.Timeout | undefined
    const waited = new Promise((resolve) => (timer = setTimeout(resolve, slowMs)))
    await Promise.race([Promise.all(asked), Promise.all([majority.promise, waited])])
    clearTimeout(timer)
    return [...claims]
  }

  async #headsOf(node: FollowedNode): Promise<FollowHeads | undefined> {
    const answer = await this.request(node, '/follow/confirmed-heads')
    if (answer?.status === 409) return this.ask(node, 'heads', followHeads)
    return this.#decoded(node, answer, followHeads)
  }

  /** The order in which to ask. It rotates, so that the nodes share the work. */
  inTurn(nodes: readonly FollowedNode[]): FollowedNode[] {
    const first = this.#turn++ % Math.max(1, nodes.length)
    const rank = (node: FollowedNode): number => Number(this.#isAskedLast(node))
    return [...nodes.slice(first), ...nodes.slice(0, first)].sort((a, b) => rank(a) - rank(b))
  }

  /** @returns undefined if the node has no such answer, or fails. */
  async ask<T>(node: FollowedNode, path: string, codec: Codec<T>): Promise<T | undefined> {
    const answer = await this.request(node, `/follow/${path}`)
    return this.#decoded(node, answer, codec)
  }

  #decoded<T>(node: FollowedNode, answer: Awaited<ReturnType<Nodes['request']>>, codec: Codec<T>): T | undefined {
    return answer?.status === 200 ? this.verify(node, () => decode(codec, answer.bytes, answerBytesMax)) : undefined
  }

  /** @returns undefined if the connection fails. It is then closed. */
  async request(node: FollowedNode, path: string, { method, range }: RequestOptions = {}) {
    if (this.#open.get(keyOf(node)) !== node) return undefined
    const line = this.#lines.get(node) ?? new Line(systemClock)
    this.#lines.set(node, line)
    const limit = limitClock(systemClock, line, range ? fileBytesMax : undefined)
    const start = performance.now()
    let endWait: (() => void) | undefined
    const isFirstTry = /^\/follow\/(?:leaves|wraps)\//.test(path) && this.#open.size > 1 && !this.#isAskedLast(node)
    const cancelTimer = limit.after(isFirstTry ? firstTryMsMax : answerMsMax, () => node.close())
    try {
      const { status, body } = await node.backup(path, method && { method })
      const pieces: Uint8Array[] = []
      let size = 0
      for await (const piece of body) {
        endWait?.()
        line.received(piece.length)
        endWait = line.awaitPiece()
        const from = (range?.start ?? 0) - size
        if ((size += piece.length) > (range ? fileBytesMax : answerBytesMax)) throw faulty('Its answer is too long')
        const part = range ? piece.subarray(Math.max(0, from), Math.max(0, from + range.length)) : piece
        if (part.length > 0) pieces.push(part)
      }
      // Closing the connection cuts an answer short without an error.
      return this.#isClosed ? undefined : { status, size, bytes: plainBytes(Buffer.concat(pieces)) }
    } catch (error) {
      if (!this.#isClosed) this.#warn(`${nameOf(node)} has failed: ${(error as Error).message}`)
      if (this.#open.get(keyOf(node)) === node) this.#open.delete(keyOf(node))
      node.close()
      this.#pauseMs = reconnectMs.min
      this.#connectAt = Math.min(this.#connectAt, performance.now() + reconnectMs.min)
      return undefined
    } finally {
      endWait?.()
      cancelTimer()
      // The time on a slow line counts here, because the line to another node may be faster.
      const tookMs = performance.now() - start
      if (tookMs > slowMs) this.#askLast(node, Math.max(distrustMs, tookMs))
    }
  }

  /** @returns undefined, with a warning, if `check` rejects what the node has sent. */
  verify<T>(node: FollowedNode, check: () => T): T | undefined {
    return unlessInvalid(check, ({ message }) => this.distrust(node, message))
  }

  distrust(node: FollowedNode, why: string): void {
    this.#warn(`${nameOf(node)} has sent data that is not valid, which was ignored: ${why}`)
    this.#askLast(node)
  }

  #isAskedLast(node: FollowedNode): boolean {
    return (this.#askedLastUntil.get(keyOf(node)) ?? 0) > performance.now()
  }

  #askLast(node: FollowedNode, forMs = distrustMs): void {
    this.#askedLastUntil.set(keyOf(node), performance.now() + forMs)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    for (const node of this.all) node.close()
    this.#open.clear()
    await this.#connecting
  }
}

export const faulty = (what: string): CipherlogError => new CipherlogError('ERR_BACKUP_TRAIL', `${what}.`)

const keyOf = ({ tlsKey }: FollowedNode): string => toHex(tlsKey)
const nameOf = (node: FollowedNode): string => `The node with the TLS key ${keyOf(node).slice(0, 8)}…`

/**
 * Sends files of the trail to other replicas, in pieces. A replica fills the gap before its snapshot with
 * them, and repairs damage. The asking replica verifies every file against its tree. The answering one only checks that the path belongs to
 * a trail.
 */
import { CipherlogError, errorCode, type Logger } from '@cipherlog/core'
import { pieceBytesMax, type PeerHeader } from '@cipherlog/format/peer-frame'
import { openTilesPath, type TrailRepair, type TrailSource } from '@cipherlog/storage'
import { isTrailPath } from './trail-path.ts'
import { tickOfWaiting, type IsReceiving } from '../waiting-ticks.ts'

/** Ticks without an answer after which a request has failed. */
const answerTicks = 30
/** Pieces that are read for peers at one time. Further requests are dropped, and the peer asks again. */
const readsMax = 8

export type TrailRequest = Extract<PeerHeader, { readonly type: 'trailRequest' }>
export type TrailPiece = Extract<PeerHeader, { readonly type: 'trailPiece' }>

export interface TrailExchangeOptions {
  readonly group: Uint8Array
  /**
   * Undefined while a snapshot replaces the trail, or if there is none.
   * @param generation - a generation before a restore; undefined: the current one.
   */
  readonly trail: (generation?: number) => Pick<TrailRepair, 'storedFile'> | undefined
  /** @returns false if it was not sent. */
  readonly send: (to: string, header: TrailRequest | TrailPiece, body: readonly Uint8Array[]) => boolean
  readonly isReceiving?: IsReceiving
  readonly logger: Logger
}

interface Waiting {
  readonly from: string
  readonly path: string
  readonly offset: number
  ticks: number
  readonly resolve: (answer: { readonly size: number; readonly bytes: Uint8Array }) => void
  readonly reject: (error: unknown) => void
}

export class TrailExchange {
  readonly #options: TrailExchangeOptions
  readonly #waiting = new Set<Waiting>()
  #reading = 0
  #stopped = false

  constructor(options: TrailExchangeOptions) {
    this.#options = options
  }

  /**
   * The trail of a peer. Reads fail with `ERR_UNAVAILABLE` if the peer does not answer.
   * @param generation - a generation before a restore; default: the current one.
   */
  source(peer: string, generation?: number): TrailSource {
    return {
      file: async (name) => {
        const path = generation === undefined ? name : `older/${generation}/${name}`
        const { size, bytes: first } = await this.#ask(peer, path, 0, pieceBytesMax)
        if (size === 0) return undefined
        return {
          size,
          read: async (start, length) => {
            if (start + length <= first.length) return first.subarray(start, start + length)
            return (await this.#ask(peer, path, start, Math.min(length, pieceBytesMax))).bytes
          },
        }
      },
    }
  }

  #ask(to: string, path: string, offset: number, bytes: number): Promise<{ size: number; bytes: Uint8Array }> {
    const { group, send } = this.#options
    return new Promise((resolve, reject) => {
      if (this.#stopped || !send(to, { type: 'trailRequest', group, path, offset, bytes }, [])) {
        reject(silent(to))
        return
      }
      this.#waiting.add({ from: to, path, offset, ticks: 0, resolve, reject })
    })
  }

  tick(): void {
    for (const waiting of this.#waiting) {
      if ((waiting.ticks += tickOfWaiting(waiting.from, this.#options.isReceiving)) <= answerTicks) continue
      this.#waiting.delete(waiting)
      waiting.reject(silent(waiting.from))
    }
  }

  /** Fails all requests, also later ones: no answer or tick would end them, and a trail closes only after its fetches. */
  stop(): void {
    this.#stopped = true
    for (const waiting of this.#waiting) waiting.reject(silent(waiting.from))
    this.#waiting.clear()
  }

  receive(from: string, header: TrailRequest | TrailPiece, body: Uint8Array): void {
    if (header.type === 'trailRequest') {
      void this.#answer(from, header)
      return
    }
    for (const waiting of this.#waiting) {
      if (waiting.from !== from || waiting.path !== header.path || waiting.offset !== header.offset) continue
      this.#waiting.delete(waiting)
      waiting.resolve({ size: header.size, bytes: body })
    }
  }

  async #answer(to: string, { path, offset, bytes }: TrailRequest): Promise<void> {
    const { group, trail, send, logger } = this.#options
    if (this.#reading >= readsMax) return
    this.#reading++
    let size = 0
    let piece: Uint8Array = new Uint8Array(0)
    try {
      const { generation, name } = splitGeneration(path)
      const file = isTrailPath(name) || name === openTilesPath ? await trail(generation)?.storedFile(name) : undefined
      if (file !== undefined && offset < file.size) {
        size = file.size
        piece = await file.read(offset, Math.min(bytes, file.size - offset))
      }
    } catch (error) {
      // The peer asks another replica.
      logger.warn({ err: error, code: errorCode(error), path }, 'could not read a file of the trail for a peer')
      size = 0
      piece = new Uint8Array(0)
    } finally {
      this.#reading--
    }
    send(to, { type: 'trailPiece', group, path, offset, size, bytes: piece.length }, piece.length === 0 ? [] : [piece])
  }
}

/** Splits a path into the generation of its trail and the path within it. */
function splitGeneration(path: string): { readonly generation?: number; readonly name: string } {
  const [, generation, name] = /^older\/(0|[1-9]\d{0,14})\/(.*)$/.exec(path) ?? []
  return generation === undefined ? { name: path } : { generation: Number(generation), name: name! }
}

function silent(peer: string): CipherlogError {
  return new CipherlogError('ERR_UNAVAILABLE', `Replica ${peer} did not send a file of the trail; ask another one.`)
}

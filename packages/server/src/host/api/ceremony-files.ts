/**
 * Files of ceremonies and of applications' circuits, which hold proving keys: `/ceremony/<SHA-256>`. Writers fetch them,
 * replicas get them from each other, and anybody may upload one whose hash the log names. Replicas never interpret them, and no
 * verdict depends on them.
 *
 * Invariant: a stored file has the hash in its name, whatever was sent and whenever the node crashed.
 */
import { createHash, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { fsync } from 'node:fs'
import { mkdir, open, rm, stat } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { get as httpsGet } from 'node:https'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { promisify } from 'node:util'
import type { Logger } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { rename } from '@cipherlog/core/rename'
import type { Replicator } from '../../replicator.ts'
import { chunkBytes, textResponse, type TrailResponse } from './trail-http.ts'

/** The command that creates these files has the same limit. */
const fileBytesMax = 16 * 1024 * 1024
/** A slow sender must not keep others from uploading the file. */
const receivingMsMax = 120_000
const receivedAtOnceMax = 4
/** The interval at which missing files are fetched from other replicas. */
const fetchEveryMs = 60_000
const answerMsMax = 10_000

export interface CeremonyFilesOptions {
  readonly directory: string
  /** Hashes that the log names, lowercase hex. */
  readonly accepted: () => readonly string[]
  /** Base URLs of the other replicas' APIs. */
  readonly others: () => readonly string[]
  readonly logger: Logger
}

export class CeremonyFiles {
  readonly #options: CeremonyFilesOptions
  /** Files that are being received now. */
  readonly #drafts = new Set<string>()

  constructor(options: CeremonyFilesOptions) {
    this.#options = options
  }

  /** Returns undefined if the path does not name a ceremony. */
  answer(method: string | undefined, path: string, body: Readable): Promise<TrailResponse> | undefined {
    const [, sha256] = /^\/ceremony\/([0-9a-f]{64})$/.exec(path) ?? []
    return sha256 === undefined ? undefined : this.#answer(method, sha256, body)
  }

  async #answer(method: string | undefined, sha256: string, body: Readable): Promise<TrailResponse> {
    const { directory, accepted } = this.#options
    if (!accepted().includes(sha256)) return textResponse(404, 'the log names no ceremony with this hash')
    const path = join(directory, sha256)
    const size = await sizeOf(path)
    if (method === 'GET' || method === 'HEAD') {
      return size === undefined
        ? textResponse(404, 'the file was not uploaded to this replica; ask another replica')
        : file(path, size)
    }
    if (method !== 'PUT') return textResponse(405, 'use GET or PUT')
    if (size !== undefined) return textResponse(204)
    if (this.#drafts.size >= receivedAtOnceMax)
      return textResponse(503, 'too many uploads are in progress; try again in a minute')
    const problem = await this.#take(sha256, body)
    return problem === undefined ? textResponse(201) : textResponse(400, problem)
  }

  /**
   * Fetches the files that the log names and this replica lacks, now, every minute, and after each change of the members. A new
   * replica must not wait for the minute, because the last one that has a file may be about to leave.
   * @returns a function that stops it.
   */
  keepComplete(members?: Pick<Replicator, 'onConfigurationChange'>): () => Promise<void> {
    let fetching = this.#fetchMissing()
    let isStopped = false
    const again = (): void => {
      if (!isStopped) fetching = fetching.then(() => this.#fetchMissing())
    }
    const timer = setInterval(again, fetchEveryMs)
    members?.onConfigurationChange(again)
    return () => {
      isStopped = true
      clearInterval(timer)
      return fetching
    }
  }

  async #fetchMissing(): Promise<void> {
    const { accepted, others, logger } = this.#options
    for (const sha256 of accepted()) {
      for (const address of others()) {
        try {
          if (await this.#fetch(sha256, address)) break
        } catch (error) {
          // Another replica may have the file, and the next round asks again.
          logger.debug({ err: error, address }, 'could not fetch the file of a ceremony from a replica')
        }
      }
    }
  }

  /** @returns whether the file is here now. */
  async #fetch(sha256: string, address: string): Promise<boolean> {
    if ((await sizeOf(join(this.#options.directory, sha256))) !== undefined) return true
    const response = await get(`${address}/ceremony/${sha256}`)
    const isHere = response.statusCode === 200 && (await this.#take(sha256, response)) === undefined
    response.destroy()
    return isHere
  }

  /** @returns why the file is not the one that the log names; undefined once it is here. */
  async #take(sha256: string, body: Readable): Promise<string | undefined> {
    const { directory, logger } = this.#options
    const path = join(directory, sha256)
    const draft = `${path}.${randomUUID()}`
    this.#drafts.add(draft)
    const timer = setTimeout(() => body.destroy(), receivingMsMax)
    try {
      await mkdir(directory, { recursive: true })
      const problem = await receive(draft, body, sha256)
      if (problem !== undefined) return problem
      await rename(draft, path)
      logger.info({ sha256 }, 'the file of a ceremony has arrived')
      return undefined
    } finally {
      clearTimeout(timer)
      await rm(draft, { force: true })
      this.#drafts.delete(draft)
    }
  }
}

/** The file is known by its hash, so it does not matter who answers. */
async function get(url: string): Promise<IncomingMessage> {
  const request = httpsGet(url, { rejectUnauthorized: false, agent: false, timeout: answerMsMax })
  request.on('timeout', () => request.destroy(new Error('no answer')))
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  return response
}

/** @returns why the file is not the one that was expected. */
async function receive(path: string, body: Readable, sha256: string): Promise<string | undefined> {
  const hash = createHash('sha256')
  const draft = await open(path, 'w', 0o600)
  try {
    let size = 0
    // The stream stays open, so that a client that sends too much still gets an answer.
    for await (const chunk of body.iterator({ destroyOnReturn: false }) as AsyncIterable<Uint8Array>) {
      size += chunk.length
      if (size > fileBytesMax) return `a ceremony has at most ${fileBytesMax} bytes`
      hash.update(chunk)
      await draft.write(chunk)
    }
    // Under Yarn's Plug'n'Play, a file handle cannot sync itself.
    await promisify(fsync)(draft.fd)
    return hash.digest('hex') === sha256 ? undefined : 'the file has another hash'
  } finally {
    await draft.close()
  }
}

function file(path: string, size: number): TrailResponse {
  const headers = {
    'content-type': 'application/octet-stream',
    'content-length': String(size),
    'cache-control': 'public, max-age=31536000, immutable',
  }
  return { status: 200, headers, body: readFrom(path, size) }
}

async function sizeOf(path: string): Promise<number | undefined> {
  return (await unlessMissing(stat(path)))?.size
}

async function* readFrom(path: string, size: number): AsyncGenerator<Uint8Array> {
  const file = await open(path, 'r')
  try {
    for (let at = 0; at < size; at += chunkBytes) {
      const { buffer } = await file.read({ buffer: new Uint8Array(Math.min(chunkBytes, size - at)), position: at })
      yield buffer
    }
  } finally {
    await file.close()
  }
}

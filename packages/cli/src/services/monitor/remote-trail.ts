/**
 * A trail on a web server in C2SP's layout (https://c2sp.org/tlog-tiles): that of a node, or a copy on any static host.
 * Everything that comes is verified, so any certificate will do.
 */
import { once } from 'node:events'
import { get as httpGet, type IncomingMessage } from 'node:http'
import { get as httpsGet } from 'node:https'
import { CipherlogError, fromBase64, utf8ToString } from '@cipherlog/core'
import { tileBytes, type ReadTile } from '@cipherlog/merkle/tree'
import { entriesPath, entryBytesMax, parseEntryBundle, tilePath, tileWidthMax } from '@cipherlog/merkle/verify'

const answerMsMax = 10_000
/** Nodes keep the list of groups below 10 MiB. */
const groupsBytesMax = 16_777_216
/** An empty question in binary (https://connectrpc.com/docs/protocol). */
const groupsPath = 'cipherlog.v1.CipherlogService/GetGroups?connect=v1&encoding=proto&message='

export interface RemoteTrail {
  readonly url: string
  /** A whole file; undefined if there is none. @throws CipherlogError `ERR_UNAVAILABLE` */
  get(path: string, bytesMax: number): Promise<Uint8Array | undefined>
  readonly readTile: ReadTile
  /** The first `width` records of an entry bundle. */
  readEntries(index: number, width: number): Promise<readonly Uint8Array[]>
  /** A `GetGroupsResponse`, which a copy on a static host lacks. @throws CipherlogError `ERR_UNAVAILABLE` */
  groups(): Promise<Uint8Array | undefined>
  /** Another log on the same host. @param log - the end of its origin: cluster, group and generation. */
  beside(log: string): RemoteTrail
}

/** @param url - the URL of a node, such as https://127.0.0.1:7101, or of the folder that holds `checkpoint`. */
export const remoteTrail = (url: string): RemoteTrail => trailAt(url, [404])

/** @param absences - the status codes that stand for a missing file. */
function trailAt(url: string, absences: readonly number[]): RemoteTrail {
  const { origin, pathname } = new URL(url)
  const base = pathname === '/' ? `${origin}/trail` : `${origin}${pathname.replace(/\/+$/, '')}`
  const get = (path: string, bytesMax: number): Promise<Uint8Array | undefined> =>
    fetchFile(`${base}/${path}`, bytesMax, absences)
  /** Partial files may have gone once the full one is there. */
  const grown = async (pathOf: (width?: number) => string, width: number, bytesMax: number): Promise<Uint8Array> => {
    const part = width === tileWidthMax ? undefined : await get(pathOf(width), bytesMax)
    const file = part ?? (await get(pathOf(), bytesMax))
    if (file === undefined) throw unavailable(`${base}/${pathOf()} is missing`)
    return file
  }
  return {
    url,
    get,
    readTile: (level, index, width) =>
      grown((partial) => tilePath(level, index, partial), width, tileBytes(tileWidthMax)),
    async readEntries(index, width) {
      const bytes = await grown((partial) => entriesPath(index, partial), width, tileWidthMax * (2 + entryBytesMax))
      return parseEntryBundle(bytes).slice(0, width)
    },
    groups: async () =>
      base.endsWith('/trail') ? fetchFile(`${base.slice(0, -'trail'.length)}${groupsPath}`, groupsBytesMax) : undefined,
    beside: (log) => remoteTrail(`${base}/${log}`),
  }
}

/**
 * The root log of a node's mirror, as its index shows it now (docs/operating/mirror.md).
 * @returns undefined if `url` has no such index.
 * @throws CipherlogError `ERR_UNAVAILABLE`
 */
export async function mirroredTrail(url: string): Promise<RemoteTrail | undefined> {
  const base = url.replace(/\/+$/, '')
  const bytes = await fetchFile(`${base}/logs.json`, 2 * groupsBytesMax)
  if (bytes === undefined) return undefined
  let index: { root?: { checkpoint?: unknown } | null; directory?: unknown } | null
  try {
    index = JSON.parse(utf8ToString(bytes)) as typeof index
  } catch {
    // A static host may answer every request with a page of its own.
    return undefined
  }
  const [note, directory] = [index?.root?.checkpoint, index?.directory]
  const folder = typeof note === 'string' ? /^[^\n]*\/([\da-f]{16}\/0{32}\/\d{1,15})\n/.exec(note)?.[1] : undefined
  if (folder === undefined) return undefined
  // A bucket that the reader may not list answers 403 for a missing file.
  const beside = (log: string): RemoteTrail => trailAt(`${base}/${log}`, [403, 404])
  const groups = async () => (typeof directory === 'string' ? fromBase64(directory) : undefined)
  return { ...beside(folder), url, groups, beside }
}

async function fetchFile(
  url: string,
  bytesMax: number,
  absences: readonly number[] = [404],
): Promise<Uint8Array | undefined> {
  const signal = AbortSignal.timeout(answerMsMax)
  try {
    const request = url.startsWith('https:')
      ? httpsGet(url, { signal, rejectUnauthorized: false })
      : httpGet(url, { signal })
    const [response] = (await once(request, 'response', { signal })) as [IncomingMessage]
    if (absences.includes(response.statusCode ?? 0)) {
      response.resume()
      return undefined
    }
    if (response.statusCode !== 200) {
      response.destroy()
      throw unavailable(`${url} answers ${response.statusCode}`)
    }
    const chunks: Uint8Array[] = []
    let bytes = 0
    for await (const chunk of response as AsyncIterable<Uint8Array>) {
      bytes += chunk.length
      if (bytes > bytesMax) throw unavailable(`${url} has over ${bytesMax} bytes`)
      chunks.push(chunk)
    }
    return new Uint8Array(Buffer.concat(chunks))
  } catch (cause) {
    if (cause instanceof CipherlogError) throw cause
    throw unavailable(`${url} cannot be read: ${(cause as Error).message}`, cause)
  }
}

function unavailable(what: string, cause?: unknown): CipherlogError {
  return new CipherlogError('ERR_UNAVAILABLE', `${what}.`, { cause })
}

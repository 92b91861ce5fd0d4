/**
 * A trail on a web server in C2SP's layout (https://c2sp.org/tlog-tiles): that of a node, or a copy on any static host.
 * Everything that comes is verified, so by default any certificate will do.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { fetchRange, fetchWhole, isAbsent, type HttpTrailOptions } from '@cipherlog/audit/fetch-file'
import { mirrorIndex } from '@cipherlog/audit/mirror'
import { readSigned } from '@cipherlog/audit/packs'
import { fetchWithAnyCertificate, fetchWithKnownCertificate } from '@cipherlog/common/trail-fetch'
import { CipherlogError, fromBase64 } from '@cipherlog/core'
import { tileBytes, type ReadTile } from '@cipherlog/merkle/tree'
import {
  bundlePath,
  entriesPath,
  entryBytesMax,
  parseEntryBundle,
  tilePath,
  tileWidthMax,
} from '@cipherlog/merkle/verify'

const answerMsMax = 10_000
const retryMs = 100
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
  /** The signed bytes of the leaves [from, to) of a tile, not verified. */
  readSigned(index: number, from: number, to: number): AsyncIterable<Uint8Array>
  /** A `GetGroupsResponse`, which a copy on a static host lacks. @throws CipherlogError `ERR_UNAVAILABLE` */
  groups(): Promise<Uint8Array | undefined>
  /** Another log on the same host. @param log - the end of its origin: cluster, group and generation. */
  beside(log: string): RemoteTrail
  /** A trail on another host, with the same rule for certificates. */
  at(url: string): RemoteTrail
  /** The root log of a mirror, as its index shows it now; undefined if there is no index. @throws CipherlogError `ERR_UNAVAILABLE` */
  mirrored(): Promise<RemoteTrail | undefined>
}

/** @param url - the URL of a node, such as https://127.0.0.1:7101, or of the folder that holds `checkpoint`. */
export function remoteTrail(url: string, verifyCertificate = false): RemoteTrail {
  const withAny = fetchWithAnyCertificate()
  // A refused certificate is the fault of one host, and does not end the requests to others.
  return trailAt(url, false, () => (verifyCertificate ? fetchWithKnownCertificate(new AbortController()) : withAny))
}

function trailAt(url: string, isMirror: boolean, newFetch: () => typeof fetch): RemoteTrail {
  const { origin, pathname } = new URL(url)
  const given = `${origin}${pathname.replace(/\/*$/, '/')}`
  const base = pathname === '/' ? `${origin}/trail/` : given
  const getIn = async (folder: string, path: string, bytesMax: number): Promise<Uint8Array | undefined> => {
    const { status, bytes } = await briefly(folder + path, newFetch(), (options) =>
      fetchWhole(folder, path, bytesMax, options),
    )
    if (isAbsent(status, isMirror)) return undefined
    if (status !== 200) throw unavailable(`${folder}${path} answers ${status}`)
    return bytes
  }
  const get = (path: string, bytesMax: number) => getIn(base, path, bytesMax)
  /** Partial files may have gone once the full one is there. */
  const grown = async (pathOf: (width?: number) => string, width: number, bytesMax: number): Promise<Uint8Array> => {
    const part = width === tileWidthMax ? undefined : await get(pathOf(width), bytesMax)
    const file = part ?? (await get(pathOf(), bytesMax))
    if (file === undefined) throw unavailable(`${base}${pathOf()} is missing`)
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
    readSigned: (index, from, to) =>
      readSigned(from, to, async (start, length) => {
        const path = bundlePath(index)
        const { status, bytes, fileBytes } = await briefly(base + path, newFetch(), (options) =>
          fetchRange(base, path, { start, length }, options),
        )
        if (status === 200) return { bytes: bytes.subarray(start, start + length), fileBytes: bytes.length }
        if (status === 206 && fileBytes !== undefined) return { bytes, fileBytes }
        throw unavailable(`${base}${path} ${isAbsent(status, isMirror) ? 'is missing' : `answers ${status}`}`)
      }),
    groups: async () =>
      base.endsWith('/trail/') ? getIn(base.slice(0, -'trail/'.length), groupsPath, groupsBytesMax) : undefined,
    beside: (log) => trailAt(base + log, false, newFetch),
    at: (other) => trailAt(other, false, newFetch),
    async mirrored() {
      const index = await briefly(given, newFetch(), (options) => mirrorIndex(given, options))
      if (index === undefined) return undefined
      const beside = (log: string): RemoteTrail => trailAt(given + log, true, newFetch)
      const groups = async () => (index.directory === undefined ? undefined : fromBase64(index.directory))
      return { ...beside(index.root.folder), url, groups, beside }
    },
  }
}

/** Tries a request only twice, because the next check comes soon, and the other hosts must not wait for this one. */
async function briefly<T>(
  url: string,
  fetch: HttpTrailOptions['fetch'],
  ask: (options: HttpTrailOptions) => Promise<T>,
): Promise<T> {
  const silences: unknown[] = []
  try {
    return await ask({
      fetch,
      signal: AbortSignal.timeout(answerMsMax),
      onSilence: (why) => void silences.push(why),
      wait: () => (silences.length === 1 ? sleep(retryMs) : Promise.reject(new Error(String(silences.at(-1))))),
    })
  } catch (cause) {
    throw unavailable(`${url} cannot be read: ${(cause as Error).message.replace(/\.$/, '')}`, cause)
  }
}

function unavailable(what: string, cause?: unknown): CipherlogError {
  return new CipherlogError('ERR_UNAVAILABLE', `${what}.`, { cause })
}

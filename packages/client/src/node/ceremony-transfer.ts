/**
 * A file with proving keys: that of a cluster's ceremony, or of an application's circuit. The log names its hash, so it may
 * come from any replica, and is kept in the cache of this user for the next process. Node only.
 */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { mkdir, readFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { CipherlogError, errorCode, toHex } from '@cipherlog/core'
import { replaceFile } from '@cipherlog/core/files'
import { Http2Session } from './http2-session.ts'

/** The largest file of a ceremony. */
const fileBytesMax = 16 * 1024 * 1024
const answerMsMax = 120_000
/** Time for a replica to apply the event that names a file. */
const registeredMsMax = 15_000

/**
 * @param addresses - the addresses of replicas, which are asked one after the other.
 * @param sha256 - the hash of the file, from the registry.
 * @param command - the command that uploads the file.
 * @throws CipherlogError `ERR_CEREMONY_MISSING` if no replica has the file.
 */
export async function ceremonyFile(
  addresses: readonly string[],
  sha256: Uint8Array,
  command = 'ceremony register',
): Promise<Uint8Array> {
  const folder = join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'cipherlog')
  const cached = join(folder, toHex(sha256))
  const known = await readFile(cached).catch(() => undefined)
  if (known !== undefined && isFile(known, sha256)) return new Uint8Array(known)
  const problems: string[] = []
  for (const address of addresses) {
    try {
      const { status, body } = await ask(address, 'GET', sha256)
      if (status === 200 && isFile(body, sha256)) {
        // Without a cache the next process asks again.
        await keep(folder, cached, body).catch(() => undefined)
        return body
      }
      problems.push(`${address} ${status === 200 ? 'sends another file' : `answers ${status}`}`)
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      problems.push(error.message)
    }
  }
  throw new CipherlogError(
    'ERR_CEREMONY_MISSING',
    `No replica gives the proving keys of this cluster (${problems.join('; ')}). An operator uploads them with \`cipherlog ${command}\`.`,
    { details: { sha256 } },
  )
}

/**
 * Uploads the file to a replica.
 * @throws CipherlogError `ERR_NOT_FOUND` if its log does not name the file (yet); `ERR_UNAVAILABLE` if it does not take it.
 */
export async function giveCeremonyFile(address: string, file: Uint8Array): Promise<void> {
  const { status, body } = await ask(address, 'PUT', createHash('sha256').update(file).digest(), file)
  if (status === 201 || status === 204) return
  const why = new TextDecoder().decode(body.subarray(0, 200)).trim()
  const code = status === 404 ? 'ERR_NOT_FOUND' : 'ERR_UNAVAILABLE'
  throw new CipherlogError(code, `${address} did not accept the proving keys (${status}): ${why}.`)
}

/**
 * Uploads a file that the log has just named to each replica.
 * @returns a sentence for each replica that did not take it.
 */
export async function giveToAll(
  addresses: readonly string[],
  file: Uint8Array,
  onUpload?: (address: string) => void,
): Promise<string[]> {
  const problems: string[] = []
  for (const address of addresses) {
    onUpload?.(address)
    await untilTaken(() => giveCeremonyFile(address, file)).catch((error: unknown) => {
      if (!(error instanceof CipherlogError)) throw error
      problems.push(error.message)
    })
  }
  return problems
}

/** A replica takes the file once it has applied the event that names it. */
async function untilTaken(give: () => Promise<void>): Promise<void> {
  for (const start = performance.now(); ;) {
    try {
      return await give()
    } catch (error) {
      if (errorCode(error) !== 'ERR_NOT_FOUND' || performance.now() - start > registeredMsMax) throw error
      await new Promise((resolve) => setTimeout(resolve, 250))
    }
  }
}

const isFile = (bytes: Uint8Array, sha256: Uint8Array): boolean =>
  createHash('sha256').update(bytes).digest('hex') === toHex(sha256)

async function keep(folder: string, path: string, file: Uint8Array): Promise<void> {
  await mkdir(folder, { recursive: true, mode: 0o700 })
  await replaceFile(path, file)
}

/** The file is public and known by its hash, so any replica will do, whatever its key. */
async function ask(
  address: string,
  method: 'GET' | 'PUT',
  sha256: Uint8Array,
  file?: Uint8Array,
): Promise<{ readonly status: number; readonly body: Uint8Array }> {
  const session = new Http2Session(address, { kind: 'any' }, () => undefined)
  try {
    const stream = await session.request(method, `/ceremony/${toHex(sha256)}`, {}, { endStream: method === 'GET' })
    const signal = AbortSignal.timeout(answerMsMax)
    signal.addEventListener('abort', () => stream.destroy(new Error('no answer')))
    const answered = once(stream, 'response') as Promise<[{ readonly ':status'?: number }]>
    if (file !== undefined) stream.end(file)
    const [headers] = await answered
    const chunks: Uint8Array[] = []
    let size = 0
    for await (const chunk of stream as AsyncIterable<Uint8Array>) {
      size += chunk.length
      if (size > fileBytesMax) throw new RangeError('more than a ceremony has')
      chunks.push(chunk)
    }
    return { status: headers[':status'] ?? 0, body: new Uint8Array(Buffer.concat(chunks)) }
  } catch (cause) {
    if (cause instanceof CipherlogError) throw cause
    const why = cause instanceof Error ? cause.message : String(cause)
    throw new CipherlogError('ERR_UNAVAILABLE', `${address} cannot be used: ${why}.`, { cause })
  } finally {
    session.close()
  }
}

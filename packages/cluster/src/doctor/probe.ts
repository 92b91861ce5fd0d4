/**
 * Asks one replica without credentials: whether its name resolves, whether its ports are open, and for its own status. Nothing
 * of that is verified.
 */
import { request } from 'node:https'
import { connect } from 'node:net'
import { fromJson, type JsonValue } from '@bufbuild/protobuf'
import { StatusResponseSchema, type StatusResponse } from '@cipherlog/api'
import { parseAddress, type TrailHealth } from '@cipherlog/server'
import { z } from 'zod'
import { findingsSchema, type Finding } from './finding.ts'

const answerMsMax = 5_000
const answerBytesMax = 4 * 1024 * 1024

export interface Probe {
  /** Base URL. */
  readonly api: string
  /** Why it does not answer, as a part of a sentence; undefined if it does. */
  readonly failure?: string | undefined
  readonly status?: StatusResponse | undefined
  /** Undefined if `/findings` cannot be read, as behind a proxy that passes only calls. */
  readonly findings?: readonly Finding[] | undefined
  /** Settings that should be the same on all replicas. */
  readonly settings?: Readonly<Record<string, number>> | undefined
  /** Undefined if `findings` is. */
  readonly trails?: TrailHealth | undefined
  /** Its clock minus that of this machine, with an error of at most half the time of the call. */
  readonly clockOffsetMs?: number | undefined
}

interface Answer {
  readonly status: number
  readonly text: string
}

export async function probe(api: string): Promise<Probe> {
  try {
    const start = Date.now()
    const said = await ask(`${api}/cipherlog.v1.CipherlogService/Status`, '{}')
    const now = (start + Date.now()) / 2
    if (said.status !== 200) return { api, failure: `answers with HTTP ${said.status}, so it is not a replica` }
    const status = fromJson(StatusResponseSchema, JSON.parse(said.text) as JsonValue, { ignoreUnknownFields: true })
    const clock = Number(status.clockMs)
    const found = await ask(`${api}/findings`)
    return {
      api,
      status,
      ...(found.status === 200 ? findingsSchema.parse(JSON.parse(found.text)) : {}),
      clockOffsetMs: clock === 0 ? undefined : clock - now,
    }
  } catch (error) {
    return { api, failure: reasonOf(error) }
  }
}

const readinessSchema = z.object({
  ok: z.boolean(),
  reasons: z.array(z.string().max(10_000)).max(10_000),
  whole: z.boolean().optional(),
  lost: z.boolean().optional(),
  missingLeaves: z.number().optional(),
})

/** Asks whether a replica is ready and lacks nothing. @returns why it is not, as a part of a sentence, and its missing leaves. */
export async function probeWhole(
  api: string,
): Promise<{ readonly obstacle?: string; readonly missing: number; readonly isLost?: boolean | undefined }> {
  try {
    const { reasons, whole, missingLeaves, lost } = readinessSchema.parse(
      JSON.parse((await ask(`${api}/readyz?whole`)).text),
    )
    if (whole === true) return { missing: 0 }
    return {
      obstacle: `reports that ${reasons.slice(0, 3).join(', and ')}`,
      missing: missingLeaves ?? 0,
      isLost: lost,
    }
  } catch (error) {
    return { obstacle: reasonOf(error), missing: 0 }
  }
}

/** @param addresses - `host:port`. @returns why nobody can connect to those that are closed. */
export async function findClosedPorts(addresses: readonly string[]): Promise<ReadonlyMap<string, string>> {
  const closed = new Map<string, string>()
  const looks = addresses.map(async (address) => {
    const { host, port } = parseAddress(address)!
    const failure = await portFailure(host, port)
    if (failure !== undefined) closed.set(address, failure)
  })
  await Promise.all(looks)
  return closed
}

function portFailure(host: string, port: number): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: answerMsMax })
    const end = (failure?: string): void => {
      socket.destroy()
      resolve(failure)
    }
    socket.once('connect', () => end())
    socket.once('timeout', () => end(silence))
    socket.once('error', (error) => end(reasonOf(error)))
  })
}

const silence = `does not answer within ${answerMsMax / 1000} s, as behind a firewall`

const reasons: Readonly<Record<string, string>> = {
  ENOTFOUND: 'has a name that is not known here',
  EAI_AGAIN: 'has a name that is not known here',
  ECONNREFUSED: 'refuses the connection: nothing listens there',
  ECONNRESET: 'ends the connection',
  EHOSTUNREACH: 'is on a host that cannot be reached',
  ENETUNREACH: 'is in a network that cannot be reached',
  ETIMEDOUT: silence,
}

function reasonOf(error: unknown): string {
  // A name can have several addresses, and then there is an error for each.
  const [first = error] = error instanceof AggregateError ? (error.errors as unknown[]) : []
  const { code = '', message } = first as NodeJS.ErrnoException
  return reasons[code] ?? `gives no usable answer (${message})`
}

/** @param body - the body of a POST; undefined: GET. */
function ask(url: string, body?: string): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const call = request(url, {
      method: body === undefined ? 'GET' : 'POST',
      headers: { 'content-type': 'application/json' },
      agent: false,
      // Nodes sign their certificates themselves.
      rejectUnauthorized: false,
      signal: AbortSignal.timeout(answerMsMax),
    })
    call.on('error', (error) =>
      reject(error.name === 'TimeoutError' || error.name === 'AbortError' ? timedOut() : error),
    )
    call.on('response', (response) => {
      const chunks: Buffer[] = []
      let bytes = 0
      response.on('error', reject)
      response.on('data', (chunk: Buffer) => {
        chunks.push(chunk)
        bytes += chunk.length
        if (bytes > answerBytesMax) call.destroy(new Error('it is too long'))
      })
      response.on('end', () => resolve({ status: response.statusCode!, text: Buffer.concat(chunks).toString() }))
    })
    call.end(body)
  })
}

const timedOut = (): Error => Object.assign(new Error('no answer'), { code: 'ETIMEDOUT' })

/** The description of one call of the agent. The server checks requests against it, and the OpenAPI file is made from it. */
import type { Cipherlog, Done, Value } from '@cipherlog/client'
import { errorCode, toBase64 } from '@cipherlog/core'
import { z } from 'zod'
import type { ViewProcess } from './sql/view-process.ts'

export interface Call<Query, Body> {
  readonly log: Cipherlog
  readonly sql: ViewProcess | undefined
  /** The parameters of the path; empty if it has none. */
  readonly namespace: string
  readonly name: string
  readonly query: Query
  readonly headers: Readonly<Partial<Record<HeaderName, string>>>
  readonly body: Body
  /** The request is a HEAD, so the body of the answer is not sent. */
  readonly isHead: boolean
  /** Returns a signal that aborts when the caller leaves or the agent stops. */
  readonly untilLeft: () => AbortSignal
}

export const requestHeaders = {
  'if-match': 'Write only if the newest value is the one at this position, which is the ETag of a read or a write.',
  'if-none-match': 'With `*`: write only if the name has no value.',
  'idempotency-key': 'A unique key for this write. Repeating it within eight days changes nothing.',
  'last-event-id': 'Continue after this event. It overrides `after` and `since`.',
  range: 'Read one range of bytes, such as `bytes=1000-`. The status is then 206.',
  'if-range': 'With `Range`: read the whole file instead, unless it still has this ETag.',
} as const
export type HeaderName = keyof typeof requestHeaders

export interface ServerEvent {
  readonly event: 'entry' | 'caught-up'
  readonly id?: string
  readonly data: Value
}

export interface Streamed {
  readonly chunks: AsyncIterable<string | Uint8Array> | readonly []
  /** Default: 200. */
  readonly status?: number
  readonly headers?: Readonly<Record<string, string | number>>
}

/** `position` becomes the ETag. `isRead` marks a POST that has changed nothing. */
export type Answer =
  | { readonly json: Value; readonly position?: string; readonly isRead?: true }
  | { readonly value: Value; readonly position: string }
  | Streamed
  | { readonly events: AsyncGenerator<ServerEvent> }

export interface Route<Query = unknown, Body = unknown> {
  readonly id: string
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE'
  /** `{name}` is the rest of the path, with its slashes. */
  readonly path: string
  readonly summary: string
  /** Further sentences, in Markdown. */
  readonly description?: string
  readonly query: z.ZodType<Query> & z.ZodObject
  readonly headers?: readonly HeaderName[]
  /** {@link anyValue} also takes text and bytes. */
  readonly body?: z.ZodType<Body>
  readonly answer: z.ZodType | { readonly events: z.ZodType }
  handle(call: Call<Query, Body>): Promise<Answer>
}

export const route = <Query, Body>(described: Route<Query, Body>): Route => described as Route

export const position = z.string().describe('The public address of a command on the log.')

/** The SDK checks values, and its errors name the field that it cannot store. */
export const anyValue = z.unknown() as z.ZodType<Value>

export const storedFile = z.strictObject({
  position,
  size: z.int().describe('In bytes.'),
  sha256: z.string().describe('In hex.'),
})

/** An answer that is a file, and never JSON. */
export const fileAnswer = z.instanceof(Uint8Array)

/** A body of any size, which the route reads as it arrives. */
export const fileBody = z.custom<AsyncIterable<Uint8Array>>()

export const flag = z.stringbool({ truthy: ['true'], falsy: ['false'] }).optional()

export const wholeNumber = (max: number) =>
  z
    .string()
    .regex(/^[1-9]\d*$/, 'expected a whole number above 0')
    .transform(Number)
    .pipe(z.int().min(1).max(max))
    .optional()

export const callQuery = {
  timeoutMs: wholeNumber(3_600_000).describe('The time limit of the call, in milliseconds.'),
}

export const writeQuery = {
  ...callQuery,
  receipt: flag.describe('With `true`, the answer waits for the receipt and contains it.'),
}

/** A value inside a JSON document has one of these two fields. */
export const valueFields = {
  value: anyValue.optional().describe('The value, unless it is bytes.'),
  bytes: z
    .base64()
    .refine((text) => /[^=]$|[AQgw]==$|[AEIMQUYcgkosw048]=$|^$/.test(text.slice(-3)), 'expected zeros as padding bits')
    .optional()
    .describe('The value, if it is bytes.'),
}

export function fieldsOf(value: Value | undefined): { readonly value?: Value; readonly bytes?: string } {
  if (value === undefined) return {}
  return value instanceof Uint8Array
    ? { bytes: Buffer.from(value.buffer, value.byteOffset, value.length).toString('base64') }
    : { value }
}

/** Leaves out the fields that are undefined, which JSON lacks. */
export const present = (fields: Readonly<Record<string, Value | undefined>>): Value =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as Value

export const written = z.strictObject({
  position,
  duplicate: z.boolean().describe('Whether the log already had this write.'),
  receipt: z
    .strictObject({ bytes: z.base64(), bundle: z.base64(), command: z.int() })
    .optional()
    .describe('The three inputs of `cipherlog receipt verify`.'),
  problem: z.string().optional().describe('The code of the error that kept the receipt out. The write was applied.'),
})

interface WriteQuery {
  readonly receipt?: boolean | undefined
  readonly timeoutMs?: number | undefined
}

export async function writtenOf(done: Done, { receipt, timeoutMs }: WriteQuery): Promise<Value> {
  const { position, duplicate, command } = done
  if (receipt !== true) return { position, duplicate }
  try {
    // As with `--receipt`, the caller may copy the trail next.
    const { bytes, bundle } = await done.receipt({ timeoutMs, published: true })
    return { position, duplicate, receipt: { bytes: toBase64(bytes), bundle: toBase64(bundle), command } }
  } catch (error) {
    return { position, duplicate, problem: problemAfterWrite(error) }
  }
}

export async function answerTo(write: Promise<Done>, query: WriteQuery): Promise<Answer> {
  const done = await write
  return { json: await writtenOf(done, query), position: done.position }
}

/**
 * The code of an error that came after a write was applied. If the write looked failed, its caller would repeat it.
 * @throws the error if it contradicts the write.
 */
export function problemAfterWrite(error: unknown): string {
  const code = errorCode(error)
  if (code === undefined || code.startsWith('ERR_VERIFY_')) throw error
  return code
}

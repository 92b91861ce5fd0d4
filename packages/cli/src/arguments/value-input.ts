/**
 * Reads a value from the command line, a file or standard input. It is sealed as JSON, text or bytes. A value that
 * would not come back as it was written is refused.
 */
import type { Value } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes } from '@cipherlog/common/files'
import { CipherlogError, decodeFileText, plainBytes, type FileText } from '@cipherlog/core'
import type { Streams } from '../terminal/output.ts'
import { beginsLikeJson, jsonOf } from './arguments.ts'

export interface ValueForm {
  /** Text is not parsed, even if it looks like JSON. */
  readonly text?: boolean
  /** A file is sealed unchanged. */
  readonly bytes?: boolean
}

export interface GivenValue {
  readonly value: Value
  /** A sentence that says whether it was read as JSON, text or bytes. */
  readonly taken: string
}

/** Far above the largest value in a bundle. The cluster's own limit is checked when the value is sealed. */
const valueBytesMax = 64 * 1024 * 1024

/**
 * @param argument - the value; `@file` for a file's content, `-` for standard input.
 * @throws UsageError if it cannot be sealed without loss; CipherlogError `ERR_FILE`.
 */
export async function readValue(
  argument: string,
  form: ValueForm,
  { stdin }: Pick<Streams, 'stdin'>,
): Promise<GivenValue> {
  if (form.text === true && form.bytes === true) throw new UsageError('Give --text or --bytes, not both.')
  if (argument === '@') throw new UsageError('Give a file name after @, such as @order.json.')
  if (argument !== '-' && !argument.startsWith('@')) {
    if (form.bytes === true) throw new UsageError('--bytes takes a file (@file) or standard input (-).')
    return (form.text === true ? undefined : givenJson(argument, beginsLikeJson(argument))) ?? asText(argument)
  }
  const name = argument === '-' ? 'Standard input' : argument.slice(1)
  const bytes = argument === '-' ? await readAll(stdin) : await readBytes(name, valueBytesMax)
  return form.bytes === true ? asBytes(bytes) : fromFile(name, bytes, form.text === true)
}

function fromFile(name: string, bytes: Uint8Array, keepText: boolean): GivenValue {
  const isNamedJson = /\.json$/i.test(name)
  let decoded: FileText
  try {
    decoded = decodeFileText(bytes)
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    // ASCII is the same in nearly all encodings.
    const begin = Buffer.from(bytes.subarray(0, 100)).toString('latin1')
    if (!keepText && !isNamedJson && !beginsLikeJson(begin)) return asBytes(bytes, ': the content is not UTF-8 text')
    throw new UsageError(`${name} ${error.message} With --bytes it is sealed as it is.`)
  }
  const { text, encoding, marked } = decoded
  const json = keepText ? undefined : givenJson(text, isNamedJson || beginsLikeJson(text), `${name}, `)
  if (json !== undefined) return json
  if (encoding === 'utf-8') return asText(marked ? `\ufeff${text}` : text)
  if (keepText) throw new UsageError(`${name} is in UTF-16; save it as UTF-8, or seal it as it is with --bytes.`)
  return asText(text, ', decoded from UTF-16; --bytes would keep the file as it is')
}

/** @param where - precedes the line and column in an error. */
function givenJson(text: string, mustBeJson: boolean, where = ''): GivenValue | undefined {
  const value = jsonOf(text, mustBeJson, where)
  if (value === undefined) return undefined
  const written = text.trim()
  const taken =
    typeof value === 'number' && String(value) !== written
      ? `Sealed as the number ${value}; --text keeps ${written} as it is written.`
      : `Sealed as JSON${typeof value === 'object' && value !== null ? '' : ` (${value === null ? 'null' : `a ${typeof value}`})`}.`
  return { value: value as Value, taken }
}

const asText = (value: string, more = ''): GivenValue => ({ value, taken: `Sealed as text${more}.` })
const asBytes = (value: Uint8Array, more = ''): GivenValue => ({
  value,
  taken: `Sealed as ${value.length} bytes${more}.`,
})

async function readAll(stream: NodeJS.ReadableStream): Promise<Uint8Array> {
  const chunks: Uint8Array[] = []
  let size = 0
  for await (const chunk of stream) {
    const bytes = typeof chunk === 'string' ? new TextEncoder().encode(chunk) : chunk
    size += bytes.length
    if (size > valueBytesMax) throw new UsageError(`Standard input has more than ${valueBytesMax} bytes.`)
    chunks.push(bytes)
  }
  return plainBytes(Buffer.concat(chunks))
}

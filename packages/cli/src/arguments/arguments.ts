/** Checks arguments of commands while they are read. A wrong one is a usage error that says what is expected. */
import { parseExactJson, syntaxProblem, type TextPosition } from '@cipherlog/common/exact-json'
import { UsageError } from '@cipherlog/common/exit-codes'
import type { Reporter } from '@cipherlog/common/reporter'
import { fromHex } from '@cipherlog/core'

/** Shows the instants that the command has made of its times, so that a wrong reading is seen. A position is no time. */
export function noteTimes(
  output: Pick<Reporter, 'note'>,
  times: Readonly<Record<string, Date | number | string | undefined>>,
): void {
  for (const [option, time] of Object.entries(times))
    if (time !== undefined && typeof time !== 'string') output.note(`--${option} is ${new Date(time).toISOString()}.`)
}

/** @returns a parser for commander: a whole number from `min` to `max`. */
export function integer(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text)
    if (/^\d{1,15}$/.test(text) && value >= min && value <= max) return value
    throw new UsageError(`${JSON.stringify(text)} is not a whole number from ${min} to ${max}.`)
  }
}

/** A parser for an option that may be repeated. */
export const collect = (text: string, before: readonly string[] = []): string[] => [...before, text]

/** 16 bytes as 32 lowercase hex digits. @param what - such as `client`. */
export function id(text: string, what: string): Uint8Array {
  if (/^[0-9a-f]{32}$/.test(text)) return fromHex(text)
  throw new UsageError(`${JSON.stringify(text)} is not a ${what} id, which has 32 lowercase hex digits.`)
}

/** Bytes of a fixed length as lowercase hex. */
export function hexBytes(text: string, length: number, what: string): Uint8Array {
  if (text.length === 2 * length && /^[0-9a-f]*$/.test(text)) return fromHex(text)
  throw new UsageError(`${what} must have ${2 * length} lowercase hex digits.`)
}

/** @param known - the possible values. */
export function oneOf<T extends string>(text: string, known: readonly T[], what: string): T {
  const found = known.find((name) => name === text)
  if (found !== undefined) return found
  throw new UsageError(`${JSON.stringify(text)} is not a ${what}; choose one of ${known.join(', ')}.`)
}

/** A whole number of a counter, of any size. */
export function amount(text: string): bigint {
  if (/^-?\d{1,20}$/.test(text)) return BigInt(text)
  throw new UsageError(`${JSON.stringify(text)} is not an amount; give a whole number such as 1999.`)
}

/** A vector as JSON: `[1,2,3]`. */
export function numbers(text: string): number[] {
  let parsed: unknown
  try {
    parsed = JSON.parse(text)
  } catch (cause) {
    throw new UsageError(
      `${JSON.stringify(text)} is not a vector; write it like [1,2,3] (${(cause as Error).message}).`,
    )
  }
  if (Array.isArray(parsed) && parsed.length > 0 && parsed.every((item) => Number.isSafeInteger(item))) {
    return parsed as number[]
  }
  throw new UsageError('A vector is a list of whole numbers, such as [1,2,3].')
}

/**
 * The value of `text` if it is JSON. Otherwise undefined, or an error if it must be JSON.
 * @param where - precedes the line and column in an error, such as `orders.json, `.
 * @param begin - where the text starts in its file.
 * @throws UsageError, with line and column, if it must be JSON and is not valid, or if it would not come back as it
 *   was written: JSON drops some digits and names, and half a character cannot be stored.
 */
export function jsonOf(text: string, mustBeJson: boolean, where = '', begin?: TextPosition): unknown {
  const value = parseExactJson(text, where, begin)
  if (value === undefined && mustBeJson) {
    throw new UsageError(
      `This looks like JSON but is not valid (${where}${syntaxProblem(text, begin)}). Correct it, or give --text to seal it as text.`,
    )
  }
  return value
}

/**
 * Whether the text looks like an object or a list, even with a fault. `[INFO] started`, `[x] done` and `{name} has
 * left` do not.
 */
export function beginsLikeJson(text: string): boolean {
  return jsonBegin.test(text) && !/^\s*\[[^[\]{}",]*\]\s*\S/.test(text)
}

const jsonBegin =
  /^\s*(?:\{\s*(?:["'},]|\/[/*]|[\w$]+\s*:|$)|\[\s*(?:["'[\]{},]|\/[/*]|[-.]?\d|(?:true|false|null|NaN|-?Infinity)\b|$))/

export const acceptLossHelp =
  'continue without the lost value at this position, which `cluster losses` shows; repeatable'

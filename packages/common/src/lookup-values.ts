/** The values of a lookup in an index, from text. JSON has neither dates nor bytes, so their type must be named. */
import { fromHex, unlessThrown } from '@cipherlog/core'
import type { FieldValue } from '@cipherlog/value/content'
import { UsageError } from './exit-codes.ts'
import { parseExactJson } from './exact-json.ts'

/** `json` reads a number, a boolean or quoted text, and takes anything else as text. */
export const lookupTypes = ['json', 'text', 'date', 'bytes'] as const
export type LookupType = (typeof lookupTypes)[number]

/** A time without a zone is left out, because its meaning would depend on the machine. */
const isoDate = /^((?:\d{4}|[+-]\d{6})-\d\d-\d\d)(?:T\d\d:\d\d(?::\d\d(?:\.\d{1,3})?)?(?:Z|[+-]\d\d:\d\d))?$/

const readers: Readonly<Record<LookupType, (text: string) => FieldValue | undefined>> = {
  json: asJson,
  text: (text) => text,
  date: asDate,
  bytes: (text) => (/^(?:[\da-f]{2})+$/i.test(text) ? fromHex(text.toLowerCase()) : undefined),
}

/** @throws UsageError unless the text is a date or bytes as they are printed. */
export function parseLookupValue(text: string, type: LookupType): FieldValue {
  const value = readers[type](text)
  if (value !== undefined) return value
  const form =
    type === 'date'
      ? 'a date such as 1990-05-17 (midnight in UTC) or 1990-05-17T08:30:00Z'
      : 'bytes in hex, such as 00ff'
  throw new UsageError(`Expected ${form}, not ${JSON.stringify(text)}.`)
}

/** The types under which a text means different values. The first is the default. */
export function possibleTypesOf(text: string): LookupType[] {
  return lookupTypes.filter((type) => (type === 'text' ? asJson(text) !== text : readers[type](text) !== undefined))
}

function asDate(text: string): Date | undefined {
  const day = isoDate.exec(text)?.[1]
  if (day === undefined || Number.isNaN(Date.parse(text))) return undefined
  // `Date` takes the 30th of February for a day in March.
  return (new Date(day).toJSON() as string | null)?.startsWith(day) === true ? new Date(text) : undefined
}

/** As `put` reads a value. Quotes make text of a number, as in JSON. */
function asJson(text: string): FieldValue {
  if (!/^(?:-?\d+(?:\.\d+)?|true|false|".*")$/.test(text)) return text
  // No record has a number that `put` refuses, such as one of 30 digits.
  return unlessThrown(UsageError, () => parseExactJson(text, '') as FieldValue | undefined) ?? text
}

/**
 * JSON that must come back as it was written. `JSON.parse` silently drops digits and repeated names. So the source is
 * checked. Whole numbers of 64 bits that a number cannot hold become bigints, as the SDK returns them. Any other value
 * that would lose something is refused with its line and column.
 */
import { lineAndColumnOf, parseJson } from '@cipherlog/core'
import { printParseErrorCode, visit } from 'jsonc-parser'
import { UsageError } from './exit-codes.ts'

export { toExactJson, toStrictJson } from '@cipherlog/value/fields/output'

/** Nesting of arrays and objects; the SDK's limit. */
const depthMax = 64

/** A problem and its offset in the text. */
interface Problem {
  readonly at: number
  readonly says: string
}

/** Where a text begins in its file; both count from 1. */
export interface TextPosition {
  readonly line: number
  readonly column: number
}

const beginOfFile: TextPosition = { line: 1, column: 1 }

/**
 * @param where - precedes the line and column in messages.
 * @returns the value of `text`; undefined if it is not JSON.
 * @throws UsageError, with line and column, if the value would lose something.
 */
export function parseExactJson(text: string, where = '', begin = beginOfFile): unknown {
  const value = parseJson(text)
  if (value === undefined) return undefined
  const { loss, hasBigints } = lossIn(text)
  if (loss !== undefined) {
    const sentence = `${where}${lineAndColumn(text, loss.at, begin)}: ${loss.says}.`
    throw new UsageError(where === '' ? `The value, ${sentence}` : sentence)
  }
  return hasBigints ? JSON.parse(text, withBigints) : value
}

/** ECMAScript 2026 gives the source of a number. TypeScript does not know it yet. */
function withBigints(_name: string, value: unknown, context?: { readonly source?: string }): unknown {
  return typeof value === 'number' && isBigint(context!.source!, value) ? BigInt(context!.source!) : value
}

/** The SDK seals integers of 64 bits and a sign. */
function isBigint(source: string, value: number): boolean {
  if (Number.isSafeInteger(value) || !/^-?\d{16,20}$/.test(source)) return false
  const exact = BigInt(source)
  return exact < 2n ** 64n && exact >= -(2n ** 64n)
}

/** Says why `text` is not JSON, for people: `line 1, column 9: a comma is missing`. */
export function syntaxProblem(text: string, begin = beginOfFile): string {
  let first: Problem | undefined
  walk(text, {
    onError: (code, at) => {
      first ??= { at, says: syntaxProblems[printParseErrorCode(code)] }
    },
  })
  const { at, says } = first ?? { at: 0, says: 'this is not JSON' }
  return `${lineAndColumn(text, at, begin)}: ${says}`
}

function lineAndColumn(text: string, at: number, begin = beginOfFile): string {
  const { line, column } = lineAndColumnOf(text.slice(0, at))
  return `line ${begin.line - 1 + line}, column ${line === 1 ? begin.column - 1 + column : column}`
}

/** The first part of valid JSON that would be lost, and whether there are numbers for {@link withBigints}. */
function lossIn(text: string): { readonly loss: Problem | undefined; readonly hasBigints: boolean } {
  let loss: Problem | undefined
  let hasBigints = false
  const record = (at: number, says: string | undefined): void => {
    if (says !== undefined) loss ??= { at, says }
  }
  /** Names in each object that is open at this point. */
  const open: Set<string>[] = []
  walk(text, {
    onObjectBegin: () => void open.push(new Set()),
    onObjectEnd: () => void open.pop(),
    onObjectProperty: (name, at) => {
      const names = open.at(-1)!
      if (names.has(name))
        record(at, `the name ${JSON.stringify(name)} appears twice in one object, and one would be lost`)
      names.add(name)
      record(at, lossInText(name))
    },
    onLiteralValue: (value: unknown, at, length) => {
      if (typeof value === 'string') record(at, lossInText(value))
      if (typeof value !== 'number') return
      const source = text.slice(at, at + length)
      if (isBigint(source, value)) hasBigints = true
      else record(at, lossInNumber(source, value))
    },
  })
  return { loss, hasBigints }
}

function lossInText(text: string): string | undefined {
  return text.isWellFormed()
    ? undefined
    : 'half a surrogate pair (\\ud800 to \\udfff) is not valid text; write both halves'
}

function lossInNumber(source: string, value: number): string | undefined {
  if (!Number.isFinite(value)) return `the number ${shortened(source)} is too large for JSON; put it in quotes`
  if (decimalOf(source) === decimalOf(String(value))) return undefined
  return /^-?\d+$/.test(source)
    ? `the whole number ${shortened(source)} does not fit 64 bits; put it in quotes`
    : `the number ${shortened(source)} would become ${value}; put it in quotes to keep all digits`
}

const shortened = (source: string): string => (source.length > 40 ? `${source.slice(0, 40)}…` : source)

/** One form for each number: its significant digits and the power of ten behind them. */
function decimalOf(source: string): string {
  const [, whole, fraction = '', exponent = '0'] = /^-?(\d+)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/.exec(source)!
  const digits = `${whole}${fraction}`.replace(/^0+/, '')
  // A pattern that ends in `0+$` would take quadratic time.
  let end = digits.length
  while (digits[end - 1] === '0') end--
  const significant = digits.slice(0, end)
  return significant === ''
    ? '0'
    : `${significant}e${Number(exponent) - fraction.length + digits.length - significant.length}`
}

/** Parses strict JSON, but not deeper than the SDK can seal, because the parser calls itself for each level. */
function walk(text: string, visitor: Parameters<typeof visit>[1]): void {
  let depth = 0
  const deeper = (at: number): void => {
    if (++depth > depthMax) throw new UsageError(`${lineAndColumn(text, at)}: nested deeper than ${depthMax}.`)
  }
  const { onObjectBegin, onObjectEnd } = visitor
  visit(
    text,
    {
      ...visitor,
      onObjectBegin: (at, length, line, character, path) => {
        deeper(at)
        onObjectBegin?.(at, length, line, character, path)
      },
      onObjectEnd: (at, length, line, character) => {
        depth--
        onObjectEnd?.(at, length, line, character)
      },
      onArrayBegin: deeper,
      onArrayEnd: () => void depth--,
    },
    { disallowComments: true },
  )
}

const syntaxProblems: Readonly<Record<ReturnType<typeof printParseErrorCode>, string>> = {
  InvalidSymbol: 'JSON knows only text in double quotes, numbers, true, false and null here',
  InvalidNumberFormat: 'this is not a valid JSON number',
  PropertyNameExpected: 'a name in double quotes belongs here',
  ValueExpected: 'a value belongs here',
  ColonExpected: 'a colon is missing',
  CommaExpected: 'a comma is missing',
  CloseBraceExpected: 'a closing brace is missing',
  CloseBracketExpected: 'a closing bracket is missing',
  EndOfFileExpected: 'the JSON ends before this',
  InvalidCommentToken: 'JSON has no comments',
  UnexpectedEndOfComment: 'JSON has no comments',
  UnexpectedEndOfString: 'the text is not closed in its line',
  UnexpectedEndOfNumber: 'the number is not complete',
  InvalidUnicode: 'the escape \\u takes four hex digits',
  InvalidEscapeCharacter: 'JSON has no such escape',
  InvalidCharacter: 'a control character has to be escaped',
  '<unknown ParseErrorCode>': 'this is not JSON',
}

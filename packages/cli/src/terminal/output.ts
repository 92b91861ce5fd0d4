/**
 * Output of commands: sentences for people on a terminal, or one JSON object for programs with `--json`. Results go to
 * standard output. Progress, hints and errors go to standard error, so a pipe carries results only.
 */
import { styleText } from 'node:util'
import { toJson } from '@cipherlog/common/printable-json'
import type { Reporter } from '@cipherlog/common/reporter'
import { CipherlogError } from '@cipherlog/core'

/** The streams of a command: those of the process, or of a test. */
export interface Streams {
  readonly env?: Readonly<Record<string, string | undefined>>
  readonly stdin: NodeJS.ReadableStream & { readonly isTTY?: boolean }
  readonly stdout: NodeJS.WritableStream & { readonly isTTY?: boolean }
  readonly stderr: NodeJS.WritableStream & { readonly isTTY?: boolean; readonly columns?: number }
}

export interface Output extends Reporter {
  readonly json: boolean
  /** Prints a result: `text` for people, `value` for programs. Several results are printed as one object per line. */
  result(value: unknown, text: string): void
  /** A hint for people; nothing with `--json`. */
  note(text: string): void
  /** A warning that programs need too. With `--json` it goes into the field `warnings` of the next result. */
  warn(text: string): void
  /** With `--json`, prints the warnings that no result has taken as one object on standard error. */
  flush(): void
  /** A line that changes in place on a terminal. Undefined clears it. Prints nothing with `--json`. */
  progress(text: string | undefined): void
}

export function createOutput(json: boolean, { stdout, stderr, env }: Omit<Streams, 'stdin'>): Output {
  const live = !json && stderr.isTTY === true
  let shown = false
  const pending: string[] = []
  const withWarnings = (value: unknown): unknown => {
    if (pending.length === 0 || Array.isArray(value)) return value
    const { warnings = [] } = value as { readonly warnings?: readonly string[] }
    return { ...(value as object), warnings: [...warnings, ...pending.splice(0)] }
  }
  const clear = (): void => {
    if (shown) stderr.write('\r\u001b[K')
    shown = false
  }
  return {
    json,
    result: (value, text) => {
      clear()
      stdout.write(json ? `${jsonFor(stdout, withWarnings(value))}\n` : `${forTerminal(stdout, text)}\n`)
    },
    note: (text) => {
      clear()
      if (!json) stderr.write(`${style(stderr, 'dim', forTerminal(stderr, asTyped(text, env)))}\n`)
    },
    warn: (text) => {
      clear()
      if (json) pending.push(text)
      else stderr.write(`${style(stderr, 'yellow', 'Warning:')} ${forTerminal(stderr, asTyped(text, env))}\n`)
    },
    flush: () => {
      if (pending.length > 0) stderr.write(`${jsonFor(stderr, { warnings: pending.splice(0) })}\n`)
    },
    progress: (text) => {
      if (!live) return
      clear()
      if (text === undefined) return
      // Only one line can be cleared, so the text must not wrap.
      // A terminal that does not report its width has 0 columns.
      const { columns = 0 } = stderr
      stderr.write(columns === 0 || text.length < columns ? text : `${text.slice(0, columns - 2)}…`)
      shown = true
    },
  }
}

/** For warnings that every record of a file could cause. */
export function warnOnce(output: Output): (text: string) => void {
  const given = new Set<string>()
  return (text) => {
    if (!given.has(text)) output.warn(text)
    given.add(text)
  }
}

/** Hints name commands as this person can type them: npx looks into the packages of a folder, a shell does not. */
function asTyped(text: string, env: Streams['env']): string {
  return env?.['npm_lifecycle_event'] === 'npx' ? text.replaceAll(/`(?=cipherlog\b)/g, '`npx ') : text
}

/**
 * Values, labels and reasons may come from other people. Control characters are escaped on a terminal, which would obey
 * them. A pipe gets the text unchanged.
 */
export function forTerminal(stream: Streams['stdout'], text: string): string {
  return stream.isTTY === true ? spelledOut(text) : text
}

/** Writes control, format and other invisible characters as `\u{1b}`. Line feeds and tabs stay. */
function spelledOut(text: string): string {
  return text.replaceAll(
    /(?![\n\t])[\p{C}\p{Zl}\p{Zp}]/gu,
    (character) => `\\u{${character.codePointAt(0)!.toString(16)}}`,
  )
}

/** JSON escapes only the first 32 control characters. A terminal also obeys later ones, and marks that reorder text. */
function jsonFor(stream: Streams['stdout'], value: unknown): string {
  const json = toJson(value)
  if (stream.isTTY !== true) return json
  const escaped = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  return json.replaceAll(/[\p{C}\p{Zl}\p{Zp}]/gu, (character) => character.split('').map(escaped).join(''))
}

/** Colours appear on a terminal only, and not with NO_COLOR. */
export function style(stream: Streams['stderr'], format: Parameters<typeof styleText>[0], text: string): string {
  return stream.isTTY === true ? styleText(format, text, { stream }) : text
}

/** Prints an error: its code and a sentence that says what to do. Unexpected errors are printed with their stack. */
export function printError(error: unknown, json: boolean, { stderr, env }: Pick<Streams, 'stderr' | 'env'>): void {
  const expected = error instanceof CipherlogError
  const code = expected ? error.code : 'ERR_INTERNAL'
  const message = error instanceof Error ? error.message : String(error)
  if (json) {
    stderr.write(`${jsonFor(stderr, { error: { code, message, details: expected ? error.details : {} } })}\n`)
    return
  }
  // Clears a progress line.
  if (stderr.isTTY === true) stderr.write('\r\u001b[K')
  stderr.write(`${style(stderr, 'red', code)}: ${forTerminal(stderr, asTyped(message, env))}\n`)
  if (!expected && error instanceof Error && error.stack !== undefined) stderr.write(`${error.stack}\n`)
}

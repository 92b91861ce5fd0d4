/**
 * The log of the node: pino, one JSON object a line, or plain text for people.
 *
 * Invariant: of a byte string only the length is printed, at any depth. Bodies, keys and seeds are byte strings, so
 * none of them can reach the log. Callers convert ids and digests to hex.
 */
import { CipherlogError, refuseUnknownOptions, type LogFields, type Logger, type OptionsOf } from '@cipherlog/core'
import { tracing } from '@cipherlog/api/tracing'
import { pino } from 'pino'
import { LogFile } from './log-file.ts'

export const logLevels = ['debug', 'info', 'warn', 'error', 'silent'] as const
export type LogLevel = (typeof logLevels)[number]

export interface NodeLogger extends Logger {
  /** Changes the level of this logger from now on. */
  setLevel(level: LogLevel): void
  /** Reopens the log file after another program has moved it away. */
  reopen?(): void
}

export interface LoggerOptions {
  readonly level: LogLevel
  /** Text for people instead of JSON for machines. */
  readonly pretty: boolean
  /** Default: standard error. */
  readonly file?: string | undefined
  /** The size at which {@link LogFile} rotates the file. */
  readonly fileBytesMax?: number | undefined
  /** Receives the lines, instead of the file or standard error. */
  readonly destination?: { write(line: string): void }
}

/** @throws CipherlogError `ERR_CONFIG` if the log file cannot be written. */
export function createLogger(options: LoggerOptions): NodeLogger {
  refuseUnknownOptions('createLogger', options, {
    level: true,
    pretty: true,
    file: true,
    fileBytesMax: true,
    destination: true,
  } satisfies OptionsOf<typeof options>)
  const file = options.file === undefined ? undefined : new LogFile(options.file, options.fileBytesMax)
  const sink = options.destination ?? file ?? process.stderr
  const logger = pino(
    {
      level: options.level,
      base: null,
      mixin: () => tracing()?.ids ?? {},
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (level) => ({ level }), log: (fields) => printableFields(fields) },
      // `printable` has already turned errors into plain objects.
      serializers: { err: (error: unknown) => error, error: (error: unknown) => error },
    },
    { write: (line: string) => void sink.write(options.pretty ? prettyLine(line) : line) },
  )
  const withFields = (level: 'debug' | 'info' | 'warn' | 'error') => (fields: LogFields, message: string) =>
    logger[level](fields, message)
  return {
    debug: withFields('debug'),
    info: withFields('info'),
    warn: withFields('warn'),
    error: withFields('error'),
    setLevel(level) {
      logger.level = level
    },
    reopen() {
      try {
        file?.reopen()
      } catch (error) {
        logger.error({ err: error }, 'cannot reopen the log file: logging continues in the file that is open')
      }
    },
  }
}

const depthMax = 6
const itemsMax = 64
const textLengthMax = 4096

function printableFields(fields: Record<string, unknown>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, printable(value, 0)]))
}

/** The part of `value` that may be printed. */
function printable(value: unknown, depth: number): unknown {
  if (typeof value === 'string') return value.length > textLengthMax ? `${value.slice(0, textLengthMax)}…` : value
  if (typeof value === 'bigint') return String(value)
  if (typeof value !== 'object' || value === null) return value
  if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return `<${value.byteLength} bytes>`
  if (depth === depthMax) return '…'
  if (value instanceof Error) {
    return {
      name: value.name,
      ...(value instanceof CipherlogError ? { code: value.code, details: printable(value.details, depth + 1) } : {}),
      message: value.message,
      stack: value.stack,
      ...(value.cause === undefined ? {} : { cause: printable(value.cause, depth + 1) }),
    }
  }
  if (Array.isArray(value)) return value.slice(0, itemsMax).map((item) => printable(item, depth + 1))
  return Object.fromEntries(
    Object.entries(value)
      .slice(0, itemsMax)
      .map(([name, inner]) => [name, printable(inner, depth + 1)]),
  )
}

/** Converts a JSON line of pino into `12:00:01.123 warn  sentence  field=value`. */
function prettyLine(line: string): string {
  const { level, time, msg, ...fields } = JSON.parse(line) as Record<string, unknown>
  const rest = Object.entries(fields).map(
    ([name, value]) => `${name}=${typeof value === 'string' ? value : JSON.stringify(value)}`,
  )
  return [String(time).slice(11, 23), String(level).padEnd(5), String(msg), ...rest].join(' ') + '\n'
}

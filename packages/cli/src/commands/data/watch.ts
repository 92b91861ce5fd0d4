/** `cipherlog watch` follows the log, and `cipherlog log` prints a part of it. Both open what the keyring can open. */
import type { Cipherlog, WatchEntry } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { isPosition, longLosses, longPosition, shortPosition } from '@cipherlog/common/positions'
import { parsePeriod } from '@cipherlog/common/units'
import { toHex } from '@cipherlog/core'
import { shownName } from '@cipherlog/registry/statistics-names'
import { acceptLossHelp, collect, integer, noteTimes } from '../../arguments/arguments.ts'
import type { CliCommand } from '../../session/context.ts'
import { formatValue, onOneLine } from '../../terminal/format-value.ts'
import type { Output } from '../../terminal/output.ts'
import { withReadOnlyLog } from '../../session/session.ts'
import { attributionLabels } from './attribution.ts'
import { readerOf, withoutPartition, withPartitionAndTags, type TagOptions } from './partition.ts'

interface RangeOptions {
  readonly from?: number
  readonly after?: string | undefined
  readonly since?: string | undefined
  readonly until?: string | undefined
  readonly namespace?: string
}

interface WatchOptions extends RangeOptions, TagOptions {
  readonly wait?: boolean
  readonly proven?: boolean
  readonly acceptLoss?: readonly string[]
}

interface LogOptions extends RangeOptions, TagOptions {
  readonly limit?: number
  readonly backwards?: boolean
  readonly cursor?: string
}

/** Entries of one request. */
const pageEntries = 1000

export function addWatch(program: CliCommand): void {
  withRange(program.command('watch').description('print commands as they are written, until Ctrl-C'))
    .option('--wait', 'wait for the namespace if it does not exist yet')
    .option('--proven', 'prove each command and its order before it is printed; this is the default')
    .option('--no-proven', 'trust one replica, which can then leave out, repeat or reorder commands')
    .option('--accept-loss <position>', acceptLossHelp, collect)
    .onClosedPipe('stop')
    .handle(async (context, { wait: waitForNamespace, proven, acceptLoss, ...options }: WatchOptions) => {
      const given = rangeOf(options, context.output)
      const isSelective = (options.partition ?? options.tag) !== undefined
      if (isSelective && waitForNamespace === true)
        throw new UsageError('--wait cannot be combined with --partition or --tag.')
      const signal = context.stopSignal()
      await withReadOnlyLog(context, async (log) => {
        const { namespace, ...range } = await withLongPositions(log, given)
        let last: string | undefined
        for await (const next of readerOf(log, namespace, options).watch({
          ...range,
          waitForNamespace,
          proven,
          acceptedLosses: await longLosses(log, acceptLoss),
          onWarning: ({ message }) => context.output.warn(message),
          signal,
        })) {
          if (next.caughtUp === true) continue
          const { receipt: _later, ...entry } = next
          context.output.result(entry, formatEntry(entry))
          last = entry.resume
        }
        const how =
          isSelective || proven === false || acceptLoss !== undefined
            ? ', repeat the command with'
            : ': cipherlog watch'
        if (last !== undefined) context.output.note(`To continue${how} --after ${shortPosition(last)}`)
      })
    })
  withRange(program.command('log').description('print the commands on the log, oldest first'))
    .option('--backwards', 'newest first')
    .option('--limit <count>', 'print at most this many commands; default: all', integer(1, Number.MAX_SAFE_INTEGER))
    .option('--cursor <position>', 'continue an earlier call that had the same options, at the cursor that it printed')
    .onClosedPipe('stop')
    .handle(async (context, { limit = Infinity, backwards, cursor: first, ...options }: LogOptions) => {
      const given = rangeOf(options, context.output)
      await withReadOnlyLog(context, async (log) => {
        const { namespace, ...range } = await withLongPositions(log, given)
        const reader = readerOf(log, namespace, options)
        let cursor = await longPosition(log, first)
        let left = limit
        do {
          const page = await reader.read({ ...range, backwards, cursor, limit: Math.min(left, pageEntries) })
          for (const { receipt: _later, ...entry } of page.entries) {
            context.output.result(entry, formatEntry(entry))
          }
          left -= page.entries.length
          cursor = page.cursor
        } while (cursor !== undefined && left > 0)
        if (cursor !== undefined)
          context.output.note(`To continue, repeat the command with --cursor ${shortPosition(cursor)}`)
      })
    })
}

function withRange(command: CliCommand): CliCommand {
  return withPartitionAndTags(
    withoutPartition(command),
    'with --namespace of a log: only records with this tag, of --partition or else of no partition',
  )
    .option(
      '--from <leaf>',
      'start at this leaf of the newest generation; default: 0, the start of the oldest generation that is kept',
      integer(0, Number.MAX_SAFE_INTEGER),
    )
    .option(
      '--after <position>',
      'start after this position, such as 17.0, or after the `resume` field of an entry; works across a restore',
    )
    .option('--since <time>', 'start at this time, such as 2026-12-24, 2026-12-24T18:00Z or 2h (ago)')
    .option('--until <time>', 'stop before this time, or after this position')
    .option('--namespace <name>', 'only this namespace')
}

export function rangeOf({ from, after, since, until, namespace }: RangeOptions, output: Output) {
  if ([from, after, since].filter((start) => start !== undefined).length > 1) {
    throw new UsageError('Choose one of --from, --after and --since.')
  }
  const endsAtPosition = until !== undefined && isPosition(until)
  const period = parsePeriod(since, endsAtPosition ? undefined : until, Date.now())
  noteTimes(output, period)
  return {
    from,
    after,
    since: period.since,
    until: endsAtPosition ? until : period.until,
    ...(namespace === undefined ? {} : { namespace }),
  }
}

export async function withLongPositions(log: Cipherlog, range: ReturnType<typeof rangeOf>): Promise<typeof range> {
  const until = typeof range.until === 'string' ? await longPosition(log, range.until) : range.until
  return { ...range, after: await longPosition(log, range.after), until }
}

export function formatEntry(entry: Omit<WatchEntry, 'receipt' | 'resume'>): string {
  const { logTime, verdictName, namespace, op, client, position } = entry
  return [
    new Date(logTime).toISOString(),
    shortPosition(position),
    toHex(client).slice(0, 8),
    verdictName,
    `${shownName(namespace)} ${op}`,
    ...contentOf(entry),
    ...labelsOf(entry),
    ...(entry.transaction === undefined ? [] : [`(transaction ${entry.transaction.slice(0, 8)})`]),
  ].join('  ')
}

function labelsOf(entry: Pick<WatchEntry, 'partition' | 'tags' | 'by' | 'reason'>): string[] {
  const { partition, tags = {} } = entry
  const labels = [
    ...(partition === undefined ? [] : [`in ${partition}`]),
    ...Object.entries(tags).map((tag) => tag.join('=')),
    ...attributionLabels(entry),
  ]
  return labels.length === 0 ? [] : [`(${onOneLine(labels.join(', '))})`]
}

function contentOf({ name, value, problem }: Pick<WatchEntry, 'name' | 'value' | 'problem'>): string[] {
  if (problem !== undefined) return [`(not opened: ${problem})`]
  if (value === undefined) return []
  const text = onOneLine(formatValue(value))
  return name === undefined || name === '' ? [text] : [`${onOneLine(name)} = ${text}`]
}

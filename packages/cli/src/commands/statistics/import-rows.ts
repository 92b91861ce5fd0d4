/** `cipherlog import` for statistics: all rows of a file become one contribution, so there is nothing to resume. */
import { createHash, randomUUID } from 'node:crypto'
import { realpath, stat } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import type { Cipherlog, StatisticsDeclaration } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { openStream } from '@cipherlog/common/files'
import { shortPosition } from '@cipherlog/common/positions'
import {
  counted,
  type CipherlogError,
  errorCode,
  normalized,
  ProposalOutcomeUnknownError,
  toHex,
  utf8,
} from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { sourceValues, type SourceOptions } from '../../import/source-values.ts'
import { hashed } from '../../import/text-pieces.ts'
import type { Context } from '../../session/context.ts'
import { withLog, withSidecarLog } from '../../session/session.ts'
import { warnOnce } from '../../terminal/output.ts'
import { RowReader, type RowRules } from './row-reader.ts'

export interface RowOptions extends Pick<SourceOptions, 'format' | 'separator'>, RowRules {
  readonly cell?: string | undefined
  readonly idempotencyKey?: string | undefined
}

/** The options of `import` that apply to statistics. */
export const rowOptions: readonly string[] = [
  'schema',
  'format',
  'separator',
  'decimalMark',
  'null',
  'keepLastRow',
  'cell',
  'idempotencyKey',
]

export interface RowImport extends RowOptions {
  readonly namespace: string
  readonly declaration: StatisticsDeclaration
  /** A file, or `-` for standard input. */
  readonly source: string
}

export async function importRows(context: Context, plan: RowImport): Promise<void> {
  const { output } = context
  const { namespace, declaration, source, cell } = plan
  if (cell === '') throw new UsageError('--cell is empty. Name the cell, or leave the option out for the default cell.')
  const name = source === '-' ? 'Standard input' : source
  const stream = source === '-' ? (context.stdin as Readable) : await openStream(source)
  const identity = plan.idempotencyKey === undefined ? await identityOf(source, cell) : undefined
  const isLasting = (plan.idempotencyKey ?? identity) !== undefined
  const [idempotencyKey, hash] = [plan.idempotencyKey ?? randomUUID(), createHash('sha256')]
  const columns = Object.keys({ ...declaration.measures, ...declaration.groups })
  const onNote = warnOnce(output)
  const reader = new RowReader(
    declaration,
    { decimalMark: plan.decimalMark, null: plan.null, keepLastRow: plan.keepLastRow },
    onNote,
  )
  let [count, where] = [0, name]

  async function* rows(): AsyncGenerator<object> {
    const { format, separator } = plan
    const options = { format, separator, columns, onNote, nullTexts: plan.null, appliesNulls: true }
    for await (const values of sourceValues(identity === undefined ? stream : hashed(stream, hash), name, options)) {
      for (const record of values) {
        where = `${name}, ${record.location}`
        count++
        yield reader.read(record, where)
      }
      output.progress(`${count} rows`)
    }
    // An empty contribution would use up the idempotency key of the right file.
    if (count === 0) throw new UsageError(`${name} has no rows, so nothing was added.`)
    reader.end()
  }

  const { InvalidRowError } = await import('@cipherlog/client')
  const { Statistics } = await import('@cipherlog/client/statistics')
  const explained = (error: unknown): unknown => {
    if (error instanceof InvalidRowError)
      return new UsageError(`${where}: the field ${JSON.stringify(error.field)} ${error.problem}. Nothing was added.`)
    if (error instanceof ProposalOutcomeUnknownError) {
      const key = isLasting ? '' : ` with --idempotency-key ${idempotencyKey}`
      const message = `The rows may have been added, but no replica confirmed it in time. Run the command again${key}, within eight days; they then count once.`
      return new ProposalOutcomeUnknownError(message)
    }
    if (errorCode(error) !== 'ERR_REJECTED_REPEATED' || (error as CipherlogError).details['byOtherSecret']) return error
    const used =
      plan.idempotencyKey === undefined
        ? `The bytes of ${name} were already imported into this cell, from another file or download, or with options that gave other rows`
        : 'This --idempotency-key was already used for other rows or another cell'
    const message = `${used}. Nothing was added now, and the earlier rows stay. To add these too, give a new --idempotency-key.`
    return Object.assign(error as Error, { message })
  }
  const add = async (log: Cipherlog): Promise<void> => {
    const statistics = log.statistics(namespace, declaration)
    const adding =
      identity === undefined
        ? statistics.add(rows(), { cell, idempotencyKey })
        : Statistics.addFile(statistics, rows(), cell, { identity, digest: () => hash.digest() })
    const { position, duplicate } = await adding.catch((error: unknown) => Promise.reject(explained(error)))
    const [records, duplicates] = duplicate ? [0, count] : [count, 0]
    if (!isLasting)
      output.warn('Repeating this import would count its rows twice, for ever. --idempotency-key prevents that.')
    output.result(
      { records, duplicates, last: duplicate ? undefined : position },
      `${counted(records, 'row')} added${duplicate ? '' : `, at ${shortPosition(position)}`}`,
    )
    if (duplicate) output.note(`These rows were already added, at ${shortPosition(position)}; nothing was changed.`)
  }
  try {
    await withSidecarLog(context, add, withLog)
  } finally {
    if (source !== '-') stream.destroy()
  }
}

/** Tells an unchanged file from a copy. Stored keys depend on it, so it cannot change. Undefined for a pipe. */
async function identityOf(source: string, cell = ''): Promise<string | undefined> {
  const file = source === '-' ? undefined : await stat(source, { bigint: true })
  if (file?.isFile() !== true) return undefined
  return toHex(sha256(utf8([file.size, file.mtimeNs, await realpath(source), normalized(cell)].join('\0'))))
}

/** `cipherlog read` for statistics: a table of the measures, and their histograms. */
import type { Bucket, Category, StatisticsDeclaration, Summary } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { CipherlogError, counted, errorCode } from '@cipherlog/core'
import { nameAmong } from '@cipherlog/value/fields'
import type { Context } from '../../session/context.ts'
import { withSidecarLog } from '../../session/session.ts'
import { onOneLine } from '../../terminal/format-value.ts'
import { progressBar } from '../../terminal/progress-bar.ts'
import { table } from '../../terminal/table.ts'

export interface ReadingPlan {
  readonly namespace: string
  readonly declaration: StatisticsDeclaration
  /** Default: all. */
  readonly cells: readonly string[] | undefined
  readonly by: readonly string[]
}

interface Group {
  /** One for each field of `--by`. */
  readonly categories: readonly Category[]
  readonly summary: Summary
}

const barWidth = 40
const cellsShownMax = 12

export async function printReading(context: Context, plan: ReadingPlan): Promise<void> {
  const { output } = context
  const { namespace, declaration } = plan
  const by = [...new Set(plan.by.map((field) => groupingNamed(declaration, field)))]
  const onProgress = (share: number): void =>
    output.progress(`Reading ${progressBar(Math.round(share * 100), 100, 0)} %`)
  const { all, cells } = await withSidecarLog(context, async (log) => {
    const statistics = log.statistics(namespace, declaration)
    const reading = await statistics.read({ cells: plan.cells, onProgress })
    return { all: reading, cells: plan.cells ?? (await statistics.cells()) }
  }).catch(withAdvice)
  const { contributions, emptyCells } = all
  const empty = `Nothing was added to ${emptyCells.length === 0 ? namespace : `${cellsText(emptyCells)} of ${namespace}`} yet.`
  if (contributions === 0) throw new CipherlogError('ERR_NOT_FOUND', empty)
  if (emptyCells.length > 0) output.warn(empty)
  const groups = by.length === 0 ? [] : groupsOf({ categories: [], summary: all }, by)
  const byGroup = groups.map(({ categories, summary }) => ({
    group: Object.fromEntries(by.map((field, i) => [field, categories[i]])),
    ...figuresOf(summary, declaration),
  }))
  const shown = groups.filter(({ summary }) => summary.rows > 0)
  const tables = [
    ...(by.length === 0 ? [] : [measureTable(shown, by, declaration)]),
    measureTable([{ categories: [], summary: all }], [], declaration),
    ...Object.keys(declaration.measures).flatMap((name) => histogramOf(all, name, declaration)),
    ...covarianceTable(all, declaration),
  ]
  output.result(
    { ...figuresOf(all, declaration), contributions, cells, emptyCells, ...(by.length > 0 && { groups: byGroup }) },
    tables.join('\n\n'),
  )
  const inCells = cells.every((cell) => cell === '') ? '' : `, in ${cellsText(cells)}`
  const hidden =
    groups.length > shown.length ? ` The table leaves out ${counted(groups.length - shown.length, 'empty group')}.` : ''
  output.note(`${counted(all.rows, 'row')} from ${counted(contributions, 'contribution')}${inCells}.${hidden}`)
}

/** The library's advice is about its options, and it keeps the name of a cell out of the message. */
function withAdvice(error: unknown): never {
  if (!(error instanceof CipherlogError) || !errorCode(error)!.startsWith('ERR_CELL_')) throw error
  const { cell } = error.details
  const message = `A writer has spoilt ${typeof cell === 'string' ? cellsText([cell]) : 'a cell'}. Read the others with --cell, and do not tell the writers which one failed.`
  throw new CipherlogError(error.code, message, { cause: error, details: error.details })
}

function groupingNamed({ groups = {} }: StatisticsDeclaration, field: string): string {
  const names = Object.keys(groups)
  const name = nameAmong(names, field)
  if (name !== undefined) return name
  throw new UsageError(
    `--by takes a field of the declared groups (${names.join(', ') || 'there is none'}), not ${field}.`,
  )
}

function cellsText(cells: readonly string[]): string {
  const names = cells.slice(0, cellsShownMax).map((cell) => JSON.stringify(cell))
  const more = cells.length > cellsShownMax ? ` and ${cells.length - cellsShownMax} more` : ''
  return `the ${cells.length === 1 ? 'cell' : 'cells'} ${names.join(', ')}${more}`
}

function groupsOf(group: Group, [field, ...others]: readonly string[]): Group[] {
  if (field === undefined) return [group]
  return [...group.summary.by(field)].flatMap(([category, summary]) =>
    groupsOf({ categories: [...group.categories, category], summary }, others),
  )
}

const pairsOf = ({ related = [] }: StatisticsDeclaration): (readonly [string, string])[] =>
  related.flatMap((first, i) => related.slice(i + 1).map((second) => [first, second] as const))

/** The form of `--json`. */
function figuresOf(summary: Summary, declaration: StatisticsDeclaration) {
  const measures = Object.keys(declaration.measures).map((name) => {
    const { count, missing, sum, mean, variance, histogram, quantile } = summary.of(name)
    return [name, { count, missing, sum, mean, variance, median: quantile(0.5), p95: quantile(0.95), histogram }]
  })
  return {
    rows: summary.rows,
    measures: Object.fromEntries(measures) as object,
    covariances: pairsOf(declaration).map((pair) => ({
      measures: pair,
      count: summary.relatedRows,
      covariance: summary.covariance(...pair),
    })),
  }
}

/** Six significant digits, but all of those before the point. `--json` has the rest. */
const numberText = (value: number | null): string =>
  value === null ? '–' : String(Math.abs(value) >= 1e5 ? Math.round(value) : Number(value.toPrecision(6)))

const bucketText = (bucket: Bucket | null): string =>
  bucket === null ? '–' : bucket.min === bucket.max ? `${bucket.min}` : `${bucket.min} to ${bucket.max}`

const categoryText = (category: Category): string =>
  category === null ? '(missing)' : category === '*' ? '(others)' : onOneLine(String(category))

function titleOf(name: string, { measures }: StatisticsDeclaration): string {
  const { unit } = measures[name]!
  return onOneLine(unit ? `${name} (${unit})` : name)
}

function measureTable(groups: readonly Group[], by: readonly string[], declaration: StatisticsDeclaration): string {
  const names = Object.keys(declaration.measures)
  const titles = by.map(onOneLine)
  if (names.length === 0)
    return table(
      [...titles, 'rows'],
      groups.map(({ categories, summary }) => [...categories.map(categoryText), String(summary.rows)]),
    )
  const rows = groups.flatMap(({ categories, summary }) =>
    names.map((name) => {
      const { count, missing, sum, mean, variance, histogram, quantile } = summary.of(name)
      const quantiles = [0.5, 0.95].map((q) => bucketText(histogram.length > 1 ? quantile(q) : null))
      const figures = [`${count}`, `${missing}`, sum, numberText(mean), numberText(variance), ...quantiles]
      return [...categories.map(categoryText), titleOf(name, declaration), ...figures]
    }),
  )
  return table([...titles, 'measure', 'count', 'missing', 'sum', 'mean', 'variance', 'median', '95 %'], rows)
}

function histogramOf(all: Summary, name: string, declaration: StatisticsDeclaration): string[] {
  const { histogram } = all.of(name)
  if (histogram.length === 1) return []
  const most = Math.max(1, ...histogram.map(({ count }) => count))
  // A writer can make a count negative.
  const bar = (count: number): string => '█'.repeat(Math.max(0, Math.ceil((count / most) * barWidth)))
  const rows = histogram.map((bucket) => [bucketText(bucket), `${bucket.count}`, bar(bucket.count)])
  return [table([titleOf(name, declaration), 'count', 'histogram'], rows)]
}

function covarianceTable(all: Summary, declaration: StatisticsDeclaration): string[] {
  const rows = pairsOf(declaration).map((pair) => [
    onOneLine(pair.join(', ')),
    `${all.relatedRows}`,
    numberText(all.covariance(...pair)),
  ])
  return rows.length === 0 ? [] : [table(['measures', 'count', 'covariance'], rows)]
}

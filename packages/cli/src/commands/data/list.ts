/** `cipherlog list | history`: names with their values or sums, and all that was stored under one name. */
import type {
  CellListOptions,
  Cipherlog,
  Contribution,
  Kv,
  Listed,
  ListOptions as RangeOptions,
  UnreadableSum,
  UnreadableValue,
  Version,
} from '@cipherlog/client'
import { exitCodes, UsageError } from '@cipherlog/common/exit-codes'
import { longPosition, shortPosition } from '@cipherlog/common/positions'
import { CipherlogError, counted, toHex } from '@cipherlog/core'
import { Option } from 'commander'
import { integer } from '../../arguments/arguments.ts'
import { CommandEnded, type CliCommand } from '../../session/context.ts'
import { formatValue, onOneLine } from '../../terminal/format-value.ts'
import { requireMachine } from '../../session/lookups.ts'
import { withReadOnlyLog } from '../../session/session.ts'
import { attributionLabels } from './attribution.ts'
import { kvOf, withoutPartition, withPartition, type PartitionOptions } from './partition.ts'

interface ListOptions extends PartitionOptions {
  readonly prefix?: string
  readonly from?: string
  readonly to?: string
  readonly limit?: number
  readonly cursor?: string
  readonly namesOnly?: true
  readonly allPartitions?: true
  readonly confirmed?: true
  readonly early?: true
  readonly skipUnreadable?: true
  readonly strict?: true
}

interface Entry {
  /** What `--json` prints. */
  readonly entry: { readonly cursor: string; readonly sum?: bigint | readonly number[] }
  readonly text: string
}

interface Listeners {
  readonly onProblem: (problem: UnreadableValue | UnreadableSum) => void
  readonly onNameClosed: () => void
  readonly onPartitions: () => void
}

interface HistoryOptions extends PartitionOptions {
  readonly until?: string
  readonly limit?: number
}

const namesClosed = 'Some cells are listed by their stored keys, because they have no name that this keyring can open.'

const count = integer(1, Number.MAX_SAFE_INTEGER)

export function addLists(program: CliCommand): void {
  withoutPartition(withPartition(program.command('list')))
    .summary('list names with their values or sums')
    .description(
      'list the names of a namespace with their values (kv) or sums (counter, vector). Each entry is verified, but without --confirmed a replica could omit one',
    )
    .argument('[namespace]', 'the namespace')
    .option('--all-partitions', 'kv: include the names in every partition')
    .option('--confirmed', 'kv: a quorum of replicas must sign that each page is complete and has the newest values')
    .option('--early', 'kv: accept new values that a quorum of replicas signs, even if no checkpoint covers them yet')
    .option('--prefix <text>', 'only names that start with this text')
    .option('--from <name>', 'ordered namespaces: start at this name')
    .option('--to <name>', 'ordered namespaces: stop before this name')
    .option('--names-only', 'sums: skip decryption, which needs the key and can take seconds')
    .option('--skip-unreadable', 'end with 0 even if entries are left out because this client cannot open them')
    .addOption(new Option('--strict').hideHelp())
    .option('--limit <n>', 'print at most this many entries, and a cursor for the rest', count)
    .option('--cursor <cursor>', 'continue an earlier list, at the cursor that it printed')
    .onClosedPipe('stop')
    .handle(async (context, namespace: string | undefined, options: ListOptions) => {
      if (namespace === undefined)
        throw new UsageError(
          'Name a namespace: `cipherlog namespaces list` shows them. See also `clients list` and `keys list`.',
        )
      let [cursor, listed, hasPartitions] = ['', 0, false]
      const unreadable = new Map<string, CipherlogError>()
      const gaps = new Set<string>()
      const listeners: Listeners = {
        onProblem(problem) {
          if (problem.error.code === 'ERR_LIST_INCOMPLETE') gaps.add(problem.error.message)
          else unreadable.set('position' in problem ? problem.position : problem.cursor, problem.error)
        },
        onNameClosed: () => void gaps.add(namesClosed),
        onPartitions: () => void (hasPartitions = true),
      }
      await withReadOnlyLog(context, async (log) => {
        for await (const { entry, text } of entriesOf(log, namespace, options, listeners)) {
          context.output.result(entry, text)
          cursor = entry.cursor
          listed++
        }
      })
      if (hasPartitions)
        context.output.warn(
          `${namespace} also has values in partitions, which are not listed. Add --all-partitions, or --partition NAME.`,
        )
      if (listed === options.limit) {
        const others = (['partition', 'prefix', 'to'] as const).flatMap((name) =>
          options[name] === undefined ? [] : [` --${name} ${shellWord(options[name])}`],
        )
        if (options.allPartitions) others.push(' --all-partitions')
        if (options.withoutPartition) others.push(' --without-partition')
        if (options.confirmed) others.push(' --confirmed')
        if (options.early) others.push(' --early')
        if (options.skipUnreadable) others.push(' --skip-unreadable')
        context.output.note(`To continue: \`cipherlog list ${namespace}${others.join('')} --cursor ${cursor}\``)
      }
      const [first] = unreadable.values()
      if (first !== undefined)
        gaps.add(
          `The list leaves out ${counted(unreadable.size, 'value')} that this client cannot open. The first has the error ${first.code}: ${first.message}`,
        )
      if (gaps.size > 0 && options.skipUnreadable !== true) {
        const message = `${[...gaps].join(' ')} To accept an incomplete list, add --skip-unreadable.`
        throw new CipherlogError('ERR_LIST_INCOMPLETE', message, { details: { unreadable: unreadable.size } })
      }
      for (const message of gaps) context.output.warn(message)
      if (options.strict && hasPartitions) throw new CommandEnded(exitCodes.refused)
    })

  withoutPartition(withPartition(program.command('history')))
    .summary('print the versions of a name, or the amounts of a sum')
    .description('print all versions of a name (kv), or all contributions to a cell (counter), newest first')
    .argument('<namespace>', 'the namespace')
    .argument('<name>', `the name of the value or cell; '' is the default cell`)
    .option('--until <position>', 'only versions up to this position, such as 17.0')
    .option('--limit <n>', 'print at most this many versions', count)
    .onClosedPipe('stop')
    .handle(async (context, namespace: string, name: string, options: HistoryOptions) => {
      const { limit } = options
      await withReadOnlyLog(context, async (log) => {
        const until = await longPosition(log, options.until)
        if ((await log.view.find(({ registry }) => registry.namespace(namespace)))?.machine === 'counter') {
          if (options.partition !== undefined)
            throw new UsageError(`--partition is for a kv, and ${namespace} is a counter.`)
          for await (const contribution of log.counter(namespace).contributions({ cell: name, until, limit })) {
            const { amount, problem } = contribution
            context.output.result(contribution, historyLine(contribution, String(amount ?? `(not opened: ${problem})`)))
          }
          return
        }
        for await (const version of kvOf(log, namespace, options).history(name, { until, limit })) {
          context.output.result(version, formatVersion(version))
        }
      })
    })
}

async function* entriesOf(
  log: Cipherlog,
  namespace: string,
  options: ListOptions,
  { onProblem, onNameClosed, onPartitions }: Listeners,
): AsyncGenerator<Entry> {
  const { prefix, from, to, limit, namesOnly, allPartitions, partition, confirmed } = options
  const after = options.cursor
  const machine = (await log.view.find(({ registry }) => registry.namespace(namespace)))?.machine
  if (machine === 'counter' || machine === 'vector') {
    const wrong = (['partition', 'from', 'to', 'confirmed', 'early'] as const).find(
      (name) => options[name] !== undefined,
    )
    if (wrong !== undefined) throw new UsageError(`--${wrong} is for a kv, and ${namespace} is a ${machine}.`)
    if (allPartitions || options.withoutPartition)
      throw new UsageError(`Only a kv has partitions, and ${namespace} is a ${machine}.`)
    yield* sumsOf(log, namespace, machine, { prefix, limit, after, namesOnly, onProblem, onNameClosed })
    return
  }
  if (machine === undefined) requireMachine(log, namespace, 'kv')
  if (namesOnly)
    throw new UsageError('--names-only is for sums. The name of a value is sealed together with the value.')
  if (allPartitions && partition !== undefined) throw new UsageError('Give --partition or --all-partitions, not both.')
  const kv = kvOf(log, namespace, options)
  const range = {
    prefix,
    from,
    to,
    limit,
    after,
    confirmed,
    early: options.early && ('quorum' as const),
    onProblem,
  }
  const isStated = allPartitions || options.withoutPartition || partition !== undefined
  if (!isStated && log.view.current.registry.declarationOf(namespace)?.partitions)
    throw new UsageError(`${namespace} has partitions. Give --partition, --all-partitions or --without-partition.`)
  const entries = isStated ? kv.list({ ...range, allPartitions }) : outsidePartitions(kv, range, onPartitions)
  for await (const entry of entries) {
    const inPartition = allPartitions && entry.partition !== undefined ? `[${onOneLine(entry.partition)}] ` : ''
    yield { entry, text: `${inPartition}${onOneLine(entry.name)} = ${onOneLine(formatValue(entry.value))}` }
  }
}

/**
 * The names outside any partition. The whole namespace is listed until the first name in a partition shows that there are
 * some. Both lists have the same order, so the narrower one continues after the last name.
 */
async function* outsidePartitions(kv: Kv, range: RangeOptions, onPartitions: () => void): AsyncGenerator<Listed> {
  let left = range.limit ?? Infinity
  let { after } = range
  // The wider list would take the cursor of a partition.
  if (after !== undefined) await kv.page({ after, limit: 1, onProblem: () => undefined })
  for await (const entry of kv.list({ ...range, allPartitions: true })) {
    if (entry.partition !== undefined) {
      onPartitions()
      yield* kv.list({ ...range, after, limit: left })
      return
    }
    yield entry
    after = entry.cursor
    left--
  }
}

async function* sumsOf(
  log: Cipherlog,
  namespace: string,
  machine: 'counter' | 'vector',
  {
    prefix,
    limit,
    after,
    onProblem,
    onNameClosed,
    namesOnly,
  }: CellListOptions & Pick<Listeners, 'onNameClosed'> & { readonly namesOnly: boolean | undefined },
): AsyncGenerator<Entry> {
  const textOf = ({ name, unnamed }: { readonly name: string; readonly unnamed?: true }): string =>
    unnamed ? `(unnamed) ${name}` : name === '' ? `(${namespace} itself)` : onOneLine(name)
  if (namesOnly) {
    for await (const entry of log[machine](namespace).list({ prefix, limit, after, onProblem })) {
      if (entry.unnamed) onNameClosed()
      yield { entry, text: textOf(entry) }
    }
    return
  }
  const all = { prefix, limit, after, onProblem, values: true } as const
  if (machine === 'counter') {
    for await (const { value: sum, ...entry } of log.counter(namespace).list(all)) {
      yield { entry: { ...entry, sum }, text: `${textOf(entry)} = ${sum}` }
    }
    return
  }
  for await (const { values: sum, ...entry } of log.vector(namespace).list(all)) {
    yield { entry: { ...entry, sum }, text: `${textOf(entry)} = [${sum.join(', ')}]` }
  }
}

function formatVersion(version: Version): string {
  const { op, value, problem } = version
  const text = problem !== undefined ? `(not opened: ${problem})` : op === 'delete' ? '(deleted)' : formatValue(value!)
  const said = attributionLabels(version)
  return historyLine(version, said.length === 0 ? text : `${text}  (${said.join(', ')})`)
}

function historyLine(entry: Version | Contribution, text: string): string {
  const { label, revoked } = 'writer' in entry ? entry.writer : {}
  const writer = [
    toHex(entry.client).slice(0, 8),
    ...(label === undefined ? [] : [JSON.stringify(label)]),
    ...(revoked === undefined ? [] : [`(revoked: ${JSON.stringify(revoked.reason)})`]),
  ].join(' ')
  return [new Date(entry.logTime).toISOString(), shortPosition(entry.position), writer, text].map(onOneLine).join('  ')
}

/** A word as a POSIX shell reads it. */
function shellWord(text: string): string {
  return /^[\w./:@%+=-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`
}

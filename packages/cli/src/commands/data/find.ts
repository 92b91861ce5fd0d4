/** `cipherlog find`: looks records up by their fields. */
import type { Kv } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { lookupTypes, parseLookupValue, possibleTypesOf, type LookupType } from '@cipherlog/common/lookup-values'
import { Option } from 'commander'
import { collect, integer, oneOf } from '../../arguments/arguments.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { withReadOnlyLog } from '../../session/session.ts'
import { formatValue, onOneLine } from '../../terminal/format-value.ts'
import { kvOf, withoutPartition, withPartition, type PartitionOptions } from './partition.ts'

/** Combinations of types that are tried: all of them for four fields. */
const combinationsMax = 81

interface FindOptions extends PartitionOptions {
  readonly text?: true
  readonly type?: readonly string[]
  readonly confirmed?: true
  readonly limit?: number
  readonly cursor?: string
}

export function addFind(program: CliCommand): void {
  withoutPartition(withPartition(program.command('find')))
    .summary('print the records that have a value in an index (kv)')
    .description(
      'print the records that have a value in an index (kv). Each record is verified, but without --confirmed a replica could omit one',
    )
    .argument('<namespace>', 'the namespace')
    .argument('<index>', 'the name of the index')
    .argument('<value...>', 'one value for each field of the index: a number, true, false, or text')
    .option('--text', 'look for text, even if a value looks like a number')
    .addOption(
      new Option(
        '--type <type>',
        'how to read a value: json (default), text, date, or bytes in hex; give one for each value',
      )
        .argParser(collect)
        .conflicts('text'),
    )
    .option('--confirmed', 'a quorum of replicas must sign that no record is missing')
    .option(
      '--limit <n>',
      'print at most this many records, and a cursor for the rest',
      integer(1, Number.MAX_SAFE_INTEGER),
    )
    .option('--cursor <cursor>', 'continue an earlier lookup, at the cursor that it printed')
    .onClosedPipe('stop')
    .handle((context, namespace: string, index: string, texts: string[], options: FindOptions) =>
      withReadOnlyLog(context, (log) => printFound(context, kvOf(log, namespace, options), index, texts, options)),
    )
}

async function printFound(
  { output }: Context,
  kv: Kv,
  index: string,
  texts: string[],
  options: FindOptions,
): Promise<void> {
  const { confirmed, limit, cursor: after } = options
  const fields = (await kv.indexes()).find(({ name }) => name === index)?.fields ?? texts
  if (fields.length !== texts.length) {
    throw new UsageError(
      `Give one value for each field of the index ${index}: ${fields.join(', ')}. Quote a value with spaces.`,
    )
  }
  const types =
    options.type?.map((type) => oneOf(type, lookupTypes, 'type')) ?? texts.map(() => (options.text ? 'text' : 'json'))
  if (types.length !== texts.length) throw new UsageError('Give --type once for each value, in their order.')
  const valuesAs = (each: readonly LookupType[]) => texts.map((text, i) => parseLookupValue(text, each[i]!))
  let [count, cursor] = [0, '']
  for await (const found of kv.find(index, valuesAs(types), { confirmed, limit, after })) {
    output.result(found, `${onOneLine(found.name)} = ${onOneLine(formatValue(found.value))}`)
    cursor = found.cursor
    count++
  }
  if (count === limit) output.note(`To continue, repeat the command with --cursor ${cursor}`)
  if (after !== undefined) return
  // A file of CSV gives text where a program would write a number, and dates and bytes are printed as text.
  const others = (options.text ?? options.type) === undefined ? otherTypesOf(texts) : []
  for (const other of others.slice(0, combinationsMax)) {
    if ((await kv.findPage(index, valuesAs(other), { limit: 1, confirmed })).entries.length === 0) continue
    const isText = valuesAs(other).every((value, i) => value === texts[i])
    const option = isText ? '--text' : other.map((type) => `--type ${type}`).join(' ')
    const hint = `${count === 0 ? 'The' : 'Other'} records have ${texts.join(' ')} as ${isText ? 'text' : other.join(', ')}; add ${option} to find them.`
    if (count === 0) throw new UsageError(hint)
    return output.warn(hint)
  }
  if (count > 0) return
  const untried = others.length > combinationsMax ? ' If a value is text, a date or bytes, say so with --type.' : ''
  output.note(`No record has this value.${untried}`)
}

/** The other ways to read the texts. */
function otherTypesOf(texts: readonly string[]): LookupType[][] {
  return texts
    .map(possibleTypesOf)
    .reduce<LookupType[][]>((begun, types) => begun.flatMap((each) => types.map((type) => [...each, type])), [[]])
    .slice(1)
}

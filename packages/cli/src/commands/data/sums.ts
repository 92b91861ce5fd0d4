/** `cipherlog add | read`: sums that only readers can open. */
import type { Cipherlog } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { longPosition, shortPosition } from '@cipherlog/common/positions'
import { CipherlogError } from '@cipherlog/core'
import { amount, collect, numbers } from '../../arguments/arguments.ts'
import { requireMachine } from '../../session/lookups.ts'
import type { CliCommand } from '../../session/context.ts'
import type { Output } from '../../terminal/output.ts'
import { progressBar } from '../../terminal/progress-bar.ts'
import { withLog } from '../../session/session.ts'
import { declarationIn } from '../statistics/declared.ts'
import { printReading } from '../statistics/print-reading.ts'
import { keyOf, withIdempotencyKey, write, type WriteOptions } from './write-receipt.ts'

interface CellOptions extends WriteOptions {
  readonly cell?: string
  readonly hideSign?: true
  readonly at?: string
}

interface ReadOptions {
  readonly cell?: readonly string[]
  readonly at?: string
  readonly schema?: string
  readonly by?: readonly string[]
}

export function addSums(program: CliCommand): void {
  withIdempotencyKey(program.command('add'))
    .summary('add to an encrypted sum (counter, vector)')
    .description('add an encrypted amount to a counter, with a proof of its range, or add a vector')
    .argument('<namespace>', 'the namespace')
    .argument('<amount>', 'a whole number such as 1999, or -1999 for a refund; or a vector such as [1,2,3]')
    .option('--cell <name>', 'the cell to add to; servers do not see its name')
    .option('--hide-sign', 'hide from servers whether the amount may be negative')
    .option('--receipt <file>', 'wait for the receipt, and write it to this file and its bundle to FILE.bundle')
    .handle(async (context, namespace: string, text: string, options: CellOptions) => {
      const vector = text.trim().startsWith('[') ? numbers(text) : undefined
      const value = vector === undefined ? amount(text) : 0n
      if (vector !== undefined && options.hideSign)
        context.output.warn('--hide-sign has no effect, because a vector never shows its signs.')
      const cell = { ...keyOf(options), ...(options.cell === undefined ? {} : { cell: options.cell }) }
      await write(context, options, (log) => {
        requireMachine(log, namespace, vector === undefined ? 'counter' : 'vector')
        return vector === undefined
          ? log
              .counter(namespace)
              .add(value, { ...cell, hideSign: options.hideSign === true, onProgress: showProving(context.output) })
          : log.vector(namespace).add(vector, cell)
      })
    })

  program
    .command('read')
    .description('verify, decrypt and print a sum (counter, vector), or statistics')
    .argument('<namespace>', 'the namespace')
    .option('--cell <name>', 'the cell to read; for statistics it is repeatable, and the default is all cells', collect)
    .option('--at <position>', 'counter: the sum as it was at this position, such as 17.0')
    .option('--schema <file>', 'statistics: the module that declares them')
    .option('--by <field>', 'statistics: divide the rows by the categories of this field; repeatable', collect)
    .onClosedPipe('stop')
    .handle(async (context, namespace: string, { cell: cells, at, schema, by = [] }: ReadOptions) => {
      if (schema !== undefined) {
        const declaration = await declarationIn(schema, namespace)
        if (declaration === undefined) throw new UsageError(`--schema is for statistics, and ${namespace} holds none.`)
        return printReading(context, { namespace, declaration, cells, by })
      }
      const [cell, second] = new Set(cells)
      if (second !== undefined)
        throw new UsageError('--cell takes one value, unless --schema names statistics. Give it once.')
      const reading = await withLog(context, (log) => readSum(log, namespace, { cell, at }, context.output))
      if (reading === undefined) {
        const what = cell === undefined ? `${namespace} without a cell` : `the cell ${cell} of ${namespace}`
        throw new CipherlogError(
          'ERR_NOT_FOUND',
          `Nothing was added to ${what} ${at === undefined ? 'yet' : `up to ${at}`}. Name a cell with --cell; \`cipherlog list ${namespace}\` shows them.`,
        )
      }
      const { sum, count, position, treeSize } = reading
      context.output.result(reading, Array.isArray(sum) ? `[${sum.join(', ')}]` : String(sum))
      context.output.note(
        `The sum of ${count} contribution${count === 1 ? '' : 's'} as of ${shortPosition(at ?? position)}, proven by a checkpoint of ${treeSize} leaves.`,
      )
    })
}

async function readSum(log: Cipherlog, namespace: string, { cell, at }: CellOptions, output: Output) {
  const named = cell === undefined ? {} : { cell }
  const definition = log.view.current.registry.namespace(namespace)
  if (definition?.machine === 'vector') {
    if (at !== undefined) throw new UsageError(`--at is for a counter, and ${namespace} is a vector.`)
    const reading = await log.vector(namespace).read(named)
    if (reading === undefined) return undefined
    const { values, ...rest } = reading
    return { sum: values, ...rest }
  }
  if (definition?.machine === 'kv' || definition?.machine === 'log') {
    const how =
      definition.machine === 'kv'
        ? 'read a value with `cipherlog get`'
        : 'read it with `cipherlog watch` or `cipherlog log`'
    throw new UsageError(`${namespace} is a ${definition.machine} and holds no sum; ${how}.`)
  }
  requireMachine(log, namespace, 'counter')
  const onProgress = (share: number): void =>
    output.progress(`Searching ${progressBar(Math.round(share * 100), 100, 0)} %`)
  const reading = await log.counter(namespace).read({ ...named, at: await longPosition(log, at), onProgress })
  if (reading === undefined) return undefined
  const { value, ...rest } = reading
  return { sum: value, ...rest }
}

const stages = {
  queued: 'Proving: waiting',
  witness: 'Proving: witness',
  proving: 'Proving',
  checked: 'Sending',
} as const

function showProving(output: Output): (stage: keyof typeof stages) => void {
  return (stage) => output.progress(`${stages[stage]} …`)
}

/** `cipherlog erase`: a name or a subject is forgotten, and every replica signs when its disk has forgotten it too. */
import { resolve } from 'node:path'
import type { Cipherlog, ErasureStatus, LogStatus } from '@cipherlog/client'
import { errorCode } from '@cipherlog/core'
import { Option, type Command } from 'commander'
import { confirm } from '../../terminal/confirm.ts'
import { formatErasures, hiddenOf, parseErasures } from '../../restore/erasure-list.ts'
import { listNodes } from '../../cluster/layout.ts'
import { CommandEnded, contextOf, type Context, type Io } from '../../context.ts'
import { parseDuration } from '../../arguments/units.ts'
import { longPosition, shortPosition } from '../../arguments/positions.ts'
import { exitCodes, UsageError } from '../../exit-codes.ts'
import { readText, writeNew } from '../../files.ts'
import type { Output } from '../../terminal/output.ts'
import { withLog, withReadOnlyLog } from '../../session.ts'
import { table } from '../../terminal/table.ts'
import { partitionOf, withPartition, type PartitionOptions } from './partition.ts'

interface EraseOptions extends PartitionOptions {
  readonly subject?: string
  readonly list?: string
  readonly export?: string
  readonly from?: string
  readonly status?: readonly string[]
  readonly timeout: number
  readonly yes?: boolean
}

/** What no erasure reaches. It is said before the question, because a person decides then. */
const outOfReach =
  'This cannot be undone. Copies elsewhere stay: older backups, exported files, and what readers have kept.'

export function addErase(program: Command, io: Io): void {
  withPartition(program.command('erase'))
    .description('erase all values that a name ever had (kv), or everything under a subject, on every replica')
    .argument('[namespace]')
    .argument('[name]')
    .option('--subject <subject>', 'everything that was written with this --subject, in all namespaces')
    .option('--list <file>', 'all that is on a list which --export has written')
    .option('--export <file>', 'erase nothing: write the list of all erasures, for a restore from an older backup')
    .option('--from <folder>', 'with --export: a backup, or the folder of a node; default: the nodes here')
    .option('--status <position...>', 'ask again which replicas are done; an earlier run printed the positions')
    .addOption(
      new Option('--timeout <duration>', 'how long to wait for the replicas; 0s does not wait')
        .argParser(parseDuration)
        .default(60_000, '60s'),
    )
    .option('--yes', 'do not ask')
    .action(
      async (namespace: string | undefined, name: string | undefined, options: EraseOptions, command: Command) => {
        const context = contextOf(command, io)
        const { subject, list, status, timeout, yes = false, export: exported, from } = options
        if ([name, subject, list, status, exported].filter((each) => each !== undefined).length !== 1)
          throw new UsageError('Give a namespace and a name, or --subject, --list, --status or --export. See --help.')
        if (exported !== undefined) {
          await exportErasures(context, exported, from)
          return
        }
        if (status !== undefined) {
          await withReadOnlyLog(context, async (log) => {
            const positions = await Promise.all(status.map((position) => longPosition(log, position)))
            await waitFor(context, log, positions, timeout)
          })
          return
        }
        const listed = list === undefined ? undefined : hiddenOf(parseErasures(await readText(list)))
        context.output.note(outOfReach)
        const one = subject === undefined ? `${name} in ${namespace}` : `everything about ${subject}`
        const what = listed === undefined ? one : `all that ${list} names`
        if (!yes && !(await confirm(context, `Erase ${what}?`)))
          throw new UsageError('Nothing was erased. To erase without a question, add --yes.')
        await withLog(context, async (log) => {
          if (name !== undefined) requireNames(log, namespace!)
          const kv = name === undefined ? undefined : log.kv(namespace!, partitionOf(options))
          const wasStored = await kv?.get(name!).then((read) => read !== undefined, withoutReading)
          const done =
            listed !== undefined
              ? await log.lowLevel.eraseBlinded(listed)
              : subject !== undefined
                ? await log.eraseSubject(subject)
                : [await kv!.erase(name!)]
          if (wasStored === false) context.output.note(nothingStored(name!, namespace!))
          else {
            context.output.note(`Nobody is given ${what} any more. The replicas remove it from their disks now.`)
            if (subject !== undefined) context.output.note(aboutSpelling)
          }
          const positions = done.map(({ position }) => position)
          await waitFor(context, log, positions, timeout, wasStored === undefined ? {} : { wasStored })
        })
      },
    )
}

/** Replicas know subjects only as hashes, and take an erasure of any. */
const aboutSpelling =
  'Replicas cannot say whether there was anything. Make sure that the subject is spelled as when it was written.'

const nothingStored = (name: string, namespace: string): string =>
  `Nothing is stored under ${name} in ${namespace}: make sure that it is spelled right. If the name was deleted, its old values are erased now.`

/** @throws UsageError if the namespace exists, and has no names. */
function requireNames({ view }: Cipherlog, namespace: string): void {
  const machine = view.current.registry.namespace(namespace)?.machine
  if (machine === undefined || machine === 'kv') return
  throw new UsageError(
    machine === 'log'
      ? `${namespace} is a log, whose records are erased by their subject: \`cipherlog erase --subject SUBJECT\``
      : `${namespace} is a ${machine}, and only names of a kv can be erased.`,
  )
}

/** Who may erase need not be able to read. */
function withoutReading(error: unknown): true | undefined {
  const code = errorCode(error)
  if (code === 'ERR_KEY_MISSING' || code === 'ERR_OPEN_FAILED') return true
  if (code === 'ERR_POLICY_READ') return undefined
  throw error
}

/** The nodes may run: their trails are only read. */
async function exportErasures({ directory, output }: Context, file: string, from: string | undefined): Promise<void> {
  const { erasedBySource } = await import('../../restore/erased-since.ts')
  const folders = from === undefined ? (await listNodes(directory)).map((node) => node.dataDirectory) : [resolve(from)]
  if (folders.length === 0)
    throw new UsageError('There is no node here. Say --from with a backup, or with the folder of a node.')
  const found = await Promise.all(folders.map((folder) => erasedBySource(folder, () => 0)))
  const known = found.filter((each) => each !== undefined)
  if (known.length === 0) throw new UsageError(`There is no trail that can be read in ${folders.join(', ')}.`)
  const text = formatErasures(known.flat())
  await writeNew(file, text)
  const count = text.split('\n').length - 1
  output.result({ file, erasures: count }, `Wrote ${count} erasures to ${file}.`)
}

async function waitFor(
  { output }: Context,
  log: Cipherlog,
  positions: readonly string[],
  timeoutMs: number,
  found: { readonly wasStored?: boolean } = {},
): Promise<void> {
  let status = await log.erasureStatus(positions)
  try {
    if (!status.isDone && timeoutMs > 0) {
      const onProgress = (now: ErasureStatus): void => {
        status = now
        output.progress(now.replicas.map((replica) => `${replica.replica.slice(0, 8)} ${stateOf(replica)}`).join('   '))
      }
      status = await log.untilErased(positions, { timeoutMs, onProgress })
    }
  } catch (error) {
    if (errorCode(error) !== 'ERR_TIMEOUT') throw error
  }
  output.progress(undefined)
  if (status.replicas.some(({ step }) => step === 'earlier logs')) output.note(aboutEarlierLogs(await log.status()))
  showErased(output, { positions, ...found, ...status }, timeoutMs > 0)
}

/** Nodes outside a group can have the logs before it, so an erasure may wait for a node that its table does not show. */
export function aboutEarlierLogs({ replicas }: Pick<LogStatus, 'replicas'>): string {
  const peers = replicas.flatMap(({ status }) => status?.peers ?? [])
  const names = peers
    .filter(({ connected }) => !connected)
    .map(({ peerId, apiAddress }) => `${peerId.slice(0, 8)} (${apiAddress})`)
  return names.length === 0
    ? 'The records are also in logs from before a split or merge. Those are cleared about a minute after their end.'
    : `The records are also in logs from before this group, which every node has to clear. Start node ${[...new Set(names)].join(', ')}.`
}

/** @throws CommandEnded with the exit code of what is not done yet, if somebody has waited for it. */
export function showErased(
  output: Output,
  status: ErasureStatus & { readonly positions: readonly string[] },
  hasWaited: boolean,
): void {
  const rows = status.replicas.map((replica) => [replica.replica.slice(0, 8), stateOf(replica)])
  output.result(status, table(['replica', 'erased'], rows))
  if (status.isDone) return
  output.note(
    `Some replicas are not done. Ask again: \`cipherlog erase --status ${status.positions.map(shortPosition).join(' ')}\``,
  )
  if (hasWaited) throw new CommandEnded(exitCodes.unavailable)
}

function stateOf({ isDone, step, share }: ErasureStatus['replicas'][number]): string {
  if (isDone) return 'yes, signed'
  if (step === 'answer') return 'no answer'
  return share === undefined ? `waits for ${step}` : `trail ${Math.floor(share * 100)} %`
}

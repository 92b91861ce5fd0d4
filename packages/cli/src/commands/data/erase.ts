/** `cipherlog erase`: erases a name, a subject or a partition, and waits until every replica has signed that its disk is clear. */
import { membersAmong } from '@cipherlog/api/members'
import type { Cipherlog, ErasureStatus, LogStatus, PartitionCount } from '@cipherlog/client'
import type { HistoryTarget } from '@cipherlog/client/has-history'
import { findFormerFolders } from '@cipherlog/cluster/members/former-nodes'
import { exitCodes, UsageError } from '@cipherlog/common/exit-codes'
import { longPosition, shortPosition } from '@cipherlog/common/positions'
import { shown } from '@cipherlog/common/shown-path'
import { parseDuration } from '@cipherlog/common/units'
import { CipherlogError, errorCode, spellDuration } from '@cipherlog/core'
import { Option } from 'commander'
import { confirm } from '../../session/confirm.ts'
import { noteCluster } from '../../session/chosen-cluster.ts'
import { CommandEnded, type CliCommand, type Context } from '../../session/context.ts'
import { lacksHistory } from '../../session/lookups.ts'
import type { Output } from '../../terminal/output.ts'
import { withLog, withReadOnlyLog } from '../../session/session.ts'
import { table } from '../../terminal/table.ts'
import { kvOf, withoutPartition, withPartition, type PartitionOptions } from './partition.ts'

export interface ErasureOptions extends PartitionOptions {
  readonly timeout: number
  readonly yes?: boolean
  readonly allowEmpty?: boolean
}

interface EraseOptions extends ErasureOptions {
  readonly subject?: string
  readonly wholePartition?: string
  readonly namespaces?: readonly string[]
  readonly dryRun?: boolean
  readonly list?: string
  readonly export?: string
  readonly from?: string
  readonly status?: readonly string[]
}

const aboutErasing = `
The exit code is 69 while a replica has not confirmed the erasure. It is 1 if the
name or the partition has never had data, often because --partition is missing.

--list skips the erasures that the log has, and repeats no revocation. Each
erasure that it repeats also removes later writes to its name or subject.
`

/** The limits of an erasure. They are shown before the prompt, so that the user can weigh them. */
const outOfReach =
  'This cannot be undone. Copies elsewhere stay: older backups, exported files, and what readers have kept.'

/** A few lines, so that the counts stay on the screen. */
const namespacesShownMax = 20

export function addErase(program: CliCommand): void {
  const erase = withoutPartition(withPartition(program.command('erase')))
    .summary('permanently erase a name, a subject or a partition')
    .description(
      'erase all values that a name ever had (kv), or all data of a subject or a partition, from every replica',
    )
    .argument('[namespace]', 'the namespace of the name')
    .argument('[name]', 'the name to erase')
    .option(
      '--subject <subject>',
      'erase everything that was written with this subject, in all partitions of --namespaces, or of all namespaces',
    )
    .option('--whole-partition <name>', 'erase all records and files of this partition, such as a tenant')
    .option(
      '--namespaces <name...>',
      'with --subject or --whole-partition: the log and kv namespaces in which it is erased',
    )
    .option('--dry-run', 'with --whole-partition: erase nothing, but count the records')
    .option('--list <file>', 'repeat the erasures that the log lacks, from a list that --export wrote')
    .option(
      '--export <file>',
      'erase nothing, but write the list of all erasures and revocations, for a restore from an older backup',
    )
    .option('--from <folder>', 'with --export: read a backup or the folder of a node; default: the local nodes')
    .option('--status <position...>', 'show the progress of earlier erasures, by the positions that they printed')
    .addHelpText('after', aboutErasing)
  withErasureOptions(erase).handle(
    async (context, namespace: string | undefined, name: string | undefined, options: EraseOptions) => {
      const { subject, wholePartition, list, status, timeout, export: exported, from } = options
      if ([name, subject, wholePartition, list, status, exported].filter((each) => each !== undefined).length !== 1)
        throw new UsageError(
          'Give a namespace and a name, or --subject, --whole-partition, --list, --status or --export. See --help.',
        )
      if (from === undefined) await noteCluster(context)
      if (name !== undefined) return eraseName(context, namespace!, name, options)
      if (subject !== undefined) return eraseSubject(context, subject, options)
      if (wholePartition !== undefined) return erasePartition(context, wholePartition, options)
      if (list !== undefined) return eraseList(context, list, options)
      if (exported !== undefined) return exportErasures(context, exported, from)
      await withReadOnlyLog(context, async (log) => {
        const positions = await Promise.all(status!.map((position) => longPosition(log, position)))
        await waitForErasure(context, log, positions, timeout)
      })
    },
  )
}

async function eraseName(context: Context, namespace: string, name: string, options: EraseOptions): Promise<void> {
  const what = `${name} in ${namespace}`
  await confirmErasure(context, what, options.yes)
  await withLog(context, async (log) => {
    requireNames(log, namespace)
    const kv = kvOf(log, namespace, options)
    const wasStored = await kv.get(name).then((read) => read !== undefined, withoutReading)
    const { position } = await kv.erase(name)
    if (wasStored !== true)
      await requireHistory(
        log,
        [{ namespace, partition: options.partition, name }],
        options,
        nothingStored(what, options),
      )
    if (wasStored !== false) context.output.note(`${what} ${isBeingRemoved}`)
    await waitForErasure(context, log, [position], options.timeout, wasStored === undefined ? {} : { wasStored })
  })
}

async function eraseSubject(context: Context, subject: string, options: EraseOptions): Promise<void> {
  const where = options.namespaces?.join(', ') ?? 'all namespaces'
  await confirmErasure(context, `everything about ${subject}, in all partitions of ${where}`, options.yes)
  await withLog(context, async (log) => {
    const done = await log.eraseSubject(subject, { namespaces: options.namespaces })
    const namespaces = [...new Set(done.flatMap((each) => each.namespaces))]
    context.output.note(`The data of ${subject} in ${where} ${isBeingRemoved}`)
    context.output.note(aboutSpelling)
    await waitForErasure(context, log, positionsOf(done), options.timeout, { namespaces })
  })
}

async function eraseList(context: Context, list: string, { yes, timeout }: EraseOptions): Promise<void> {
  const { readList } = await import('@cipherlog/recovery/restore/changes-since')
  const { blindedWithinScope } = await import('@cipherlog/recovery/restore/erasure-scope')
  const { findLackingErasures } = await import('@cipherlog/recovery/restore/lacking-erasures')
  const changes = await readList(list)
  await withLog(context, async (log) => {
    const { lacking, skipped, doubts, positions } = await findLackingErasures(log, context.directory, changes)
    if (lacking.length === 0) {
      context.output.note(`The log has every erasure of ${list}, so nothing is erased again.`)
      return waitForErasure(context, log, positions, timeout, { skipped })
    }
    const later = doubts === 0 ? '' : `, and any later writes to ${doubts} of them`
    await confirmErasure(
      context,
      `the names, subjects and partitions of ${list} whose erasure the log lacks${later}`,
      yes,
    )
    const done = await log.lowLevel.eraseBlinded(blindedWithinScope(lacking, log.view.current.registry))
    context.output.note(`The data of the list ${list} ${isBeingRemoved}`)
    await waitForErasure(context, log, [...positions, ...positionsOf(done)], timeout, { skipped })
  })
}

async function erasePartition(context: Context, partition: string, options: EraseOptions): Promise<void> {
  const { namespaces, dryRun = false, yes, timeout } = options
  const { output } = context
  if (partition === '') throw new UsageError('--whole-partition is empty. Give the name of the partition.')
  if (namespaces === undefined)
    throw new UsageError('Name the namespaces of the partition, as in --namespaces activity attachments.')
  await withLog(context, async (log) => {
    await showOtherNamespaces(output, log, namespaces)
    for (const name of namespaces) {
      const term = log.view.current.registry.namespace(name)?.permanentMs
      const until = term && `until its newest event is ${spellDuration(term)} old`
      if (until) output.warn(`${name} is a permanent log, so the partition cannot be erased there ${until}.`)
    }
    let counts: PartitionCount[] | undefined
    try {
      counts = await log.countPartition(partition, { namespaces })
      showCounts(output, log, partition, counts, dryRun)
    } catch (error) {
      // A record that all nodes have lost must be erasable.
      if (dryRun || errorCode(error) !== 'ERR_UNAVAILABLE') throw error
      output.warn(`The records cannot be counted. ${(error as Error).message}`)
    }
    if (dryRun) return output.note('Nothing was erased.')
    await confirmErasure(context, `the whole partition ${partition} in ${namespaces.join(', ')}`, yes)
    const done = await log.erasePartition(partition, { namespaces }).catch((error: unknown) => {
      if (errorCode(error) !== 'ERR_REJECTED_PERMANENT')
        output.note('The partition may be partly erased. Run the same command again to finish it.')
      throw error
    })
    const where = namespaces.join(', ')
    if (counts !== undefined && areEmpty(counts)) {
      const missed = `The partition ${partition} has never had data in ${where}. Check its spelling, and the namespaces.`
      await requireHistory(
        log,
        namespaces.map((namespace) => ({ namespace, partition })),
        options,
        missed,
      )
    } else output.note(`The partition ${partition} in ${where} ${isBeingRemoved}`)
    await waitForErasure(context, log, positionsOf(done), timeout, { counts })
  })
}

const positionsOf = (done: readonly { readonly position: string }[]): string[] => done.map(({ position }) => position)

/**
 * Follows the erasure, so that the search cannot delay it.
 * @throws CipherlogError `ERR_NOT_FOUND` if the erasure has missed its data.
 */
export async function requireHistory(
  log: Cipherlog,
  targets: readonly HistoryTarget[],
  { allowEmpty }: ErasureOptions,
  missed: string,
): Promise<void> {
  if (allowEmpty === true || !(await lacksHistory(log, targets))) return
  const message = `The erasure was sent, but has erased nothing. ${missed} To accept a target without data, add --allow-empty.`
  throw new CipherlogError('ERR_NOT_FOUND', message)
}

function showCounts(
  output: Output,
  { cluster }: Cipherlog,
  partition: string,
  counts: readonly PartitionCount[],
  isResult: boolean,
): void {
  const rows = counts.map(({ namespace, records, uploads }) => [namespace, String(records), String(uploads)])
  const text = table(['namespace', 'records', 'uploads'], rows)
  if (isResult && areEmpty(counts))
    output.warn(`Nothing is stored in the partition ${partition}. Unless it is erased already, check its spelling.`)
  if (isResult) output.result({ cluster, partition, counts }, text)
  else output.note(text)
}

const areEmpty = (counts: readonly PartitionCount[]): boolean =>
  counts.every(({ records, uploads }) => records + uploads === 0)

/** The replicas sign just the same if the user has forgotten a namespace. */
async function showOtherNamespaces(output: Output, { view }: Cipherlog, named: readonly string[]): Promise<void> {
  const { namespacesWithPartitions } = await import('@cipherlog/registry')
  const others = namespacesWithPartitions(view.current.registry).filter((name) => !named.includes(name))
  if (others.length === 0) return
  const first = others.slice(0, namespacesShownMax).join(', ')
  const rest = others.length > namespacesShownMax ? ` and ${others.length - namespacesShownMax} more` : ''
  output.warn(`The partition keeps any records in the namespaces that you have not named: ${first}${rest}.`)
}

export function withErasureOptions(command: CliCommand): CliCommand {
  return command
    .addOption(
      new Option('--timeout <duration>', 'how long to wait for the replicas; 0s does not wait')
        .argParser(parseDuration)
        .default(60_000, '60s'),
    )
    .option('--allow-empty', 'end with 0 even if the name or the partition has never had data')
    .option('--yes', 'do not ask for confirmation')
}

/** @throws UsageError unless the user agrees. */
export async function confirmErasure(context: Context, what: string, yes = false): Promise<void> {
  await noteCluster(context)
  context.output.note(outOfReach)
  if (!yes && !(await confirm(context, `Erase ${what}?`)))
    throw new UsageError('Nothing was erased. To erase without a question, add --yes.')
}

const isBeingRemoved = 'can no longer be read. The replicas are now removing it from their disks.'

/** Replicas know subjects only as hashes, and accept the erasure of an unknown one. */
const aboutSpelling =
  'Replicas cannot tell whether the subject had any data. Make sure that the subject is spelled as when it was written.'

const nothingStored = (what: string, options: PartitionOptions): string =>
  `Nothing was ever stored under ${what}${inPartition(options)} To erase a file, run \`cipherlog files erase\`.`

/** Ends the sentence about a name without history, and says what to check. */
export const inPartition = ({ partition }: PartitionOptions): string =>
  partition === undefined
    ? ' outside partitions. Check its spelling, or name its partition with --partition.'
    : `, in the partition ${partition}. Check the spelling of both.`

/** @throws UsageError if the namespace exists, and has no names. */
function requireNames({ view }: Cipherlog, namespace: string): void {
  const machine = view.current.registry.namespace(namespace)?.machine
  if (machine === undefined || machine === 'kv') return
  throw new UsageError(
    machine === 'log'
      ? `${namespace} is a log, whose records are erased by their subject: \`cipherlog erase --subject SUBJECT\`, or with --whole-partition.`
      : `${namespace} is a ${machine}, and only names of a kv can be erased.`,
  )
}

/** A client may have the right to erase without being able to read, and a value that all nodes have lost must be erasable. */
function withoutReading(error: unknown): true | undefined {
  const code = errorCode(error)
  if (code === 'ERR_KEY_MISSING' || code === 'ERR_OPEN_FAILED') return true
  if (code === 'ERR_POLICY_READ' || code === 'ERR_UNAVAILABLE') return undefined
  throw error
}

async function exportErasures({ directory, output }: Context, file: string, from: string | undefined): Promise<void> {
  const { writeErasureList } = await import('@cipherlog/recovery/restore/export-erasures')
  const { count, newestAt } = await writeErasureList(directory, file, from)
  const newest = new Date(newestAt).toISOString()
  output.result({ file, erasures: count, newestLeafAt: newest }, `Wrote ${count} erasures to ${file}.`)
  output.note('The list also has the revocations, which a restore repeats.')
  output.note(
    `The newest leaf in ${from ?? 'these nodes'} is from ${newest}. If something was erased or revoked later, export from a newer source too.`,
  )
}

export async function waitForErasure(
  { output, directory }: Context,
  log: Cipherlog,
  positions: readonly string[],
  timeoutMs: number,
  found: {
    readonly wasStored?: boolean
    readonly counts?: readonly PartitionCount[] | undefined
    readonly namespaces?: readonly string[]
    readonly skipped?: number
  } = {},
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
  const former = await findFormerFolders(directory)
  const copies = former.length === 0 ? {} : { former, isDone: false }
  showErased(output, { cluster: log.cluster, positions, ...found, ...status, ...copies }, timeoutMs > 0)
}

/** Nodes outside a group may hold its predecessors, so the note names each node that is down. */
export function aboutEarlierLogs({ replicas }: Pick<LogStatus, 'replicas'>): string {
  const peers = replicas.flatMap(({ status }) => membersAmong(status?.peers ?? []))
  const names = peers
    .filter(({ connected }) => !connected)
    .map(({ peerId, apiAddress }) => `${peerId.slice(0, 8)} (${apiAddress})`)
  return names.length === 0
    ? 'The records are also in logs from before a split or merge. Those are cleared about a minute after their end.'
    : `The records are also in logs from before this group, which every node has to clear. Start node ${[...new Set(names)].join(', ')}.`
}

/** @throws CommandEnded with exit code 69 if the command has waited and a replica or a former node may still have the data. */
export function showErased(
  output: Output,
  status: ErasureStatus & {
    readonly cluster?: Uint8Array
    readonly positions: readonly string[]
    readonly former?: readonly string[]
  },
  hasWaited: boolean,
): void {
  // A node answers once for each of its groups, and is done when all of them are.
  const rows = [...Map.groupBy(status.replicas, ({ replica }) => replica)].map(([replica, answers]) => [
    replica.slice(0, 8),
    stateOf(answers.find(({ isDone }) => !isDone) ?? answers[0]!),
  ])
  const former = (status.former ?? []).map((folder) => [shown(folder), 'may hold a copy'])
  output.result(status, table(['replica', 'erased'], [...rows, ...former]))
  if (status.isDone) return
  if (former.length > 0)
    output.note('No erasure reaches the files of former nodes. Delete them with `cipherlog cluster delete-former`.')
  if (status.replicas.some(({ step }) => step === 'copy'))
    output.note(
      'A node that may hold a copy deletes it when it runs, and one that is joining the group signs when its move has ended. If it is gone for good, destroy its disk and run `cipherlog cluster remove`.',
    )
  if (status.replicas.some(({ isDone }) => !isDone))
    output.note(
      `Some replicas have not finished. Check again with \`cipherlog erase --status ${status.positions.map(shortPosition).join(' ')}\``,
    )
  if (hasWaited) throw new CommandEnded(exitCodes.unavailable)
}

function stateOf({ isDone, step, share }: ErasureStatus['replicas'][number]): string {
  if (isDone) return 'yes, signed'
  if (step === 'copy') return 'may hold a copy'
  if (step === 'answer') return 'no answer'
  return share === undefined ? `waits for ${step}` : `trail ${Math.floor(share * 100)} %`
}

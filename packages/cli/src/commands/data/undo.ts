/** `cipherlog undo`: gives the names that were written in a period, such as by a bad import, their earlier values. */
import type { UndoOptions, UndoPlan, UndoProgress } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { parseInstant } from '@cipherlog/common/units'
import { CipherlogError, counted, toHex } from '@cipherlog/core'
import { collect, noteTimes, oneOf } from '../../arguments/arguments.ts'
import { noteCluster } from '../../session/chosen-cluster.ts'
import { confirm } from '../../session/confirm.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { pastClientNamed } from '../../session/lookups.ts'
import { withLog } from '../../session/session.ts'
import { onOneLine } from '../../terminal/format-value.ts'
import type { Output } from '../../terminal/output.ts'
import { showSteps } from '../../terminal/progress-bar.ts'
import { attributionOf, withAttribution } from './attribution.ts'
import { withPartition } from './partition.ts'

interface Flags extends Pick<
  UndoOptions,
  'since' | 'until' | 'partition' | 'later' | 'skipMissing' | 'skipFiles' | 'dryRun' | 'by' | 'reason'
> {
  readonly client?: readonly string[]
  readonly yes?: true
}

export function addUndo(program: CliCommand): void {
  const instant = (text: string): number => parseInstant(text)
  withAttribution(withPartition(program.command('undo')))
    .summary('undo the writes of a period, such as a bad import')
    .description(
      'give each name that was written in a period its earlier value, and delete the added ones (kv). If the command is interrupted, run it again',
    )
    .argument('<namespace>', 'the namespace')
    .requiredOption('--since <time>', 'a time before the first write, such as 2026-12-24T18:00Z', instant)
    .requiredOption('--until <time>', 'a time after the last write', instant)
    .option('--client <client>', 'undo only the writes of this client, by its id or label; may be repeated', collect)
    .option('--later <keep|overwrite>', 'decide about names that were written again afterwards', (text) =>
      oneOf(text, ['keep', 'overwrite'], 'choice'),
    )
    .option('--skip-missing', 'leave the names whose earlier values are no longer kept, or cannot be opened')
    .option('--skip-files', 'leave the files that were written or deleted, which an undo cannot revert, and list them')
    .option('--dry-run', 'make every check and list the changes, but change nothing')
    .option('--yes', 'do not ask for confirmation')
    .handle(undo)
}

async function undo(context: Context, namespace: string, flags: Flags): Promise<void> {
  const { output } = context
  const { since, until, partition, later, skipMissing, skipFiles, dryRun = false } = flags
  await noteCluster(context)
  noteTimes(output, { since, until })
  const onPlan = async (plan: UndoPlan): Promise<void> => {
    if (dryRun || flags.yes === true || plan.changes.length === 0) return
    const work = `In ${namespace}, the undo would ${summaryOf(plan)}.`
    if (!(await confirm(context, `${work} Go on?`)))
      throw new UsageError(`${work} Nothing was changed. To undo without a question, add --yes.`)
  }
  const clients =
    flags.client &&
    (await Promise.all(flags.client.map((text) => pastClientNamed(context, text)))).map((id) => toHex(id))
  const plan = await withLog(context, (log) => {
    const [signal, onProgress] = [context.stopSignal(), progressOf(output)]
    const options = {
      since,
      until,
      partition,
      clients,
      later,
      skipMissing,
      skipFiles,
      dryRun,
      onPlan,
      onProgress,
      signal,
      ...attributionOf(flags),
    }
    return log.undo(namespace, options).catch((error: unknown) => {
      throw signal.aborted
        ? new CipherlogError('ERR_CANCELED', 'Interrupted. The same command continues the undo.')
        : error
    })
  })
  const nameOf = (each: { readonly name?: string; readonly partition?: string }): string =>
    onOneLine(`${each.partition === undefined ? '' : `[${each.partition}] `}${each.name ?? '(unknown name)'}`)
  const lines = [
    ...(dryRun ? plan.changes.map((each) => `${each.action.padEnd(7)}  ${nameOf(each)}`) : []),
    ...plan.left.map((each) => `leave    ${nameOf(each)}, which ${each.message}`),
    dryRun
      ? `Nothing was changed. The undo would ${summaryOf(plan)}.`
      : `Undone: ${summaryOf(plan, 'restored', 'deleted')}.`,
    ...(plan.unchanged > 0 ? [`Names that needed no change: ${plan.unchanged}.`] : []),
  ]
  output.result({ namespace, dryRun, ...plan }, lines.join('\n'))
}

function summaryOf({ changes }: UndoPlan, restore = 'restore', remove = 'delete'): string {
  const deleted = changes.filter(({ action }) => action === 'delete').length
  return `${restore} ${counted(changes.length - deleted, 'name')}, and ${remove} ${deleted}`
}

function progressOf(output: Output): (progress: UndoProgress) => void {
  const show = showSteps(output)
  return ({ step, done, total }) => {
    if (total !== undefined) show({ step, done, total })
    else if (done % 100 === 0) output.progress(`${done} ${step} read`)
  }
}

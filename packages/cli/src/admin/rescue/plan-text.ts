/** Shows the plan of a rescue, and refuses one with gaps. */
import type { RescuePlan } from '@cipherlog/audit/rescue'
import { CipherlogError, counted } from '@cipherlog/core'
import type { Output } from '../../terminal/output.ts'
import { table } from '../../terminal/table.ts'

const timeText = (ms: number): string => new Date(ms).toISOString()

/** The plan for `--json`. */
export function planSummary({ logs, covers, added, gaps, rescue }: RescuePlan) {
  const current = logs.filter(({ isOlder }) => !isOlder)
  return {
    logs: current.map(({ checkpoint: _, isOlder: __, ...log }) => log),
    covers,
    added,
    gaps,
    rules: rescue?.rules,
  }
}

/**
 * @param accepted - the gaps that the operator has accepted before, or `all`.
 * @throws CipherlogError `ERR_BACKUP_GAPS`
 */
export function reviewPlan(output: Output, plan: RescuePlan, accepted: 'all' | readonly string[]): void {
  const { logs, covers, added, gaps, rules } = planSummary(plan)
  const rows = logs
    .filter(({ serves }, i) => serves || i === 0)
    .map(({ group, source = 'none', time, held, cosigned, lost }, i) => [
      i === 0 ? 'root log' : group,
      source,
      timeText(time),
      ...[held, held - cosigned, lost].map(String),
    ])
  output.progress(undefined)
  output.note(table(['log', 'source', 'complete until', 'leaves', 'not cosigned', 'known to be lost'], rows))
  output.note(`The backup covers the time from ${timeText(covers.from)} to ${timeText(covers.to)}.`)
  if (added.keyEvents + added.transactions + added.erasures > 0) {
    output.note(
      `The rescue takes ${counted(added.keyEvents, 'key event')} from groups, finishes ${counted(added.transactions, 'transaction')}, and repeats ${counted(added.erasures, 'erasure')}.`,
    )
  }
  if (rules !== undefined)
    output.note(
      `The restored cluster follows rules ${rules}, so its nodes, clients and auditors need Cipherlog 0.3.0 or newer.`,
    )
  if (accepted !== 'all' && gaps.some((gap) => !accepted.includes(gap))) {
    const message = `The data cannot be made whole. ${gaps.join(' ')} Use a further node or another backup, or accept the loss with --force.`
    throw new CipherlogError('ERR_BACKUP_GAPS', message, { details: { gaps } })
  }
  for (const gap of gaps) output.warn(gap)
  if (gaps.length > 0)
    output.warn('After the restore, no index answers until you run `cipherlog indexes check NAMESPACE --repair`.')
}

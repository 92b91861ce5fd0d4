/**
 * Presents the plan of a rescue, and refuses one with gaps that the operator has not accepted (docs/operating/restore.md "If something
 * cannot be made whole").
 *
 * Two kinds of gap go beyond that page. If no source has a change of cosigners or operators, or the restore of a group, each log ends before
 * that change. Missing wrapped keys fail even with `--force`, as does any part of a leaf, other than a value, from before an earlier restore.
 */
import type { RescuePlan } from '../rescued-logs/index.ts'
import { CipherlogError } from '@cipherlog/core'
import type { Display } from '../display.ts'

export type PlanSummary = ReturnType<typeof planSummary>

/** The plan for `--json`. */
export function planSummary({ logs, covers, added, gaps, lostValues, holes, rescue }: RescuePlan) {
  const current = logs.filter(({ isOlder }) => !isOlder)
  return {
    logs: current.map(({ checkpoint: _, isOlder: __, ...log }) => log),
    covers,
    added,
    gaps,
    lostValues,
    holes,
    rules: rescue?.rules,
  }
}

/**
 * @param accepted - the gaps that the operator has accepted before, or `all`.
 * @throws CipherlogError `ERR_BACKUP_GAPS`
 */
export function reviewPlan({ output, showPlan }: Display, plan: RescuePlan, accepted: 'all' | readonly string[]): void {
  const { gaps, holes } = plan
  showPlan(plan)
  if (accepted !== 'all' && gaps.some((gap) => !accepted.includes(gap))) {
    const message = `The data cannot be made whole. ${gaps.join(' ')} Use a further node or another backup, or accept the loss with --force.`
    throw new CipherlogError('ERR_BACKUP_GAPS', message, { details: { gaps } })
  }
  for (const gap of gaps) output.warn(gap)
  if (holes.length > 0)
    output.warn(
      'Audits, proven readers and views stop at a lost value until you give them its position with --accept-loss.',
    )
  if (plan.rescue?.hasGaps !== undefined)
    output.warn('After the restore, no index answers until you run `cipherlog indexes check NAMESPACE --repair`.')
}

/** Shows the plan of a rescue. */
import { counted } from '@cipherlog/core'
import { planSummary } from '@cipherlog/recovery/rescue/review-plan'
import type { RescuePlan } from '@cipherlog/recovery/rescued-logs'
import type { Output } from './output.ts'
import { table } from './table.ts'

const timeText = (ms: number): string => new Date(ms).toISOString()

export function showPlan(output: Output, plan: RescuePlan): void {
  const { logs, covers, added, lostValues, holes, rules } = planSummary(plan)
  const lostIn = (origin: string): number =>
    lostValues.filter((value) => value.origin === origin).length +
    holes.filter(({ position }) => position.startsWith(`${origin}#`)).length
  const rows = logs
    .filter(({ serves }, i) => serves || i === 0)
    .map(({ origin, group, source = 'none', time, held, cosigned, lost }, i) => [
      i === 0 ? 'root log' : group,
      source,
      timeText(time),
      ...[held, held - cosigned, lost + lostIn(origin)].map(String),
    ])
  output.progress(undefined)
  output.note(table(['log', 'source', 'complete until', 'leaves', 'not cosigned', 'known to be lost'], rows))
  output.note(`The backup covers the time from ${timeText(covers.from)} to ${timeText(covers.to)}.`)
  if (added.keyEvents + added.transactions > 0) {
    output.note(
      `The restore takes ${counted(added.keyEvents, 'key event')} from groups, and finishes ${counted(added.transactions, 'transaction')}.`,
    )
  }
  for (const [i, { group, base }] of logs.entries()) {
    if (base === undefined) continue
    const log = i === 0 ? 'The root log' : `Group ${group}`
    output.note(`${log} begins at a base of ${base.size} leaves, signed by ${base.signers.join(', ')}.`)
  }
  if (logs.some(({ base }) => base?.signers.length === 1))
    output.warn(
      'A base is signed by a lone node. If its host also wrote the backup, that host alone can have falsified the state.',
    )
  if (rules !== undefined) output.note(`The restored cluster follows rules ${rules}.`)
}

/** The operations that only histories have. history.ts draws their arguments, because each depends on the steps before it. */
import type { Operation } from '../operations/operation.ts'
import type { Scene } from '../scene.ts'
import { sleep } from '../world/sleep.ts'
import { backUpSeries, exportErasures, rotBackup } from './backing-up.ts'
import { recoverCluster, recoverGroup } from './restoring.ts'

const runs = {
  backUpSeries,
  exportErasures,
  rotBackup,
  recoverCluster,
  recoverGroup,
}

export const recoverySteps: Readonly<Record<string, Pick<Operation, 'kind' | 'run'>>> = Object.fromEntries(
  Object.entries(runs).map(([name, run]) => [name, { kind: 'alone', run }]),
)

/** Records the end of a step as a time to which a restore can go back. */
export async function recordMoment({ shelf, model, history }: Scene): Promise<void> {
  // No write shares the millisecond of this time.
  await sleep(5)
  shelf.moments.push({ time: Date.now(), state: model.backup(), history: { ...history } })
  await sleep(5)
}

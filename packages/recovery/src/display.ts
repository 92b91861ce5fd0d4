/** The caller of a backup or a restore shows its progress and its plan. Nothing that it shows decides anything. */
import type { RescuePlan } from './rescued-logs/index.ts'
import type { Reporter } from '@cipherlog/common/reporter'

export interface Display {
  readonly output: Reporter
  readonly showPlan: (plan: RescuePlan) => void
  /** Begins to show work of several steps. */
  readonly showSteps: () => (progress: { readonly step: string; readonly done: number; readonly total: number }) => void
  /** Begins to show work of one step. */
  readonly showBar: () => (done: number, total: number) => void
}

/** Shows the progress and the plans of backups and restores. */
import type { Display } from '@cipherlog/recovery/display'
import type { Output } from './output.ts'
import { showPlan } from './plan-text.ts'
import { progressBar, showSteps } from './progress-bar.ts'

export function displayOn(output: Output): Display {
  return {
    output,
    showPlan: (plan) => showPlan(output, plan),
    showSteps: () => showSteps(output),
    showBar() {
      const start = performance.now()
      return (done, total) => output.progress(progressBar(done, total, performance.now() - start))
    },
  }
}

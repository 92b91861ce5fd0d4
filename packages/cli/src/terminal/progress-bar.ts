/** A progress bar in text, for work with a known end. */
import { formatSize } from '@cipherlog/common/units'
import type { Output } from './output.ts'

/** `████░░ 40/100, about 3 s left`. @param elapsedMs - since the start. The remaining time is estimated from it. */
export function progressBar(
  done: number,
  total: number,
  elapsedMs: number,
  width = 28,
  amount: (count: number) => string = String,
): string {
  const share = total === 0 ? 1 : Math.min(1, Math.max(0, done) / total)
  const filled = Math.round(share * width)
  return `${'█'.repeat(filled)}${'░'.repeat(width - filled)} ${amount(done)}/${amount(total)}${timeLeft(done, total, elapsedMs)}`
}

function timeLeft(done: number, total: number, elapsedMs: number): string {
  // The first second is too short for an estimate.
  if (done <= 0 || done >= total || elapsedMs < 1000) return ''
  const seconds = Math.ceil(((elapsedMs / done) * (total - done)) / 1000)
  if (seconds > 2 * 86_400) return `, about ${Math.round(seconds / 86_400)} days left`
  if (seconds > 2 * 3600) return `, about ${Math.round(seconds / 3600)} hours left`
  return seconds < 60 ? `, about ${seconds} s left` : `, about ${Math.ceil(seconds / 60)} min left`
}

/** One bar for each step, because their speeds differ. The step `file` counts bytes, and a pipe has no total. */
export function showSteps(output: Output): (progress: { step: string; done: number; total: number }) => void {
  let [current, start, shownAt] = ['', 0, 0]
  return ({ step, done, total }) => {
    const now = performance.now()
    if (step !== current) [current, start, shownAt] = [step, now, 0]
    if (now - shownAt < 100) return
    shownAt = now
    const text =
      step !== 'file'
        ? progressBar(done, total, now - start)
        : total === 0
          ? formatSize(done)
          : progressBar(done, total, now - start, undefined, formatSize)
    output.progress(`${step.padEnd(6)} ${text}`)
  }
}

/** Lets hours pass between real processes. Nodes load this module first, and take the shift from their environment. */
const [now, monotonic] = [Date.now, performance.now.bind(performance)]
const variable = 'MODEL_CLOCK_SHIFT_MS'
let shiftMs = Number(process.env[variable] ?? 0)

Date.now = () => now() + shiftMs
performance.now = () => monotonic() + shiftMs

/** Moves the clocks of this process, and those of the processes that it starts from now on. */
export function shiftClocks(ms: number): void {
  // A monotonic clock never shows a negative time.
  shiftMs = Math.max(0, shiftMs + ms)
  process.env[variable] = String(shiftMs)
}

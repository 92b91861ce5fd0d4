// Moves the time of day of a process by RELEASED_CLOCK_SHIFT_MS. Timers and monotonic clocks stay as they are.
import processes from 'node:child_process'
import { syncBuiltinESMExports } from 'node:module'

const shift = Number(process.env.RELEASED_CLOCK_SHIFT_MS ?? 0)
if (shift !== 0) {
  const Real = Date
  const realNow = Real.now
  Real.now = () => realNow() + shift
  globalThis.Date = new Proxy(Real, {
    construct: (target, args, made) => Reflect.construct(target, args.length === 0 ? [Real.now()] : args, made),
  })

  // A local node inherits only a few variables, and needs the same clock as its clients.
  const { spawn } = processes
  const { NODE_OPTIONS, RELEASED_CLOCK_SHIFT_MS } = process.env
  processes.spawn = (...args) =>
    spawn(
      ...args.map((each) =>
        each?.env ? { ...each, env: { ...each.env, NODE_OPTIONS, RELEASED_CLOCK_SHIFT_MS } } : each,
      ),
    )
  syncBuiltinESMExports()
}

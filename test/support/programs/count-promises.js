// Loaded with --import: counts the promises of the process, and tells the count to whoever connects to the socket that
// PROMISE_COUNT_SOCKET names. A caller that sends "stop" stops the clocks and timers of the process, until one sends "go".
// Answering creates no promise.
import { createServer } from 'node:net'
import { promiseHooks } from 'node:v8'
import { isMainThread } from 'node:worker_threads'

if (isMainThread) {
  let count = 0
  promiseHooks.onInit(() => count++)

  const real = { setTimeout, clearTimeout, setInterval, now: Date.now, monotonic: performance.now.bind(performance) }
  /** The clocks' readings while they are stopped. */
  let stopped
  let stoppedMs = 0
  /** Timers that became due while the clocks were stopped. */
  const due = new Map()
  Date.now = () => stopped?.now ?? real.now()
  performance.now = () => (stopped?.monotonic ?? real.monotonic()) - stoppedMs
  globalThis.setTimeout = (run, ms, ...args) => {
    const timer = real.setTimeout(() => (stopped ? due.set(timer, () => run(...args)) : run(...args)), ms)
    return timer
  }
  globalThis.setInterval = (run, ms, ...args) => real.setInterval(() => stopped || run(...args), ms)
  globalThis.clearTimeout = (timer) => {
    due.delete(timer)
    real.clearTimeout(timer)
  }

  const commands = {
    count() {},
    stop() {
      stopped = { now: real.now(), monotonic: real.monotonic() }
    },
    go() {
      stoppedMs += real.monotonic() - stopped.monotonic
      stopped = undefined
      for (const run of due.values()) run()
      due.clear()
    },
  }
  createServer((socket) =>
    socket.once('data', (command) => {
      commands[String(command)]()
      socket.end(String(count))
    }),
  )
    .listen(process.env.PROMISE_COUNT_SOCKET)
    .unref()
}

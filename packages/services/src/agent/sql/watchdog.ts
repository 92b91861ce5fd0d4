/**
 * A thread in the process of the agent's view. It kills the process if a statement takes too much memory, or if the agent has
 * died. The main thread notices neither while SQLite runs.
 */
import { workerData } from 'node:worker_threads'

const { agentPid, limitMiB } = workerData as { readonly agentPid: number; readonly limitMiB: Int32Array }
const lookMs = 20

for (;;) {
  // The limit is 0 between statements.
  const limit = Atomics.load(limitMiB, 0)
  if (limit > 0 && (process.ppid !== agentPid || process.memoryUsage.rss() > limit * 2 ** 20))
    process.kill(process.pid, 'SIGKILL')
  Atomics.wait(limitMiB, 0, limit, limit === 0 ? Infinity : lookMs)
}

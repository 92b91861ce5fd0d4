/**
 * The thread that starts the engine's thread, and reports its end. A caller that waits for an answer gets no events, and a thread
 * that runs out of memory cannot report that itself.
 */
import { Worker, workerData } from 'node:worker_threads'
import type { EngineThreadData } from './engine-thread.ts'

/**
 * The deepest recursion that QuickJS limits takes less than 8 MiB. Others are bounded by its heap, with a small frame for each
 * object. Pages that are never touched cost no memory.
 */
const stackSizeMb = 128
/** Holds the largest outcome that fits into QuickJS. Node's default follows the memory of the host. */
const maxOldGenerationSizeMb = 1024

const { calls, loads, answered, ended } = workerData as EngineThreadData
// The sources end in .ts, the built package in .js.
const file = import.meta.url.endsWith('.ts') ? './engine-thread.ts' : './engine-thread.js'
new Worker(new URL(file, import.meta.url), {
  name: 'cipherlog-machines',
  resourceLimits: { stackSizeMb, maxOldGenerationSizeMb },
  workerData: { calls, loads, answered, ended } satisfies EngineThreadData,
  transferList: [calls, loads],
})

// An error of that thread ends this one too.
process.once('exit', () => {
  Atomics.store(ended, 0, 1)
  Atomics.add(answered, 0, 1)
  Atomics.notify(answered, 0)
})

#!/usr/bin/env -S node --max-semi-space-size=32
// Plain JavaScript, so that an old Node can say what is wrong instead of failing to parse.
import process from 'node:process'
import { setFlagsFromString } from 'node:v8'

if (parseInt(process.versions.node) < 26) {
  console.error(
    `cipherlog-node needs Node 26 or newer, this is ${process.version}; run it with a newer Node. \`npm install node@26\` in your project gives npx one.`,
  )
  process.exit(70)
}

// Before anything is allocated. V8 frees small arrays on a thread that contends with ours for the allocator, and moves
// what lives as long as a request into the old heap: without these a command takes a fifth more CPU. The size of the
// young heap, which is worth as much, can only be set on the command line.
setFlagsFromString('--no-concurrent-array-buffer-sweeping')
setFlagsFromString('--no-allocation-site-pretenuring')
// Buffers count like the rest of the heap. By default every 64 MB of buffers, a few dozen vectors on their way through
// a node, start a collection: those took a third of all CPU.
setFlagsFromString('--external-memory-accounted-in-global-limit')
// The heap is collected when it has grown by this much. src/host/config/memory-budget.ts reckons with this figure.
setFlagsFromString('--heap-growing-percent=60')
await import('../src/main.ts')

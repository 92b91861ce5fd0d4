/** `npm run test:quick`: the unit tests that need no processes, sockets or simulations. `npm test` runs them too. */
import { defineConfig } from 'vitest/config'
import { patienceMs } from './packages/testkit/src/eventually.ts'

export default defineConfig({
  test: {
    include: [
      'packages/{api,audit,core,crypto,format,machine,merkle,placement,raft,registry,web}/src/**/*.test.ts',
      'packages/client/src/{keys,merging,model,operator,read,transport,values,verify}/*.test.ts',
    ],
    // These start a process.
    exclude: ['packages/{audit/src/browser,core/src/bounded-cache,raft/src/log}.test.ts'],
    experimental: { viteModuleRunner: false },
    isolate: false,
    maxWorkers: 2,
    testTimeout: 180_000,
    hookTimeout: 120_000,
    expect: { poll: { timeout: patienceMs } },
  },
})

/** With `node --import`, imitates a disk that is full or hangs from the signal SIGUSR2 on. `BENCH_DISK` says which. */
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { isMainThread } from 'node:worker_threads'

if (isMainThread) {
  const { statfs } = fs.promises
  process.once('SIGUSR2', () => {
    if (process.env['BENCH_DISK'] === 'hangs') Object.assign(fs, { fdatasync: () => {} })
    else Object.assign(fs.promises, { statfs: async (path: string) => ({ ...(await statfs(path)), bavail: 0 }) })
    syncBuiltinESMExports()
  })
}

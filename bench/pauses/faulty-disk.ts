/** With `node --import`, imitates a disk that is full or hangs from the signal SIGUSR2 on. `BENCH_DISK` says which. */
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { isMainThread } from 'node:worker_threads'

if (isMainThread) {
  const [{ statfs }, { write }] = [fs.promises, fs]
  // The log is opened for synchronous writes, so it needs no sync. Standard output and error go on.
  const hangingWrite = (fd: number, ...rest: unknown[]): unknown => fd > 2 || Reflect.apply(write, fs, [fd, ...rest])
  process.once('SIGUSR2', () => {
    if (process.env['BENCH_DISK'] === 'hangs') Object.assign(fs, { write: hangingWrite, fdatasync: () => {} })
    else Object.assign(fs.promises, { statfs: async (path: string) => ({ ...(await statfs(path)), bavail: 0 }) })
    syncBuiltinESMExports()
  })
}

/** Decides when the nodes of a bench take a snapshot, by the limit on their log. */
import { readFile, writeFile } from 'node:fs/promises'
import type { SealedCluster } from './sealed.ts'

/** With this limit on its log, a node requests no snapshot. */
export const logBytesUnlimited: number = 2 ** 40

/** Returns a function that sets `log_bytes_max` on the running nodes. A log beyond that limit causes a snapshot. */
export async function logLimiter({ nodes, pids }: SealedCluster): Promise<(bytes: number) => Promise<void>> {
  const configs = await Promise.all(nodes.map(({ configFile }) => readFile(configFile, 'utf8')))
  return async (bytes) => {
    for (const [at, { configFile }] of nodes.entries()) {
      await writeFile(configFile, `${configs[at]!}\n[storage]\nlog_bytes_max = ${bytes}\n`)
      process.kill(pids[at]!, 'SIGHUP')
    }
  }
}

/** The two ways to run nodes: in this process on virtual time, or each in a process of its own. */
import { join } from 'node:path'
import { logTail, startNodeProcess, type NodeFiles } from '@cipherlog/cluster'
import { createLogger, loadConfig, startNode } from '@cipherlog/server'
import type { VirtualTime } from './virtual-time.ts'

export interface Node {
  readonly apiUrl: string
  stop(): Promise<void>
  /** Kills a process. A node on virtual time stops gracefully: the simulator covers what a crash does to its disk. */
  crash(): Promise<void>
}

export type Ending = 'stop' | 'crash'

export interface Host {
  readonly isVirtual: boolean
  /** @param onFailure - called if the node ends by itself. */
  start(files: NodeFiles, onFailure: (error: unknown) => void): Promise<Node>
  /** Moves all clocks ahead. Nodes in processes of their own must be stopped first. */
  jump(ms: number): void
  /** Prepares for a new run on a cluster that was stopped at this time. */
  begin(now: number): void
}

export const machinesFolder: string = join(import.meta.dirname, '../machines')
// Commands that replay a log, and nodes in processes of their own, take the folder from this process.
process.env['CIPHERLOG_MACHINES_DIR'] = machinesFolder

/** Short files of the write-ahead log and few heartbeats make runs cheaper. */
const settings = {
  CIPHERLOG_STORAGE_LOG_BYTES_MAX: String(4 * 1024 * 1024),
  CIPHERLOG_TUNING_TICK_MS: '200',
  CIPHERLOG_MACHINES_DIR: machinesFolder,
}

export function virtualHost(time: VirtualTime, isVerbose: boolean): Host {
  return {
    isVirtual: true,
    async start({ configFile }, onFailure) {
      const { config } = await loadConfig({ file: configFile, env: settings, flags: {} })
      const write = (line: string): void => {
        if (isVerbose) console.log(line.trimEnd())
        // A client may hide such a fault by asking again.
        if (line.includes('"level":"error"')) onFailure(new Error(`A node reports a fault: ${line.slice(0, 700)}`))
      }
      const logger = createLogger({ level: isVerbose ? 'info' : 'error', pretty: false, destination: { write } })
      const node = await startNode(config, { logger, onFatal: onFailure })
      return { apiUrl: node.apiUrl, stop: node.stop, crash: node.stop }
    },
    jump: time.jump,
    begin: time.reset,
  }
}

export async function realHost(): Promise<Host> {
  const clock = import.meta.resolve('./shifted-clock.ts')
  const caches = import.meta.resolve('./small-caches.ts')
  const { shiftClocks } = await import('./shifted-clock.ts')
  process.env['NODE_OPTIONS'] = `${process.env['NODE_OPTIONS'] ?? ''} --import=${clock} --import=${caches}`
  const pids = new Set<number>()
  process.on('exit', () => pids.forEach((pid) => process.kill(pid, 'SIGKILL')))
  return {
    isVirtual: false,
    async start(files, onFailure) {
      const node = await startNodeProcess(files)
      let isExpected = false
      pids.add(node.pid)
      void node.exited.then(async (how) => {
        pids.delete(node.pid)
        if (!isExpected)
          onFailure(new Error(`Node ${files.number} ended with ${how}: ${(await logTail(files, 1)).join()}`))
      })
      return {
        apiUrl: node.apiUrl,
        stop: () => ((isExpected = true), node.stop()),
        crash: () => ((isExpected = true), node.kill()),
      }
    },
    jump: shiftClocks,
    begin: (now) => shiftClocks(now - Date.now()),
  }
}

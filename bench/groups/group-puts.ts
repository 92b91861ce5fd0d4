/** One window of puts on a cluster, with the CPU time that it takes. */
import { systemRandom } from '@cipherlog/core'
import type { Cipherlog, Done } from '@cipherlog/client'
import { closedLoop, type CallFigures } from '../closed-loop.ts'
import { cpuSecondsOf, ownCpuSeconds } from '../cpu.ts'
import { valueBytes } from '../load.ts'
import { namespace } from '../sealed.ts'

export interface PutWindow extends Pick<CallFigures, 'callsPerSecond' | 'p50Ms' | 'p99Ms'> {
  readonly putsPerBundle: number
  /** CPU per put: of all nodes, of the busiest one, and of the nodes and the client. */
  readonly nodeMicros: number
  readonly busiestMicros: number
  readonly allMicros: number
}

/** @param prefix - makes the names of this window new. */
export async function putWindow(
  { log, pids }: { readonly log: Cipherlog; readonly pids: readonly number[] },
  callers: number,
  prefix: string,
  ms: number,
): Promise<PutWindow> {
  const kv = log.kv(namespace)
  const value = systemRandom.bytes(valueBytes)
  const cpuOfNodes = () => Promise.all(pids.map((pid) => cpuSecondsOf([pid])))
  // Refreshes the registry now, so that it need not be proven again during the window.
  await log.view.refresh()
  const before = { nodes: await cpuOfNodes(), client: ownCpuSeconds() }
  let newest: Done | undefined
  let bundles = 0
  const figures = await closedLoop({ callers, ms, callsMax: Infinity }, async (n) => {
    newest = await kv.put(`${prefix}-${n}`, value)
    if (newest.command === 0) bundles++
  })
  // The work that nodes do after they have answered counts too.
  await newest!.receipt()
  const { calls, callsPerSecond, p50Ms, p99Ms } = figures
  const each = (await cpuOfNodes()).map((seconds, i) => seconds - before.nodes[i]!)
  const nodes = each.reduce((sum, seconds) => sum + seconds)
  const client = ownCpuSeconds() - before.client
  const perPut = (seconds: number): number => (seconds * 1e6) / calls
  return {
    callsPerSecond,
    p50Ms,
    p99Ms,
    // A bundle that begins with an envelope is not counted. Each group has one of those.
    putsPerBundle: calls / Math.max(1, bundles),
    nodeMicros: perPut(nodes),
    busiestMicros: perPut(Math.max(...each)),
    allMicros: perPut(nodes + client),
  }
}

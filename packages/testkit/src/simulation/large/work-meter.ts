/** Counts the work of each node. Work takes no virtual time, so these counts stand in for it. */
import type { Fleet } from '../world/fleet.ts'
import { SimulatedNetwork } from '../world/simulated-network.ts'

/** The count of all nodes, and that of the node with the most. */
export interface Share {
  readonly total: number
  readonly busiest: number
}

export interface Work {
  /** Requests of clients. */
  readonly requests: Share
  /** Applied Raft entries of all logs. */
  readonly entries: Share
  /** Messages that a node has sent or received, including heartbeats and those of clients. */
  readonly messages: Share
}

export class MeteredNetwork extends SimulatedNetwork {
  onMessage: ((from: string, to: string) => void) | undefined

  override send(...message: Parameters<SimulatedNetwork['send']>): void {
    this.onMessage?.(message[0], message[1])
    super.send(...message)
  }
}

/** The work that is done during `load`. No group may move meanwhile. */
export async function measureWork(fleet: Fleet, network: MeteredNetwork, load: () => Promise<void>): Promise<Work> {
  const nodes = new Map(fleet.living.map(({ name }) => [name, { requests: 0, messages: 0 }]))
  network.onMessage = (from, to) => {
    const [sender, receiver] = [nodes.get(from), nodes.get(to)]
    if (sender !== undefined) sender.messages++
    if (receiver !== undefined) receiver.messages++
    if (sender === undefined && receiver !== undefined) receiver.requests++
  }
  const members = fleet.living.map(({ running }) => running!.groups.members)
  const applied = (): number[] => members.map((ofNode) => sum(ofNode.map(({ ledger }) => ledger.appliedIndex)))
  const before = applied()
  await load()
  network.onMessage = undefined
  return {
    requests: shareOf([...nodes.values()].map(({ requests }) => requests)),
    entries: shareOf(applied().map((count, i) => count - before[i]!)),
    messages: shareOf([...nodes.values()].map(({ messages }) => messages)),
  }
}

const sum = (counts: readonly number[]): number => counts.reduce((a, b) => a + b, 0)

const shareOf = (counts: readonly number[]): Share => ({ total: sum(counts), busiest: Math.max(...counts) })

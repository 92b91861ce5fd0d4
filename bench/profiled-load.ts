/**
 * CPU profiles of all nodes of a cluster and of the client while there is load, and the CPU time that each thread used.
 */
import { relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { cpuSecondsByThread } from './cpu.ts'
import { profileProcess, profileSelf, startInspected, type CallFrame, type CpuProfile } from './inspector.ts'
import type { SealedCluster } from './sealed.ts'

/** For a cluster whose nodes are to be profiled. */
export const inspected = { startWith: () => startInspected } as const

const profilers = /^v8:Prof|Inspector/

export interface ProfiledProcess {
  /** `node 1 leader`, or `client`. */
  readonly name: string
  readonly profile: CpuProfile
  /**
   * Seconds of CPU by name of thread, without those that profile. The profile is of `main`, and knows only how long
   * something took, waiting for a core included.
   */
  readonly threads: ReadonlyMap<string, number>
}

export async function profileLoad(
  cluster: SealedCluster,
  scope: AsyncDisposableStack,
  load: () => Promise<unknown>,
): Promise<ProfiledProcess[]> {
  const names = [...(await namesOfNodes(cluster)), 'client']
  const pids = [...cluster.pids, process.pid]
  const cpu = () => Promise.all(pids.map(cpuSecondsByThread))
  const ends = await Promise.all([...cluster.nodes.map(({ logFile }) => profileProcess(logFile, scope)), profileSelf()])
  const before = await cpu()
  await load()
  const after = await cpu()
  const profiles = await Promise.all(ends.map((end) => end()))
  return names.map((name, i) => {
    const threads = [...after[i]!].map(([thread, all]) => [thread, all - (before[i]!.get(thread) ?? 0)] as const)
    return { name, profile: profiles[i]!, threads: new Map(threads.filter(([thread]) => !profilers.test(thread))) }
  })
}

/** `node 1 leader`, in the order of the cluster's nodes. */
export async function namesOfNodes({ log, nodes }: SealedCluster): Promise<string[]> {
  const { replicas } = await log.status()
  return nodes.map(({ number }, i) => `node ${number} ${replicas[i]?.status?.role ?? 'unknown'}`)
}

/** What V8 calls time in which the thread waited. */
const idle = '(idle)'

/**
 * Shares of a profile's busy time, by the label of the function that ran. A function without a label counts for its
 * nearest caller that has one.
 */
export function sharesOf(
  { nodes, samples = [], timeDeltas = [] }: CpuProfile,
  labelOf: (frame: CallFrame, path: string) => string | undefined,
): Map<string, number> {
  const parents = new Map(nodes.flatMap((node) => (node.children ?? []).map((child) => [child, node] as const)))
  const labels = new Map(
    nodes.map((node) => {
      let label: string | undefined
      for (let at: typeof node | undefined = node; at !== undefined && label === undefined; at = parents.get(at.id)) {
        label = labelOf(at.callFrame, pathOf(at.callFrame))
      }
      return [node.id, node.callFrame.functionName === idle ? undefined : (label ?? 'other')]
    }),
  )
  const sums = new Map<string, number>()
  let busy = 0
  for (const [i, id] of samples.entries()) {
    const label = labels.get(id)
    if (label === undefined) continue
    // A sample stands for the time until the next one.
    const micros = timeDeltas[i + 1] ?? 0
    sums.set(label, (sums.get(label) ?? 0) + micros)
    busy += micros
  }
  return new Map([...sums].map(([label, micros]) => [label, micros / busy]))
}

const root = resolve(import.meta.dirname, '..')

/** The path from the repository's root; `node:…` for Node's own modules, and empty for code that is not JavaScript. */
function pathOf({ url }: CallFrame): string {
  return url.startsWith('file:') ? relative(root, fileURLToPath(url)) : url
}

import { byForm } from '@cipherlog/testkit/long-form'
import { describe, expect, it } from 'vitest'
import type { RaftConfig } from '@cipherlog/raft'
import { Prng } from '../../../../packages/testkit/src/prng.ts'
import type { RaftNetworkCounts } from '../../../../packages/testkit/src/raft/faults.ts'
import { runRaftSeed } from '../../../../packages/testkit/src/raft/seed.ts'

const seedsUpTo = (last: number): number[] => Array.from({ length: last }, (_, i) => i + 1)
/** Seed 81 is the first in which taking a snapshot fails. */
const seeds = byForm([...seedsUpTo(20), 81], seedsUpTo(200))

describe('a simulated Raft cluster', () => {
  it(`keeps every guarantee under ${seeds.length} seeds of faults and membership changes, and recovers`, () => {
    const total: RaftNetworkCounts = {}
    for (const seed of seeds) {
      for (const [name, count] of Object.entries(runTraced(seed))) total[name] = (total[name] ?? 0) + count
    }
    // A kind of event that never happened was not tested.
    for (const [name, count] of Object.entries(total)) expect(count, name).toBeGreaterThan(0)
  })

  it('keeps them if probes leave out large entries', () => {
    for (let seed = 1001; seed <= byForm(1005, 1020); seed++)
      expect(() => runRaftSeed(seed, 'short', { config: { maxProbeBytes: 100 } }), `seed ${seed}`).not.toThrow()
  })

  it('the same seed gives the same run, step by step', () => {
    const trace = (seed: number): string[] => {
      const lines: string[] = []
      runRaftSeed(seed, 'short', { trace: (line) => lines.push(line) })
      return lines
    }
    const first = trace(3)
    expect(first.length).toBeGreaterThan(100)
    expect(trace(3)).toEqual(first)
    expect(trace(4)).not.toEqual(first)
  })
})

const variants: readonly (readonly [string, Partial<RaftConfig>])[] = [
  ['that makes every valid change of membership, as etcd', { confChangeGuard: false, forwardReads: true }],
  ['with leases', { checkQuorum: true, electionTicks: 10, leaseMs: 450, forwardReads: true, caughtUpEntries: 5 }],
  ['that sleeps, with small windows', { quiesceTicks: 15, maxInflightMessages: 2, maxAppendBytes: 200 }],
  ['without pre-vote and check-quorum', { preVote: false, checkQuorum: false, leaseMs: 0, forwardProposals: true }],
]

describe.each(variants)('a cluster %s', (_, config) => {
  it('keeps every guarantee, and recovers', () => {
    for (let seed = 1; seed <= 20; seed++) runRaftSeed(seed, 'short', { config })
  })

  it('continues identically when its cores are replaced by copies restored from dumps', () => {
    const trace = (twins: () => boolean): string[] => {
      const lines: string[] = []
      runRaftSeed(9, 'short', { config, twins, trace: (line) => lines.push(line) })
      return lines
    }
    const random = new Prng(7)
    let replaced = 0
    const twins = trace(() => random.chance(0.3) && ++replaced > 0)
    expect(replaced).toBeGreaterThan(100)
    expect(twins).toEqual(trace(() => false))
  })
})

/** Runs a seed. A failure shows the last events. */
function runTraced(seed: number): RaftNetworkCounts {
  try {
    return runRaftSeed(seed)
  } catch (cause) {
    const lines: string[] = []
    expect(() => runRaftSeed(seed, 'short', { trace: (line) => lines.push(line) })).toThrow()
    throw new Error(`seed ${seed}: ${String(cause)}, after\n${lines.slice(-40).join('\n')}`, { cause })
  }
}

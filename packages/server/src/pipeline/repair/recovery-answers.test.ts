import { toHex } from '@cipherlog/core'
import { fromStoredConfState, group0 } from '@cipherlog/format'
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, describe, expect, it } from 'vitest'
import type { MembershipChange } from '../../replicator.ts'
import { idOf } from '../fixtures/cluster.fixture.ts'
import { answerRecovering } from './recovery-answers.ts'
import type { RecoveryQuestion } from './log-recovery.ts'
import { RaftCluster, type RaftNode } from '../consensus/raft-cluster.fixture.ts'

useScheduler()

const question: RecoveryQuestion = { type: 'doubtQuestion', group: group0, nonce: 1, fromIndex: 1, anyLog: true }
const ids = (...names: readonly string[]) => names.map((name) => toHex(idOf(name))).sort()
const add = (name: string): MembershipChange => ({
  transition: 'auto',
  changes: [{ type: 'addVoter', peer: toHex(idOf(name)) }],
  addresses: [{ peerId: toHex(idOf(name)), api: `https://${name}.example`, peers: `${name}.example:4100` }],
})

describe('an answer to a recovering replica', () => {
  let raft: RaftCluster
  afterEach(() => raft.stop())

  const answerOf = async ({ replicator }: RaftNode, asker: string) => {
    const answer = await answerRecovering(toHex(idOf(asker)), question, replicator, { list: () => [] })
    return answer && { ...fromStoredConfState(answer.header.confState), log: answer.header.log }
  }

  async function run(): Promise<void> {
    for (let tick = 0; tick < 3; tick++) {
      raft.tick()
      await raft.settle()
    }
  }

  it('names the old and new voters while a membership change may be committed, and later only the new ones', async () => {
    raft = await RaftCluster.start(['r1', 'r2', 'r3'])
    const leader = await raft.elect()
    await run()
    const follower = [...raft.nodes.values()].find((node) => node !== leader)!
    const before = await answerOf(follower, leader.name)
    expect(before).toMatchObject({ voters: ids('r1', 'r2', 'r3'), votersOutgoing: [] })

    // Followers have the change, and the leader does not learn that they do.
    raft.deafen(leader.name)
    const changed = leader.replicator.proposeChange(add('r4'))
    await raft.settle()
    const { lastIndex, commitIndex } = follower.replicator.status()
    expect(lastIndex).toBeGreaterThan(commitIndex)
    const meanwhile = await answerOf(follower, leader.name)
    expect(meanwhile).toMatchObject({
      voters: ids('r1', 'r2', 'r3', 'r4'),
      votersOutgoing: ids('r1', 'r2', 'r3'),
    })

    raft.heal()
    await run()
    expect((await changed).outcome).toBe('committed')
    const after = await answerOf(follower, leader.name)
    expect(after).toMatchObject({ voters: ids('r1', 'r2', 'r3', 'r4'), votersOutgoing: [] })
    expect(after?.log?.entries).toHaveLength(follower.replicator.status().lastIndex)
  })

  it('is withheld while the asker may have committed alone, because it may have lost the only copy', async () => {
    raft = await RaftCluster.start(['r1', 'r2'])
    const leader = await raft.elect()
    await run()
    const follower = [...raft.nodes.values()].find((node) => node !== leader)!
    raft.deafen(leader.name)
    const changes = [{ type: 'remove', peer: follower.id }] as const
    void leader.replicator.proposeChange({ transition: 'auto', changes, addresses: [] })
    await raft.settle()
    expect(follower.replicator.possibleConfigurations()).toHaveLength(2)
    expect(await answerOf(follower, leader.name)).toBeUndefined()
    expect(await answerOf(follower, 'r3')).toBeDefined()
  })
})

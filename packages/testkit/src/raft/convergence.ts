/**
 * Checks that a simulated Raft cluster recovers after every fault has ended. It must have one leader, commit a new
 * proposal everywhere, and have equal logs, disks and machines. Nodes that are not members are stopped, as an operator
 * would stop them.
 */
import { invariant } from '@cipherlog/core'
import { holds, lastIndexOf } from './disk.ts'
import type { RaftNetwork } from './network.ts'

/**
 * @param roundsMax - for the new proposal, and again for equal logs
 * @param meanwhile - called every round
 * @throws InvariantViolation if the cluster does not recover in time
 */
export function converge(network: RaftNetwork, roundsMax: number, meanwhile: () => void): void {
  const { checker } = network
  const step = (): void => {
    stopStrangers(network)
    // A quiet group without a leader holds no election before it gets a request.
    if (network.round % 20 === 0) for (const at of network.running) network.read(at)
    meanwhile()
  }
  network.runUntil(() => {
    step()
    return network.leaders.length === 1 && network.wipedVoters.length === 0 && tryProposal(network)
  }, roundsMax)
  network.runUntil(() => {
    step()
    const last = checker.committedIndex
    return network.members.every(({ raft }) => {
      const { lastIndex, commit, durableIndex } = raft!.status
      return lastIndex === last && commit === last && durableIndex === last
    })
  }, roundsMax)
  for (const { disk, state, applied } of network.members) {
    const last = checker.committedIndex
    invariant(lastIndexOf(disk) === last, 'A disk lacks what its node committed')
    for (let index = disk.base.index + 1; index <= last; index++) {
      const isHeld = holds(disk, index, checker.committedTerm(index)!)
      invariant(isHeld, 'A disk holds another entry than was committed', { index })
    }
    invariant(applied === last, 'A machine lags')
    checker.checkState(last, state)
  }
}

/** Stops nodes that are not members. The members ignore them, but they would keep campaigning. */
function stopStrangers(network: RaftNetwork): void {
  const { members, checker, nodes } = network
  // A change of membership that is not committed yet may make any node a member.
  const last = checker.committedIndex
  const settled = members.every(({ raft }) => raft === undefined || raft.status.lastIndex === last)
  for (const node of nodes) {
    if (members.includes(node) || !settled) {
      if (node.dismissed && node.raft === undefined) network.restart(node.at)
      node.dismissed = false
    } else if (node.raft !== undefined) {
      node.dismissed = true
      network.crash(node.at)
    }
  }
}

function tryProposal(network: RaftNetwork): boolean {
  const target = network.checker.committedIndex
  const [leader] = network.leaders
  network.propose(leader!)
  network.run(10)
  return network.checker.committedIndex > target
}

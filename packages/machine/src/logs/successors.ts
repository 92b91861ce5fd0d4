/** Logs that go on from an ended one, as they stand in its state. */
import { decode, encode, toHex } from '@cipherlog/core'
import { memberAddress, successorStart, type CosignerSet, type SuccessorStart } from '@cipherlog/format'
import { storedSuccessors, type StoredSuccessor } from '@cipherlog/format/group-state'
import { type Successor } from './log-role.ts'
import { groupKeys } from '../state/group-keys.ts'
import { stateKeys } from '../state/state-keys.ts'
import { decodeStored, type State } from '../state/state.ts'

/** The successors of an ended log; undefined while it serves. */
export function readSuccessors(state: Pick<State, 'get'>): readonly Successor[] | undefined {
  const bytes = state.get(groupKeys.successors)
  return bytes && decodeStored(storedSuccessors, bytes).map(opened)
}

/** Writes the successors of a log that ends with the batch that is being closed. All have the same members at first. */
export function writeSuccessors(
  state: Pick<State, 'get' | 'put'>,
  starts: readonly SuccessorStart[],
  { members, cellCount }: { readonly members: CosignerSet; readonly cellCount: number },
): readonly Successor[] {
  const addresses = members.members.flatMap(({ peerId }) => {
    const address = state.get(stateKeys.memberAddress(peerId))
    return address === undefined ? [] : [decodeStored(memberAddress, address)]
  })
  const stored = starts.map((start): StoredSuccessor => {
    return { start: encode(successorStart, start), members, addresses, cellCount }
  })
  state.put(groupKeys.successors, encode(storedSuccessors, stored))
  return stored.map(opened)
}

function opened({ start, members, addresses, cellCount }: StoredSuccessor): Successor {
  return {
    group: decode(successorStart, start).group,
    start,
    members,
    addresses: addresses.map((address) => ({ ...address, peerId: toHex(address.peerId) })),
    cellCount,
  }
}

/**
 * Takes a state from one generation to the next (docs/internals/design.md "Generations"): removes what belongs to
 * the old one, and folds the registry from the key events of all generations.
 */
import { decode, invariant, VerificationError, encode } from '@cipherlog/core'
import {
  policyChain as policyChainCodec,
  storedClientSessions,
  storedGenesis,
  storedGroupStart,
  storedKeyEvent,
  type PolicyChainLink,
  type StoredGroupStart,
} from '@cipherlog/format'
import { storedFollowedEvent } from '@cipherlog/format/group-state'
import { idempotencyKeysSince, openGroupStart, openPolicyChain, policyOfCluster, Registry } from '@cipherlog/registry'
import { checkCircuits } from '../state/circuits.ts'
import { inheritKeyUses, keyUseLogs } from '../state/idempotency-keys.ts'
import type { Ledger } from '../ledger.ts'
import { groupPrefixes, stateKeys, statePrefixes } from '../state/state-keys.ts'
import { clear, decodeStored, pairs, type State } from '../state/state.ts'

/** The registry of a state. @throws CipherlogError `ERR_RULES_UNKNOWN` if it needs an unknown circuit. */
export async function openRegistry(state: State): Promise<Registry> {
  const genesisBytes = state.get(stateKeys.genesis)
  invariant(genesisBytes !== undefined, 'The state store lacks the genesis.')
  const registry = Registry.fromGenesis(decodeStored(storedGenesis, genesisBytes)[0])
  await replayKeyEvents(state, registry)
  checkCircuits(registry.circuits)
  return registry
}

/**
 * Folds the stored key events into a registry that holds the genesis only. The events of each generation follow its
 * group start. In a group, those that came from the root log later are last.
 */
async function replayKeyEvents(state: State, registry: Registry): Promise<void> {
  const starts: StoredGroupStart[] = []
  for await (const [, value] of state.iterate(statePrefixes.groupStarts)) {
    starts.push(decodeStored(storedGroupStart, value))
  }
  const startUpTo = (generation: number): void => {
    for (let next = starts[0]; next !== undefined; next = starts[0]) {
      const opened = openGroupStart(next.signed)
      if (opened.start.generation > generation) return
      registry.startGeneration(opened, next.links)
      starts.shift()
    }
  }
  for await (const [, value] of state.iterate(statePrefixes.keyEvents)) {
    const { signed, leafIndex, logTime, transitionSize, end, generation = 0 } = decodeStored(storedKeyEvent, value)
    startUpTo(generation)
    // The event was checked when it was applied. The state store holds no refused events.
    const checked = registry.check(signed, { logTime, knowsSeen: () => true, isLogged: true })
    invariant(checked.kind === 'new', 'The state store repeats a key event.')
    registry.apply(checked, { leafIndex, logTime })
    if (transitionSize !== undefined) registry.noteTransition(transitionSize, end)
  }
  startUpTo(Number.MAX_SAFE_INTEGER)
  for await (const [, value] of state.iterate(groupPrefixes.followedEvents)) {
    const { signed, logTime, transition } = decodeStored(storedFollowedEvent, value)
    const checked = registry.checkLogged(signed)
    invariant(checked.kind === 'new', 'The state store repeats a key event.')
    registry.applyUnplaced(checked, transition?.eventLeaf, logTime)
    if (transition !== undefined) registry.noteTransition(transition.transitionSize)
  }
}

/**
 * Removes the data of the old generation: sessions, but not the highest session number of each client; the table of
 * seen checkpoints; quarantined entries; and addresses of replicas.
 */
export async function endGeneration(
  state: State,
  { generation, logTime: endedAt, registry }: Pick<Ledger, 'generation' | 'logTime' | 'registry'>,
): Promise<void> {
  if (registry.rulesVersion >= idempotencyKeysSince) {
    inheritKeyUses(state, [...keyUseLogs(state), { generation, endedAt }], endedAt)
  }
  const { sessions, seen, quarantines, memberAddresses } = statePrefixes
  for (const prefix of [sessions, seen, quarantines, memberAddresses]) {
    await clear(state, prefix)
  }
  for (const [key, value] of await pairs(state, statePrefixes.clientSessions)) {
    const { highWaterMark } = decodeStored(storedClientSessions, value)
    state.put(key, encode(storedClientSessions, { highWaterMark, open: [] }))
  }
}

/**
 * The links of a policy chain that leads to this registry's newest cosigner set.
 * @throws as `openPolicyChain`; VerificationError `ERR_VERIFY_POLICY_CHAIN` if it leads to another set.
 */
export function linksOf(bytes: Uint8Array, registry: Registry): PolicyChainLink[] {
  const { cluster, cosignerSets } = registry
  const policy = openPolicyChain(bytes, { ...policyOfCluster(cluster), generation: registry.generation })
  const same =
    policy.cosignerSets.length === cosignerSets.length &&
    policy.cosignerSets.every(({ generation, eventNumber, eventLeaf, transitionSize }, i) => {
      const own = cosignerSets[i]!
      return (
        own.generation === generation &&
        own.eventNumber === eventNumber &&
        own.eventLeaf === eventLeaf &&
        own.transitionSize === transitionSize
      )
    })
  if (!same) {
    throw new VerificationError(
      'ERR_VERIFY_POLICY_CHAIN',
      'The policy chain has other cosigner sets than the log; take the one that was published beside its checkpoint.',
    )
  }
  return decode(policyChainCodec, bytes)[1]
}

/**
 * The state that key events add up to, and the effect of each event on it. Entries are never changed in place.
 *
 * Invariant: the state depends on the genesis and the events alone, and on the log times and leaves at which they took
 * effect.
 */
import { toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type {
  Circuit,
  CosignerSet,
  Genesis,
  Grant,
  GroupStart,
  KeyOperation,
  KeysetMember,
  KeyVersion,
  NamespaceDefinition,
  Suite,
} from '@cipherlog/format'
import { withGrants, withKey } from './events/check-client.ts'
import type { GroupSettings, NodeEntry } from './events/check-groups.ts'
import type { CosignerSetEntry } from './model/cosigner-sets.ts'
import { applySetIndexes, indexesInGroup, type NamespaceIndexes } from './events/indexes.ts'
import type { NameKeyEntry } from './events/name-keys.ts'
import { operatorsAfter, operatorsOfGenesis, addedKeys, type OperatorSet } from './events/operator-sets.ts'
import { type KeyUse, useOfClient, useOfReader, usesOfCosignerSet, usesOfGenesis } from './model/key-uses.ts'
import {
  type Ending,
  createdKeyset,
  type EventStamp,
  type KeysetEntry,
  withActivated,
  withCompromised,
  withEnd,
  withReader,
  withRules,
  withVersion,
} from './model/key-versions.ts'
import type { DeclaredFlags } from './model/declarations.ts'
import { rulesAfterStart } from './model/rules.ts'

/** The key operation of one type. */
export type Operation<T extends KeyOperation['type']> = Extract<KeyOperation, { type: T }>

export interface ClientEntry {
  /** 16 bytes. */
  readonly id: Uint8Array
  /** The number of the event that added it. */
  readonly eventNumber: number
  /** Ed25519, 32 bytes. */
  readonly publicKey: Uint8Array
  /** Keys that it had before, the newest first. Their signatures stay valid. */
  readonly earlierKeys?: readonly Uint8Array[]
  /** Log time at which it last changed its key; undefined also if the event was folded without its stamp. */
  readonly keyChangedAt?: number | undefined
  readonly grants: readonly Grant[]
  /** Grants to vote that a later event has replaced. A ballot that was cast under one of them still counts. */
  readonly earlierVoteGrants?: readonly Grant[]
  readonly label?: string | undefined
  /** The keys with which the client is a member of keysets. */
  readonly reader?: KeysetMember | undefined
  /** X-Wing key of a client that is no reader. */
  readonly kemKey?: Uint8Array | undefined
  /** The client whose successor it is. */
  readonly replaces?: Uint8Array
  /** In a successor: the client with which its line began. */
  readonly firstOfLine?: Uint8Array
  /** The revocation applies to every leaf after the leaf of its event. */
  readonly revoked?: Ending
}

/** The part of the state that checks read. */
export interface RegistryState {
  readonly cluster: Uint8Array
  readonly genesis: Genesis
  /** By hex of the id. */
  readonly clients: ReadonlyMap<string, ClientEntry>
  /** By hex of the id. */
  readonly keysets: ReadonlyMap<string, KeysetEntry>
  readonly namespaces: ReadonlyMap<string, NamespaceDefinition>
  /** By the name of the indexed namespace. */
  readonly indexes: ReadonlyMap<string, NamespaceIndexes>
  /** By the name of the namespace. */
  readonly declarations: ReadonlyMap<string, DeclaredFlags>
  /** By the name of the namespace. */
  readonly rulesAtCreation: ReadonlyMap<string, number>
  /** The number of the event that created each poll. */
  readonly pollEvents: ReadonlyMap<string, number>
  /** The number of the event that ended each of a client's `earlierKeys`, by hex, and `earlierVoteGrants`, by client and index. */
  readonly endEvents: ReadonlyMap<string, number>
  readonly operators: OperatorSet
  readonly rulesVersion: number
  /** Accepted circuits: those of the genesis, and later additions. */
  readonly circuits: readonly Circuit[]
  /** In order, genesis first. */
  readonly cosignerSets: readonly CosignerSetEntry[]
  /** Listed nodes, by hex of the peer id. */
  readonly nodes: ReadonlyMap<string, NodeEntry>
  /** Undefined while the root log is the only one. */
  readonly groups: GroupSettings | undefined
  /** Number of the newest `backup` event; 0 if there was none. */
  readonly lastBackup: number
  /** Number of the newest `announceBackup` event; 0 if there was none. */
  readonly lastAnnouncement: number
  /** The name keys that events have named, in order of version. */
  readonly nameKeys: readonly NameKeyEntry[]
  /** The name key that was current when a namespace was created, unless that was before the first such event. */
  readonly firstNameKeys: ReadonlyMap<string, number>
  /** Every Ed25519 key ever registered. */
  readonly keyUses: ReadonlyMap<string, string>
  /** Hex of SHA-256 of every public key that a key version ever had. */
  readonly sealingKeys: ReadonlySet<string>
}

export interface MutableRegistryState extends RegistryState {
  readonly clients: Map<string, ClientEntry>
  readonly keysets: Map<string, KeysetEntry>
  readonly namespaces: Map<string, NamespaceDefinition>
  readonly indexes: Map<string, NamespaceIndexes>
  readonly declarations: Map<string, DeclaredFlags>
  readonly rulesAtCreation: Map<string, number>
  readonly pollEvents: Map<string, number>
  readonly endEvents: Map<string, number>
  operators: OperatorSet
  rulesVersion: number
  readonly circuits: Circuit[]
  readonly cosignerSets: CosignerSetEntry[]
  readonly nodes: Map<string, NodeEntry>
  groups: GroupSettings | undefined
  lastBackup: number
  lastAnnouncement: number
  readonly nameKeys: NameKeyEntry[]
  readonly firstNameKeys: Map<string, number>
  readonly keyUses: Map<string, string>
  readonly sealingKeys: Set<string>
}

/** The state that a checked genesis makes. */
export function stateOfGenesis(cluster: Uint8Array, genesis: Genesis): MutableRegistryState {
  const state: MutableRegistryState = {
    cluster,
    genesis,
    clients: new Map(),
    keysets: new Map(),
    namespaces: new Map(),
    indexes: new Map(),
    declarations: new Map(),
    rulesAtCreation: new Map(),
    pollEvents: new Map(),
    endEvents: new Map(),
    operators: operatorsOfGenesis(genesis),
    rulesVersion: genesis.rulesVersion,
    circuits: [...genesis.circuits],
    cosignerSets: [{ set: genesis.cosigners, generation: 0, first: true, eventNumber: 0, eventLeaf: 0 }],
    nodes: new Map(),
    groups: undefined,
    lastBackup: 0,
    lastAnnouncement: 0,
    nameKeys: [],
    firstNameKeys: new Map(),
    keyUses: new Map(),
    sealingKeys: new Set(),
  }
  claimKeys(state, usesOfGenesis(genesis))
  return state
}

/** An independent copy. Entries are never changed in place, so both share them. */
export function copyOfState(state: MutableRegistryState): MutableRegistryState {
  return {
    ...state,
    clients: new Map(state.clients),
    keysets: new Map(state.keysets),
    namespaces: new Map(state.namespaces),
    indexes: new Map(state.indexes),
    declarations: new Map(state.declarations),
    rulesAtCreation: new Map(state.rulesAtCreation),
    pollEvents: new Map(state.pollEvents),
    endEvents: new Map(state.endEvents),
    circuits: [...state.circuits],
    cosignerSets: [...state.cosignerSets],
    nodes: new Map(state.nodes),
    nameKeys: [...state.nameKeys],
    firstNameKeys: new Map(state.firstNameKeys),
    keyUses: new Map(state.keyUses),
    sealingKeys: new Set(state.sealingKeys),
  }
}

/** The newest cosigner set, even if its transition is pending. */
export function newestCosignerSet(state: Pick<RegistryState, 'cosignerSets'>): CosignerSet {
  return state.cosignerSets.at(-1)!.set
}

/** A listed node, or a replica of the root log. @param id - peer id in hex. */
export function nodeWithId(state: Pick<RegistryState, 'cosignerSets' | 'nodes'>, id: string): NodeEntry | undefined {
  const member = newestCosignerSet(state).members.find(({ peerId }) => toHex(peerId) === id)
  return state.nodes.get(id) ?? (member && { member, zone: '', possession: undefined, retired: false })
}

/** Ids under which the public keys of a version are remembered. */
export function sealingKeyIds({ memberKeys, publicKey }: KeyVersion): string[] {
  const keys = memberKeys?.map(({ key }) => key) ?? []
  return (publicKey === undefined ? keys : [...keys, publicKey]).map((key) => toHex(sha256(key)))
}

/** Carries out an operation that has passed every check. @throws TypeError if a cosigner set comes without its leaf. */
export function applyOperation(state: MutableRegistryState, operation: KeyOperation, stamp: EventStamp): void {
  switch (operation.type) {
    case 'addClient': {
      const { client: id, publicKey, grants, label, reader, kemKey, replaces } = operation
      const line = replaces && { replaces, firstOfLine: state.clients.get(toHex(replaces))!.firstOfLine ?? replaces }
      const entry = { id, eventNumber: stamp.number, publicKey, grants, label, reader, kemKey, ...line }
      state.clients.set(toHex(id), entry)
      claimKeys(state, [useOfClient(id, publicKey)])
      return claimReaders(state, reader === undefined ? [] : [reader])
    }
    case 'setGrants': {
      const entry = state.clients.get(toHex(operation.client))!
      const { grants, reader = entry.reader, kemKey = entry.kemKey } = operation
      const next = { ...withGrants(entry, grants), reader, kemKey }
      for (let i = entry.earlierVoteGrants?.length ?? 0; i < (next.earlierVoteGrants?.length ?? 0); i++)
        state.endEvents.set(`${toHex(entry.id)} ${i}`, stamp.number)
      state.clients.set(toHex(entry.id), next)
      return claimReaders(state, reader === undefined ? [] : [reader])
    }
    case 'changeClientKey': {
      const entry = state.clients.get(toHex(operation.client))!
      state.endEvents.set(toHex(entry.publicKey), stamp.number)
      state.clients.set(toHex(entry.id), withKey(entry, operation.publicKey, stamp))
      return claimKeys(state, [useOfClient(entry.id, operation.publicKey)])
    }
    case 'revokeClient': {
      const entry = state.clients.get(toHex(operation.client))!
      state.clients.set(toHex(entry.id), { ...entry, revoked: ending(stamp, operation.reason) })
      return
    }
    case 'createKeyset': {
      const { keyset: id, members, readyMin, label, version } = operation
      const keyset = { id, suite: operation.suite as Suite, members, readyMin, label }
      state.keysets.set(toHex(id), createdKeyset(keyset, version, stamp))
      claimReaders(state, members)
      for (const key of sealingKeyIds(version)) state.sealingKeys.add(key)
      return
    }
    case 'addKeyVersion': {
      changeKeyset(state, operation.keyset, (keyset) => withVersion(keyset, operation.version, stamp))
      for (const key of sealingKeyIds(operation.version)) state.sealingKeys.add(key)
      return claimReaders(state, operation.version.members ?? [])
    }
    case 'addReader': {
      const { keyset, reader } = operation
      changeKeyset(state, keyset, (entry) => withReader(entry, reader, stamp))
      return claimReaders(state, [reader])
    }
    case 'activateKeyVersion': {
      const { keyEpoch, graceMs } = operation
      return changeKeyset(state, operation.keyset, (keyset) => withActivated(keyset, keyEpoch, graceMs, stamp))
    }
    case 'compromiseKeyVersion': {
      const { keyEpoch, reason } = operation
      const change = (keyset: KeysetEntry) => withCompromised(keyset, keyEpoch, ending(stamp, reason))
      return changeKeyset(state, operation.keyset, change)
    }
    case 'setKeyRules': {
      const { type: _, keyset: id, ...rules } = operation
      return changeKeyset(state, id, (keyset) => withRules(keyset, rules, stamp))
    }
    case 'endKeyVersion': {
      const { keyEpoch, to } = operation
      return changeKeyset(state, operation.keyset, (keyset) => withEnd(keyset, keyEpoch, to))
    }
    case 'createNamespace': {
      const { type: _, ...definition } = operation
      return addNamespace(state, definition, stamp)
    }
    case 'setIndexes': {
      const companion = applySetIndexes(state, operation, stamp.number)
      return companion && addNamespace(state, companion, stamp)
    }
    case 'replaceNameKey': {
      const { type: _, ...nameKey } = operation
      state.nameKeys.push({ ...nameKey, eventNumber: stamp.number })
      return
    }
    case 'setRetention': {
      const { namespace, retention } = operation
      const companion = state.indexes.get(namespace)?.companion
      for (const name of companion === undefined ? [namespace] : [namespace, companion])
        state.namespaces.set(name, { ...state.namespaces.get(name)!, retention })
      return
    }
    case 'declare': {
      const { type: _, namespace, ...flags } = operation
      return void state.declarations.set(namespace, flags)
    }
    case 'extendPermanence': {
      const { namespace, permanentMs } = operation
      return void state.namespaces.set(namespace, { ...state.namespaces.get(namespace)!, permanentMs })
    }
    case 'cosignerSet': {
      if (stamp.leafIndex === undefined) throw new TypeError('a cosigner set event needs stamp.leafIndex')
      const { generation } = state.cosignerSets.at(-1)!
      const { number: eventNumber, leafIndex: eventLeaf } = stamp
      state.cosignerSets.push({ set: operation.set, generation, first: false, eventNumber, eventLeaf })
      return claimKeys(state, usesOfCosignerSet(operation.set))
    }
    case 'setOperators': {
      if (stamp.leafIndex === undefined) throw new TypeError('an event that sets operators needs stamp.leafIndex')
      claimKeys(state, addedKeys(operation, state.operators))
      state.operators = operatorsAfter(state.operators, { number: stamp.number, operation })
      // The cosigners sign this change like a change of cosigners, so that a verifier can trust it.
      const { set, generation } = state.cosignerSets.at(-1)!
      const change = { eventNumber: stamp.number, eventLeaf: stamp.leafIndex, operatorsChange: true as const }
      state.cosignerSets.push({ set, generation, first: false, ...change })
      return
    }
    case 'announceOperators':
    case 'refuseOperators': {
      state.operators = operatorsAfter(state.operators, { number: stamp.number, operation }, stamp.logTime)
      return
    }
    case 'setRules': {
      state.rulesVersion = operation.rulesVersion
      state.circuits.push(...(operation.circuits ?? []))
      return
    }
    case 'nodes': {
      const { listed = [], retired = [] } = operation
      for (const node of listed) state.nodes.set(toHex(node.member.peerId), { ...node, retired: false })
      for (const id of retired.map(toHex)) state.nodes.set(id, { ...nodeWithId(state, id)!, retired: true })
      return claimKeys(state, usesOfCosignerSet({ members: listed.map(({ member }) => member) }))
    }
    case 'groups': {
      const { type: _, ...settings } = operation
      state.groups = settings
      return
    }
    // These take effect in the root log's directory and in the new group.
    case 'listErasures':
      return
    case 'restoreGroup': {
      for (const each of indexesInGroup(state, operation))
        state.indexes.set(each.namespace, {
          ...each,
          eventNumber: stamp.number,
          restoredBy: Math.max(stamp.number, each.restoredBy + 1),
        })
      return
    }
    case 'announceBackup':
      state.lastAnnouncement = stamp.number
      return
    case 'backup':
      state.lastBackup = stamp.number
  }
}

/** Begins a generation: its group start sets the cosigners, and everything else stays. */
export function applyGroupStart(
  state: MutableRegistryState,
  { generation, cosigners, registryHead, rescue, erasures }: GroupStart,
): void {
  const eventNumber = registryHead.number
  state.cosignerSets.push({ set: cosigners, generation, first: true, eventNumber, eventLeaf: 0 })
  claimKeys(state, usesOfCosignerSet(cosigners))
  state.rulesVersion = rulesAfterStart(state.rulesVersion, { rescue, erasures })
  // Every scan so far has begun at an earlier number, so none of them counts.
  for (const each of rescue?.hasGaps === undefined ? [] : state.indexes.values()) {
    state.indexes.set(each.namespace, { ...each, restoredBy: Math.max(eventNumber, each.restoredBy) + 1 })
  }
}

function addNamespace(state: MutableRegistryState, definition: NamespaceDefinition, { number }: EventStamp): void {
  state.namespaces.set(definition.name, definition)
  state.rulesAtCreation.set(definition.name, state.rulesVersion)
  if (definition.poll !== undefined) state.pollEvents.set(definition.name, number)
  const nameKey = state.nameKeys.at(-1)
  if (nameKey !== undefined) state.firstNameKeys.set(definition.name, nameKey.version)
}

function changeKeyset(state: MutableRegistryState, id: Uint8Array, change: (keyset: KeysetEntry) => KeysetEntry): void {
  state.keysets.set(toHex(id), change(state.keysets.get(toHex(id))!))
}

function claimKeys(state: MutableRegistryState, uses: readonly KeyUse[]): void {
  for (const { publicKey, use } of uses) state.keyUses.set(toHex(publicKey), use)
}

function claimReaders(state: MutableRegistryState, members: readonly KeysetMember[]): void {
  claimKeys(
    state,
    members.map(({ signingKey }) => useOfReader(signingKey)),
  )
}

function ending({ number, leafIndex }: EventStamp, reason: string): Ending {
  return { number, leafIndex, reason }
}

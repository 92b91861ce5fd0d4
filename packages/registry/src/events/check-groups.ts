/**
 * Rules of clusters with many logs: which nodes can be members of groups, and when the root log hands its data over.
 */
import { toHex } from '@cipherlog/core'
import { roles, type CosignerMember, type CosignerSet, type ListedErasures } from '@cipherlog/format'
import { checkKeyUses } from './check-client.ts'
import { provesPossession } from '../model/claims.ts'
import { usesOfCosignerSet } from '../model/key-uses.ts'
import { refuse } from '../model/refusal.ts'
import { newestCosignerSet, nodeWithId, type RegistryState, type Operation } from '../registry-state.ts'
import { announcedBackupsSince, groupsSince, partitionErasuresSince, requireRules } from '../model/rules.ts'

/** A node that operators have listed, or a replica of the root log that has retired. */
export interface NodeEntry {
  readonly member: CosignerMember
  /** Empty if it was never listed. */
  readonly zone: string
  /** Proof of possession of the answer key. Undefined if it was never listed. */
  readonly possession: Uint8Array | undefined
  /** A retired node joins no further group, and leaves its present groups. */
  readonly retired: boolean
}

/** The settings of the newest `groups` event. */
export type GroupSettings = Omit<Operation<'groups'>, 'type'>

/** Replicas of the root log may be listed too, which gives them a zone. */
export function checkNodes(state: RegistryState, { listed = [], retired = [] }: Operation<'nodes'>): void {
  requireGroups(state)
  const ids = [...listed.map(({ member }) => toHex(member.peerId)), ...retired.map(toHex)]
  if (ids.length === 0) refuse('ERR_REGISTRY_UNKNOWN', 'The event names no node; list or retire at least one.')
  if (new Set(ids).size !== ids.length) {
    refuse('ERR_REGISTRY_ID_USED', 'The event names a node twice; name each once.')
  }
  checkKeyUses(state, usesOfCosignerSet({ members: listed.map(({ member }) => member) }))
  for (const { member, possession } of listed) {
    const id = toHex(member.peerId)
    if (state.nodes.get(id)?.retired === true) {
      refuse('ERR_REGISTRY_ID_USED', `The node ${id} is permanently retired; give its successor new keys.`)
    }
    if (!provesPossession(member.answerKey, roles.answer, state.cluster, possession)) {
      refuse(
        'ERR_REGISTRY_POSSESSION',
        `The node ${id} has not proven possession of its answer key; have it sign for this cluster.`,
      )
    }
  }
  for (const id of retired.map(toHex)) {
    const node = nodeWithId(state, id)
    if (node === undefined) refuse('ERR_REGISTRY_UNKNOWN', `There is no listed node ${id}.`)
    if (node.retired) refuse('ERR_REGISTRY_REVOKED', `The node ${id} has retired already.`)
  }
}

/** The first group has the members of the root log, so these must be enough. */
export function checkGroups(state: RegistryState, { membersMin, zonesMin }: Operation<'groups'>): void {
  requireGroups(state)
  if (state.groups !== undefined) return
  const { members } = newestCosignerSet(state)
  const zones = zonesOf(members, [...state.nodes.values()])
  if (members.length >= membersMin && zones >= zonesMin) return
  refuse(
    'ERR_REGISTRY_COSIGNERS',
    `The first group has the ${members.length} replicas of the root log in ${zones} zones, and should have ${membersMin} in ${zonesMin}; add replicas, list their zones, or ask for less.`,
  )
}

/** With one log, a backup needs no common backup point. */
export function checkBackup({ groups }: RegistryState): void {
  if (groups !== undefined) return
  refuse('ERR_REGISTRY_RULES', 'The cluster has one log, which is backed up without a key event.')
}

export function checkAnnounceBackup(state: RegistryState): void {
  requireRules(state, announcedBackupsSince, 'do not announce backups')
  checkBackup(state)
}

/** The root log checks the rest against its directory. */
export function checkRestoreGroup(state: RegistryState, erasures: ListedErasures | undefined): void {
  if (erasures?.partitions !== undefined) requireRules(state, partitionErasuresSince, 'cannot erase a partition')
  if (state.groups === undefined) refuse('ERR_REGISTRY_RULES', 'The cluster has one log; restore it from a backup.')
}

/** The number of zones that these members are in. Nodes without a zone count as one, because they may fail together. */
export function zonesOf(members: CosignerSet['members'], nodes: readonly NodeEntry[]): number {
  const zones = new Map(nodes.map(({ member, zone }) => [toHex(member.peerId), zone]))
  return new Set(members.map(({ peerId }) => zones.get(toHex(peerId)) ?? '')).size
}

function requireGroups(state: RegistryState): void {
  requireRules(state, groupsSince, 'know one log only')
}

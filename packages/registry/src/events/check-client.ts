/** Rules of clients: added once with keys of their own, granted, revoked for ever. */
import { toHex } from '@cipherlog/core'
import { roles, type KeyOperation, type KeysetMember } from '@cipherlog/format'
import { checkGrantsKeepWritersTogether } from './bfv-writers.ts'
import { provesPossession } from '../model/claims.ts'
import { type KeyUse, problemOfKeyUses, useOfClient, useOfReader } from '../model/key-uses.ts'
import { refuse } from '../model/refusal.ts'
import { type ClientEntry, type RegistryState } from '../registry-state.ts'
import { requireReadersChange } from '../model/rules.ts'

type Operation<T extends KeyOperation['type']> = Extract<KeyOperation, { type: T }>

export function checkAddClient(state: RegistryState, operation: Operation<'addClient'>): void {
  const { client, publicKey, possession, grants, reader, kemKey } = operation
  if (state.clients.has(toHex(client))) {
    refuse('ERR_REGISTRY_ID_USED', `The client id ${toHex(client)} is or was in use; choose a new one.`)
  }
  if (kemKey !== undefined) requireReadersChange(state.rulesVersion)
  if (reader === undefined) checkKeyUses(state, [useOfClient(client, publicKey)])
  else {
    requireReadersChange(state.rulesVersion)
    checkReaders(state, [reader], [useOfClient(client, publicKey)])
  }
  if (!provesPossession(publicKey, roles.client, state.cluster, possession)) {
    refuse('ERR_REGISTRY_POSSESSION', `The client has not proven possession of its key; have it sign for this cluster.`)
  }
  checkGrantsKeepWritersTogether(state, grants)
}

export function checkSetGrants(state: RegistryState, operation: Operation<'setGrants'>): void {
  const { client, grants, reader, kemKey } = operation
  const known = checkLiveClient(state, client)
  if (kemKey !== undefined) requireReadersChange(state.rulesVersion)
  if (reader !== undefined) {
    requireReadersChange(state.rulesVersion)
    if (known.reader !== undefined) {
      refuse('ERR_REGISTRY_KEY_USED', `The client ${toHex(client)} has its reader keys, and keeps them for ever.`)
    }
    checkReaders(state, [reader])
  }
  checkGrantsKeepWritersTogether(state, grants)
}

export function checkRevokeClient(state: RegistryState, operation: Operation<'revokeClient'>): void {
  checkLiveClient(state, operation.client)
}

/** @throws {@link RefusedError} `ERR_REGISTRY_PUBLIC_KEY`, `ERR_REGISTRY_KEY_USED`. */
export function checkKeyUses(state: Pick<RegistryState, 'keyUses'>, wanted: readonly KeyUse[]): void {
  const problem = problemOfKeyUses(state.keyUses, wanted)
  if (problem === undefined) return
  refuse(problem.kind === 'used' ? 'ERR_REGISTRY_KEY_USED' : 'ERR_REGISTRY_PUBLIC_KEY', problem.message, problem.cause)
}

/** Checks that readers have keys of their own and hold their signing keys. */
export function checkReaders(
  state: Pick<RegistryState, 'keyUses' | 'cluster'>,
  members: readonly KeysetMember[],
  others: readonly KeyUse[] = [],
): void {
  checkKeyUses(state, [...others, ...members.map(({ signingKey }) => useOfReader(signingKey))])
  if (new Set(members.map(({ kemKey }) => toHex(kemKey))).size !== members.length) {
    refuse('ERR_REGISTRY_KEY_USED', 'Two members have the same X-Wing key; each member makes its own.')
  }
  for (const [index, { signingKey, possession }] of members.entries()) {
    if (!provesPossession(signingKey, roles.reader, state.cluster, possession)) {
      refuse('ERR_REGISTRY_POSSESSION', `Member ${index} has not proven possession; have it sign for this cluster.`)
    }
  }
}

/** @throws {@link RefusedError} `ERR_REGISTRY_UNKNOWN`, `ERR_REGISTRY_REVOKED`. */
export function checkLiveClient(state: RegistryState, id: Uint8Array): ClientEntry {
  const entry = state.clients.get(toHex(id))
  if (entry === undefined) refuse('ERR_REGISTRY_UNKNOWN', `There is no client ${toHex(id)}; add it first.`)
  if (entry.revoked !== undefined) {
    refuse('ERR_REGISTRY_REVOKED', `The client ${toHex(id)} is revoked for ever; add a new client.`)
  }
  return entry
}

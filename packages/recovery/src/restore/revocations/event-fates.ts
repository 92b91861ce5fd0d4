/**
 * What a restore does with each type of key event that came after its backup. docs/operating/restore.md "Erasures and revocations after
 * the backup" summarises this for operators.
 *
 * - A revoked client stays revoked, and a replaced signing key signs nothing. If the backup lacks that client, it returns without grants,
 *   so that its old key cannot be registered again.
 * - A client keeps only the grants that it had both in the backup and at the end.
 * - A reader that joined later still has its keys, so it returns as a client without grants. Other new clients are lost, including the
 *   successor of a replaced secret.
 * - Key versions and name keys are added again without a grace period, so that removed readers open nothing new.
 * - The last set of operators takes over, unless the changes only added keys. The operators of the backup still sign the restore.
 * - A longer retention or term applies before any data is dropped or erased. A shorter retention is only named, because it may be the
 *   mistake that the restore undoes.
 * - The last declaration of a schema and the last rotation policy apply. A backup from before rules 8 cannot take a declaration.
 * - A retired or destroyed key version is usable again, because values of the backup may need it.
 * - Indexes, rules, circuits and the settings of groups stay as in the backup.
 */
import type { KeyOperation } from '@cipherlog/format'

/**
 * `repeated`: the restored cluster gets what the event took away or protected, and the restore names what it cannot repeat.
 * `named`: the operator is told, and decides. `harmless`: the loss returns no right, and drops no data of the backup.
 */
type Fate = 'repeated' | 'named' | 'harmless'

export const eventFates: Readonly<Record<KeyOperation['type'], Fate>> = {
  addClient: 'repeated',
  setGrants: 'repeated',
  revokeClient: 'repeated',
  changeClientKey: 'repeated',
  addReader: 'repeated',
  addKeyVersion: 'repeated',
  activateKeyVersion: 'repeated',
  compromiseKeyVersion: 'repeated',
  replaceNameKey: 'repeated',
  setOperators: 'repeated',
  refuseOperators: 'repeated',
  setRetention: 'repeated',
  declare: 'repeated',
  extendPermanence: 'repeated',
  setKeyRules: 'repeated',
  nodes: 'repeated',

  endKeyVersion: 'named',
  setIndexes: 'named',
  setRules: 'named',
  groups: 'named',
  announceOperators: 'named',

  // All their data is newer than the backup, and a call that needs them fails. `fateOf` has the exception.
  createKeyset: 'harmless',
  createNamespace: 'harmless',
  // The group start replaces all cosigners.
  cosignerSet: 'harmless',
  backup: 'harmless',
  announceBackup: 'harmless',
  // Every group begins anew. The search for erasures reads the lists of these events.
  restoreGroup: 'harmless',
  listErasures: 'harmless',
}

export const fateOf = (operation: KeyOperation): Fate =>
  operation.type === 'createNamespace' && operation.permanentMs !== undefined ? 'named' : eventFates[operation.type]

/** What a restore does with each type of key event that came after its backup. docs/reference/lost-events.md has the same table. */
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

/**
 * Checks whether an operation is allowed in a state. Clients, keysets, namespaces, cosigners and rules have a file
 * each.
 */
import type { KeyOperation } from '@cipherlog/format'
import { checkAddClient, checkChangeClientKey, checkLiveClient, checkSetGrants } from './check-client.ts'
import { checkCosignerSet } from './check-cosigner-set.ts'
import { checkAnnounceBackup, checkBackup, checkGroups, checkRestoreGroup, checkNodes } from './check-groups.ts'
import {
  checkActivate,
  checkAddKeyVersion,
  checkAddReader,
  checkCompromise,
  checkCreateKeyset,
} from './check-keyset.ts'
import { checkCreateNamespace, checkSetRetention } from './check-namespace.ts'
import { checkNotOfTrustees } from './check-poll.ts'
import { checkSetIndexes, indexesInGroup } from './indexes.ts'
import { keysetOf } from '../model/key-versions.ts'
import { checkEndKeyVersion, checkSetKeyRules } from '../model/key-life.ts'
import { checkReplaceNameKey } from './name-keys.ts'
import { checkNewOperators, checkRefusal } from './operator-sets.ts'
import type { RegistryState } from '../registry-state.ts'
import { checkDeclare } from '../model/declarations.ts'
import { checkSetRules } from '../model/rules.ts'
import { checkExtendPermanence } from '../model/permanence.ts'

/** @throws {@link RefusedError} `ERR_REGISTRY_*` naming the rule that the operation breaks. */
export function checkOperation(state: RegistryState, operation: KeyOperation): void {
  switch (operation.type) {
    case 'addClient':
      return checkAddClient(state, operation)
    case 'setGrants':
      return checkSetGrants(state, operation)
    case 'changeClientKey':
      return checkChangeClientKey(state, operation)
    case 'revokeClient':
      return void checkLiveClient(state, operation.client)
    case 'createKeyset':
      return checkCreateKeyset(state, operation)
    case 'addKeyVersion':
      return checkAddKeyVersion(state, operation)
    case 'addReader':
      return checkAddReader(state, operation)
    case 'activateKeyVersion':
      return checkActivate(state, operation)
    case 'compromiseKeyVersion':
      return checkCompromise(state, operation)
    case 'setKeyRules':
      checkSetKeyRules(state, operation)
      return checkNotOfTrustees(keysetOf(state, operation.keyset))
    case 'endKeyVersion':
      return checkEndKeyVersion(state, operation)
    case 'replaceNameKey':
      return checkReplaceNameKey(state, operation)
    case 'createNamespace':
      return checkCreateNamespace(state, operation)
    case 'setRetention':
      return checkSetRetention(state, operation)
    case 'declare':
      return checkDeclare(state, operation)
    case 'extendPermanence':
      return checkExtendPermanence(state, operation)
    case 'setIndexes':
      return checkSetIndexes(state, operation)
    case 'cosignerSet':
      return checkCosignerSet(state, operation)
    case 'setOperators':
    case 'announceOperators':
      return checkNewOperators(state, operation)
    case 'refuseOperators':
      return checkRefusal(state.operators)
    case 'setRules':
      return checkSetRules(state, operation)
    case 'nodes':
      return checkNodes(state, operation)
    case 'groups':
      return checkGroups(state, operation)
    case 'announceBackup':
      return checkAnnounceBackup(state)
    case 'backup':
      return checkBackup(state)
    case 'listErasures':
      return checkRestoreGroup(state, operation.erasures)
    case 'restoreGroup':
      checkRestoreGroup(state, operation.erasures)
      return void indexesInGroup(state, operation)
  }
}

/** For key operators and readers: creates clusters, clients, keysets and namespaces. */
export { keyAges, keyUses, type KeyUse } from '@cipherlog/client/internal'
export type { KeyAge } from '@cipherlog/client'
export type { ReplacedKey } from './key-life.ts'
export { nextClientKey } from '@cipherlog/client/internal'
export type { AddClientsOptions, ListedClient, RegisteredClient } from './client-list.ts'
export { encodeSecret, type SecretParts } from '@cipherlog/client/client-secret'
export { EventOutcomeUnknownError } from '@cipherlog/client/internal'
export { createGenesis, defaultLimits, type CreatedGenesis, type GenesisOptions } from './genesis.ts'
export type { FollowingGroup } from '@cipherlog/client/internal'
export { listGroups, type GroupInfo, type GroupsOptions } from './groups.ts'
export { listNodes, type NewNode, type NodeInfo } from './nodes.ts'
export type { PausedEntry } from '@cipherlog/client/internal'
export { acceptInvitation, isInvitation, requestToJoin } from './invitation.ts'
export {
  keysetsOf,
  readersFor,
  type Invited,
  type InviteOptions,
  type LackingKeyset,
  type RemovedReader,
  type RotatedKeyset,
} from './readers.ts'
export type { AddedKit } from './kit/add-kit.ts'
export type { KitGap } from './kit/coverage.ts'
export type { IndexProgress, IndexReport, IndexWorkOptions, NewIndex } from './indexes.ts'
export type { Duplicate } from '@cipherlog/client/indexes'
export type { EnsuredNamespace, WantedNamespace } from './schema/namespaces.ts'
export type { NewPoll } from './polls.ts'
export { beginTrusteesKey, contributeToTrusteesKey, type TrusteesOptions, type TrusteesProgress } from './trustees.ts'
export type { ReplacedNameKey } from './name-key.ts'
export { requestToOperate, type NewOperatorsOptions } from './operators.ts'
export { openSigningRequest, signRequest, type OpenedSigningRequest } from './signing-requests.ts'
export { Operator, type AppliedEvent, type OperatorOptions } from './operator.ts'
export { readerOf } from '@cipherlog/client/internal'
export { makeKeyVersion, memberOf, readersMax, type LocalReader } from './reader-keys.ts'
export { secretOfVersion, sealShare, type SharedVersion } from '@cipherlog/client/internal'
export type { RegisterCircuitOptions, RegisteredCircuit } from './circuits.ts'
export type { Grant, NamespaceDefinition } from '@cipherlog/format'
export type { GivenKeyset } from './access/key-change.ts'
export type { RemoveClientOptions, RemovedClient } from './access/remove-client.ts'
export type { ReplaceClientOptions, ReplacedClient } from './theft/replace-client.ts'
export type { Warned } from './access/report.ts'
export type { ChangedGrants, SetGrantsOptions } from './access/set-grants.ts'
export type { Warning } from '@cipherlog/core'
export type { KeyActivationOptions, KeyRotationOptions, NewKeysetOptions } from './calls/key-options.ts'

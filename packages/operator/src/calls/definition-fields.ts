/**
 * Fields of definitions and options, for `checkOptions`. A misspelt field would otherwise be silently replaced by its
 * default.
 */
import type { CallOptions } from '@cipherlog/client'
import type { KnownOptions } from '@cipherlog/core'
import { grant, namespaceDefinition, type NamespaceDefinition } from '@cipherlog/format'
import type { SetKeyRules } from '@cipherlog/format/key-rules'
import type { OptionKinds } from '@cipherlog/value/arguments'

export const wantedNamespaceFields: OptionKinds<Omit<NamespaceDefinition, 'poll'>> = {
  name: ['string'],
  machine: ['string'],
  suite: ['number'],
  keyset: ['Uint8Array'],
  readPolicy: ['number'],
  circuit: ['string'],
  parameter: ['number'],
  vector: ['object'],
  application: ['object'],
  ordered: ['boolean'],
  noDelete: ['boolean'],
  retention: ['object'],
  permanentMs: ['number'],
}

export const namespaceFields: OptionKinds<
  NamespaceDefinition & { readonly event: unknown; readonly warnings: unknown }
> = {
  ...wantedNamespaceFields,
  poll: ['object'],
  // Ignored, so that the result of `createKeyset` can be spread into a definition.
  event: ['object'],
  warnings: ['Array'],
}

export const keyRulesFields: OptionKinds<SetKeyRules> = {
  keyset: ['Uint8Array'],
  rotateAfterMs: ['number'],
  endAfterMs: ['number'],
  rotateAfterEntries: ['number'],
  endAfterEntries: ['number'],
  rotateAfterBytes: ['number'],
  endAfterBytes: ['number'],
}

const limits: OptionKinds<CallOptions> = { timeoutMs: ['number'], signal: ['object'] }

const indexWork = { ...limits, onProgress: ['function'] } as const

/** Options of the methods that decide who gets which keys and rights. */
export const optionsOf = {
  addClient: { ...limits, grants: ['Array'], label: ['string'], keyring: ['object'], replaces: ['Uint8Array'] },
  addClients: { ...limits, grants: ['Array'], onProgress: ['function'] },
  invite: {
    ...limits,
    grants: ['Array'],
    label: ['string'],
    reads: ['boolean'],
    force: ['boolean'],
    replaces: ['Uint8Array'],
  },
  removeReader: { ...limits, graceMs: ['number'] },
  removeClient: { ...limits, onGroup: ['function'], takeKeys: ['boolean'] },
  replaceClient: {
    ...indexWork,
    stolen: ['boolean'],
    finish: ['boolean'],
    reason: ['string'],
    successor: ['object'],
    onSuccessor: ['function'],
  },
  checkAccess: limits,
  createKeyset: {
    ...limits,
    suite: ['number'],
    readers: ['Array'],
    members: ['Array'],
    readyMin: ['number'],
    label: ['string'],
    recoverable: ['boolean'],
  },
  // The last three are ignored, so that the result of `createKeyset` or `rotateKey` can be spread into the options.
  rotateKey: {
    ...limits,
    keyset: ['Uint8Array'],
    readers: ['Array'],
    members: ['Array', 'function'],
    graceMs: ['number'],
    recoverable: ['boolean'],
    event: ['object'],
    warnings: ['Array'],
    keyEpoch: ['number'],
  },
  beginTrusteesKey: { trustees: ['Array'], threshold: ['number'], label: ['string'] },
  // The last two are ignored, so that the result of `createTrusteesKeyset` can be spread into a definition.
  createPoll: {
    name: ['string'],
    keyset: ['Uint8Array'],
    question: ['string'],
    options: ['Array'],
    choose: ['object'],
    opensAt: ['Date', 'number'],
    closesAt: ['Date', 'number'],
    ballotsMin: ['number'],
    event: ['object'],
    warnings: ['Array'],
  },
  ensureNamespace: { ...limits, force: ['boolean'] },
  createIndex: {
    ...indexWork,
    fields: ['Array'],
    unique: ['boolean'],
    ignoreCase: ['boolean'],
    lockOutWriters: ['boolean'],
  },
  rebuildIndex: indexWork,
  dropIndex: indexWork,
  checkIndexes: { ...indexWork, repair: ['boolean'] },
  registerCircuit: { ...limits, upload: ['boolean'], onUpload: ['function'], ceremony: ['object'] },
  ceremony: { file: ['Uint8Array'], hashes: ['Array'], trustedPowers: ['Uint8Array'], onProgress: ['function'] },
  enableGroups: { ...limits, membersMin: ['number'], zonesMin: ['number'], registryAgeMsMax: ['number'] },
  setOperators: { threshold: ['number'], add: ['Array'], remove: ['Array'], recovery: ['object'] },
} as const

/** The options of `setGrants` that decide about keys. The text `false` must not count as true. */
export const keyChangeKinds = {
  add: ['boolean'],
  read: ['boolean'],
  force: ['boolean'],
  takeKeys: ['boolean'],
  recoverable: ['boolean'],
} as const

const wait = { ...limits, published: true, inGroups: true, onGroup: true } as const
/** The results of `createKeyset` and `rotateKey` can be spread into these options. */
const version = {
  ...limits,
  keyset: true,
  keyEpoch: true,
  graceMs: true,
  readers: true,
  event: true,
  warnings: true,
} as const

/** For `refuseUnknownOptions`: the other arguments, and the objects within arguments. */
export const fieldsOf = {
  limits,
  wait,
  submit: { ...wait, byRecovery: true },
  forcible: { ...wait, byRecovery: true, force: true },
  setOperators: { ...wait, byRecovery: true, keepKit: true },
  grants: grant,
  namespace: namespaceDefinition,
  setGrants: { ...wait, ...keyChangeKinds },
  // The result of `addClient` is an identity too.
  listedClient: {
    request: true,
    client: true,
    secretKey: true,
    nextSecretKey: true,
    label: true,
    event: true,
    warnings: true,
  },
  addRecoveryKit: { ...limits, force: true },
  activateKeyVersion: version,
  destroyKeyVersion: version,
  rotateDueKeys: { ...limits, readers: true, graceMs: true },
  poll: { ...optionsOf.createPoll, choose: { least: true, most: true } },
  cosignerSet: { ...wait, members: true, quorum: true, answerPossession: true },
  operators: { ...optionsOf.setOperators, recovery: { threshold: true, delayMs: true, keys: true } },
  draft: { ...limits, validMs: true, byRecovery: true },
  node: { member: true, answerPossession: true, zone: true },
  pausedEntry: { index: true, digest: true, group: true },
} as const satisfies Record<string, KnownOptions>

/** One fixed value of every exported codec with a layout, and of every case of a choice: input of the golden vectors. */
import { encode, utf8, type Codec } from '@cipherlog/core'
import { labels, sha256, type Label } from '@cipherlog/crypto/hash'
import { publicKeyOf, signLabelled } from '@cipherlog/crypto/signature'
import * as format from '@cipherlog/format'
import * as joining from '@cipherlog/format/invitation'
import { clientSecret } from '@cipherlog/format/client-secret'
import * as batch from '@cipherlog/format/batch-record'
import * as cell from '@cipherlog/format/cell'
import * as bundle from '@cipherlog/format/command-bundle'
import * as state from '@cipherlog/format/state'
import { snapshotLeaf, snapshotManifest } from '@cipherlog/format/snapshot'
import { hardState } from '@cipherlog/format/hard-state'
import { confState, memberAddress, membershipChange } from '@cipherlog/format/membership'
import { entryName, entryRef, logPart, peerHeader, snapshotMeta } from '@cipherlog/format/peer-frame'
import { leafHash, nodeHash } from '@cipherlog/merkle/verify'
import { claimSamples } from './claim-samples.ts'
import { indexSamples } from './index-samples.ts'
import { namespaceSamples } from './namespace-samples.ts'
import { disclosureSamples } from './disclosure-samples.ts'
import { confirmationSamples } from './confirmation-samples.ts'
import { groupSamples } from './group-samples.ts'
import { operatorSamples, plainPolicy } from './operator-samples.ts'
import { pollSamples } from './poll-samples.ts'
import { ownCircuitSamples } from './own-circuit-samples.ts'
import { rekeySamples } from './rekey-samples.ts'
import { rescueSamples } from './rescue-samples.ts'
import { statisticsSamples } from './statistics-samples.ts'
import { sweepSamples } from './sweep-samples.ts'
import { transactionSamples } from './transaction-samples.ts'
import { caseOf, sample, type Sample } from './sample.ts'
import * as world from './world.ts'

/** A value made from the shape alone, for records that hold only counters, ids and flags. */
function plainValueOf({ shape }: Codec<unknown>, name: string): unknown {
  switch (shape.kind) {
    case 'uint':
      return Math.min(shape.max, Math.max(shape.min, name.length * 25))
    case 'bytes':
      return world.derived(name, Math.max(shape.min, Math.min(shape.max, 32)))
    case 'text':
      if (shape.pattern?.test(name) === false) throw new TypeError(`${name}: write a sample by hand`)
      return name
    case 'boolean':
      return true
    case 'constant':
      return shape.value
    case 'enumeration':
      return Object.values(shape.values)[0]
    case 'array':
      return Array.from({ length: Math.max(shape.min, 1) }, () => plainValueOf(shape.item, name))
    case 'tuple':
      return shape.items.map((item) => plainValueOf(item, name))
    case 'record':
      return Object.fromEntries(shape.fields.map((field) => [field.name, plainValueOf(field.codec, field.name)]))
    case 'choice':
      throw new TypeError(`${name}: write a sample by hand`)
  }
}

/** Samples of every case of a choice between plain records. */
function plainCasesOf(codec: Codec<unknown>): Sample[] {
  if (codec.shape.kind !== 'choice') throw new TypeError('not a choice')
  return codec.shape.cases.map(({ name, codec: chosen }) => {
    const value = { type: name, ...(plainValueOf(chosen, name) as object) }
    return sample(codec, value, name)
  })
}

const { derived, cluster, clientId, keysetId, createdAt } = world

const readerSecret = derived('key reader', 32)
const readerKey = { secretKey: readerSecret, publicKey: publicKeyOf(readerSecret) }
const member: format.KeysetMember = {
  signingKey: readerKey.publicKey,
  possession: world.possessionOf(format.roles.reader, readerKey),
  kemKey: world.readerKemKey,
}
const xwingVersion: format.KeyVersion = {
  memberKeys: [{ member: 0, key: derived('reader X-Wing key, epoch 1', 1216) }],
}
const nextXwingVersion: format.KeyVersion = {
  memberKeys: [{ member: 0, key: derived('reader X-Wing key, epoch 2', 1216) }],
}
const joinedXwingVersion: format.KeyVersion = {
  publicKey: derived('shared X-Wing key, epoch 3', 1216),
  shares: [{ member: 0, enc: derived('share enc', 1120), ciphertext: derived('share', 48) }],
  members: [member],
}
const elgamalVersion: format.KeyVersion = {
  publicKey: derived('elgamal public key', 64),
  possession: derived('elgamal proof of possession', 96),
  shares: [{ member: 0, enc: derived('share enc', 1120), ciphertext: derived('share', 48) }],
}
const claimOf = (keyEpoch: number, version: format.KeyVersion) =>
  encode(format.keyVersionClaim, [cluster, keysetId, keyEpoch, sha256(encode(format.keyVersion, version))])

const slice: format.StoredSlice = {
  keyEpoch: 1,
  count: 3,
  sum: derived('elgamal sum', 128),
  chain: derived('chain 3', 32),
  bound: 0,
}
const storedCell: format.StoredCell = {
  number: 2,
  namespace: 'revenue',
  key: new Uint8Array(0),
  slices: [slice, { ...slice, keyEpoch: 2, count: 1, chain: derived('chain 1', 32) }],
}
const sliceInput = (one: format.StoredSlice): [number, number, Uint8Array, Uint8Array, number] => [
  one.keyEpoch,
  one.count,
  sha256(one.sum),
  one.chain,
  one.bound,
]

const memberAddressValue: format.MemberAddress = {
  peerId: derived('new replica', 16),
  peers: '10.0.0.4:7444',
  api: 'https://10.0.0.4:7443',
}
const confStateValue: format.StoredConfState = {
  voters: [world.replicas[0].peerId],
  learners: [memberAddressValue.peerId],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
}

const signedPut = sha256(world.signedBundleBytes)
const appliedValue: format.Applied = {
  version: 1,
  origin: world.origin,
  leaf: world.bundleLeafIndex,
  digest: signedPut,
  verdicts: [format.verdicts.applied, format.verdicts.applied],
}
const appliedBytes = encode(format.applied, appliedValue)
const otherAnswer = leafHash(encode(format.applied, { ...appliedValue, leaf: appliedValue.leaf - 1 }))

const rewrapClaimValue: format.RewrapClaim = [cluster, keysetId, 2, world.envelopeId, sha256(world.wrapsBody), 0]

const erasedValue: format.ErasureStatement = {
  version: 1,
  cluster,
  group: format.group0,
  generation: 0,
  replica: world.replicas[0].peerId,
  leaf: 12,
  time: createdAt + 60_000,
}
const erasedBytes = encode(format.erasureStatement, erasedValue)

const link: format.PolicyChainLink = {
  event: encode(format.signedKeyEvent, world.replaceReplica.signed),
  origin: world.origin,
  leafIndex: world.replaceReplica.leafIndex,
  transitionCheckpoint: world.transitionCheckpoint,
}

const operatorSignatures = (label: Label, bytes: Uint8Array): [number, number, Uint8Array][] =>
  [0, 1].map((i) => [format.roles.operator, i, signLabelled(world.operators[i]!.secretKey, label, bytes)])

const stoppedEntry: format.StoppedEntry = { index: 1_042, digest: derived('payload', 32), stops: 2, software: '0.1.0' }

const quarantineValue: format.Quarantine = {
  version: 1,
  cluster,
  group: format.group0,
  generation: 0,
  index: 7,
  digest: signedPut,
  operatorSetVersion: 0,
}
const quarantineBytes = encode(format.quarantine, quarantineValue)

const groupStartValue: format.GroupStart = {
  version: 1,
  cluster,
  group: format.group0,
  generation: 1,
  oldOrigin: world.origin,
  end: world.seenAfterBundle,
  registryHead: world.bundleBatch.registryHead,
  operatorSetVersion: 0,
  cosigners: { members: [world.memberOf(world.replicas[4])], quorum: 1 },
  possessions: [[0, world.possessionOf(format.roles.answer, world.replicas[4].answer)]],
  startedAt: createdAt + 3_600_000,
}
const groupStartBytes = encode(format.groupStart, groupStartValue)
const listedErasures: format.ListedErasures = {
  names: [['orders', derived('a hidden name', 33)]],
  subjects: [derived('a hidden subject', 33)],
}
const signedGroupStartBytes = encode(format.signedGroupStart, [
  groupStartBytes,
  operatorSignatures(labels.groupStart, groupStartBytes),
])
const groupStartLink: format.PolicyChainLink = {
  event: signedGroupStartBytes,
  origin: world.origin.replace(/0$/, '1'),
  leafIndex: 0,
}

/** poll-samples.ts has the entries of trustees. */
type EntryType = Exclude<format.KeyringEntry['type'], 'trusteeShare' | 'openedPoll'>
const keyringEntries: { readonly [T in EntryType]: format.KeyringEntry & { readonly type: T } } = {
  client: { type: 'client', cluster, client: clientId, secretKey: world.clientKey.secretKey },
  operator: { type: 'operator', cluster, index: 0, secretKey: world.operators[0]!.secretKey },
  reader: { type: 'reader', cluster, signingKey: readerKey.secretKey, kemKey: derived('reader X-Wing seed', 32) },
  nameKey: { type: 'nameKey', cluster, version: 1, key: derived('name key', 32) },
  keyVersion: {
    type: 'keyVersion',
    cluster,
    keyset: keysetId,
    keyEpoch: 1,
    suite: format.suites.hpkeXwing,
    secret: derived('reader X-Wing seed, epoch 1', 32),
  },
  contentKey: {
    type: 'contentKey',
    cluster,
    keyset: keysetId,
    keyEpoch: 1,
    envelope: world.envelopeId,
    key: world.contentKey,
  },
  nextClient: { type: 'nextClient', cluster, client: clientId, secretKey: derived('next client key', 32) },
  formerClient: { type: 'formerClient', cluster, client: clientId, secretKey: derived('former client key', 32) },
}

const application: format.ApplicationMachine = { version: 1, code: derived('application code', 32) }
const namespaceDefinition: format.NamespaceDefinition = {
  name: 'revenue',
  machine: 'counter',
  suite: format.suites.elgamalBjj,
  keyset: keysetId,
  readPolicy: format.readPolicies.granted,
  circuit: 'sealed-amount-32',
}

const sealedName = { keyEpoch: 1, ephemeral: derived('ephemeral', 64), name: derived('cell name', 80) }

export const samples: readonly Sample[] = [
  sample(format.seen, world.seenAfterBundle),
  sample(format.cosignerMember, world.genesisValue.cosigners.members[0]!),
  sample(format.cosignerSet, world.genesisValue.cosigners),
  sample(format.keyQuorum, world.genesisValue.operators),

  sample(format.limits, world.genesisValue.limits),
  sample(format.circuit, { ...world.genesisValue.circuits[0]!, ceremony: derived('ceremony transcript', 32) }),
  sample(format.genesis, world.genesisValue),
  sample(format.roleSignature, world.addClient.signed[1][0]!),
  sample(format.possession, world.signedGenesisValue[1][0]!),
  sample(format.signedGenesis, world.signedGenesisValue),
  sample(format.possessionClaim, [cluster, format.roles.client, world.clientKey.publicKey]),

  sample(format.grant, {
    namespaces: 'orders/*',
    operations: ['add', 'envelope'],
    proofsPerMinute: 600,
    bytesPerMinute: 1_048_576,
    notAfter: createdAt + 31_536_000_000,
  }),
  sample(format.keysetMember, member),
  sample(format.keyVersion, xwingVersion, 'hpke-xwing'),
  sample(format.keyVersion, elgamalVersion, 'elgamal-bjj'),
  sample(format.keyVersion, joinedXwingVersion, 'members'),
  sample(format.memberSignature, [0, signLabelled(readerSecret, labels.ready, claimOf(1, xwingVersion))]),
  sample(format.vectorLimits, { length: 64, maxAbs: 1_000, maxCount: 4_000 }),
  sample(format.namespaceDefinition, namespaceDefinition, 'counter'),
  sample(
    format.namespaceDefinition,
    {
      name: 'cities',
      machine: 'kv',
      suite: format.suites.hpkeXwing,
      keyset: keysetId,
      readPolicy: format.readPolicies.public,
      ordered: true,
    },
    'ordered',
  ),
  sample(
    format.namespaceDefinition,
    {
      name: 'latency',
      machine: 'vector',
      suite: format.suites.bfv4096,
      keyset: keysetId,
      readPolicy: format.readPolicies.public,
      vector: { length: 64, maxAbs: 1_000, maxCount: 4_000 },
    },
    'vector',
  ),
  caseOf(format.keyOperation, world.addClient.value.operation),
  sample(
    format.keyOperation,
    { ...world.addClient.value.operation, type: 'addClient', reader: member } as format.KeyOperation,
    'addClient/reader',
  ),
  sample(
    format.keyOperation,
    {
      ...world.addClient.value.operation,
      type: 'addClient',
      replaces: new Uint8Array(16).fill(7),
    } as format.KeyOperation,
    'addClient/replaces',
  ),
  caseOf(format.keyOperation, {
    type: 'setGrants',
    client: clientId,
    grants: [{ namespaces: '*', operations: ['put'] }],
  }),
  sample(
    format.keyOperation,
    { type: 'setGrants', client: clientId, grants: [{ namespaces: '*', operations: ['read'] }], reader: member },
    'setGrants/reader',
  ),
  caseOf(format.keyOperation, { type: 'revokeClient', client: clientId, reason: 'decommissioned' }),
  caseOf(format.keyOperation, {
    type: 'createKeyset',
    keyset: keysetId,
    suite: format.suites.hpkeXwing,
    members: [member],
    readyMin: 1,
    version: xwingVersion,
    label: 'orders',
  }),
  caseOf(format.keyOperation, {
    type: 'addKeyVersion',
    keyset: keysetId,
    keyEpoch: 2,
    version: nextXwingVersion,
    endorsement: [0, signLabelled(readerSecret, labels.endorse, claimOf(2, nextXwingVersion))],
  }),
  caseOf(format.keyOperation, {
    type: 'addReader',
    keyset: keysetId,
    reader: member,
    endorsement: [0, signLabelled(readerSecret, labels.endorse, claimOf(1, { members: [member] }))],
  }),
  caseOf(format.keyOperation, {
    type: 'activateKeyVersion',
    keyset: keysetId,
    keyEpoch: 1,
    ready: [[0, signLabelled(readerSecret, labels.ready, claimOf(1, xwingVersion))]],
    graceMs: 0,
  }),
  caseOf(format.keyOperation, {
    type: 'compromiseKeyVersion',
    keyset: keysetId,
    keyEpoch: 1,
    reason: 'laptop stolen',
  }),
  caseOf(format.keyOperation, { type: 'createNamespace', ...namespaceDefinition }),
  sample(
    format.namespaceDefinition,
    {
      name: 'auctions',
      machine: 'sealed-bids',
      suite: format.suites.hpkeXwing,
      keyset: keysetId,
      readPolicy: format.readPolicies.public,
      application,
    },
    'application',
  ),
  sample(format.applicationMachine, application),
  caseOf(format.keyOperation, world.cosignerSetOperation),
  caseOf(format.keyOperation, { type: 'setRules', rulesVersion: 2, circuits: [world.genesisValue.circuits[0]!] }),
  caseOf(format.keyOperation, { type: 'setRetention', namespace: 'orders', retention: { keepMs: 86_400_000 } }),
  ...namespaceSamples(keysetId),
  sample(format.keyEvent, world.addClient.value),
  sample(format.signedKeyEvent, world.addClient.signed),
  sample(format.keyVersionClaim, [cluster, keysetId, 1, sha256(encode(format.keyVersion, xwingVersion))]),

  sample(joining.joinRequest, {
    version: 1,
    cluster,
    client: clientId,
    publicKey: world.clientKey.publicKey,
    possession: world.possessionOf(format.roles.client, world.clientKey),
    reader: member,
  }),
  sample(joining.joinSignatures, {
    version: 1,
    client: derived('join signature of the client', 64),
    reader: derived('join signature of the reader', 64),
  }),
  sample(joining.invitation, {
    version: 1,
    cluster,
    enc: derived('invitation enc', 1120),
    ciphertext: derived('invitation', 320),
  }),
  sample(joining.invitationContent, {
    client: clientId,
    name: 'example.com/ledger',
    endpoints: ['https://10.0.0.1:7443'],
    trustPolicy: plainPolicy,
    nameKeys: [[1, derived('name key', 32)]],
    keysets: [{ keyset: keysetId, suite: format.suites.hpkeXwing, secrets: [[1, derived('reader secret', 32)]] }],
  }),
  sample(clientSecret, {
    version: 1,
    endpoints: ['https://10.0.0.1:7443'],
    trustPolicy: plainPolicy,
    keys: [{ type: 'client', cluster, client: clientId, secretKey: derived('client secret', 32) }],
    ca: [],
  }),

  sample(format.keyEnvelope, world.envelopeValue),
  sample(format.wrap, world.wrapValue),
  sample(format.wraps, [world.wrapValue]),
  sample(format.wrapInfo, [utf8(labels.envelopeInfo), world.envelopeId, 1, world.wrapValue.readerKeyId]),
  sample(format.commitInput, world.commitInputValue),
  sample(format.rewrapClaim, rewrapClaimValue),
  sample(format.rewrap, {
    envelope: world.envelopeId,
    reader: publicKeyOf(derived('reader', 32)),
    signature: signLabelled(derived('reader', 32), labels.statement, encode(format.rewrapClaim, rewrapClaimValue)),
  }),

  sample(
    format.readRequest,
    {
      version: 1,
      cluster,
      client: clientId,
      time: createdAt,
      call: format.readCalls.value,
      replica: publicKeyOf(derived('tls key of a replica', 32)),
      namespace: 'orders',
      key: derived('stored key', 33),
      linearizable: true,
    },
    'value',
  ),
  sample(
    format.readRequest,
    {
      version: 1,
      cluster,
      client: clientId,
      time: createdAt,
      call: format.readCalls.watch,
      generation: 1,
      leaf: 12,
    },
    'watch',
  ),
  sample(
    format.readRequest,
    {
      version: 1,
      cluster,
      client: clientId,
      time: createdAt,
      call: format.readCalls.values,
      namespace: 'orders',
      keys: [derived('stored key', 33), derived('another stored key', 33)],
      linearizable: true,
    },
    'values',
  ),
  sample(
    format.readRequest,
    {
      version: 1,
      cluster,
      client: clientId,
      time: createdAt,
      call: format.readCalls.list,
      namespace: 'orders',
      key: new Uint8Array(0),
      linearizable: true,
      after: derived('stored key', 33),
      max: 256,
    },
    'list',
  ),
  sample(
    format.readRequest,
    {
      version: 1,
      cluster,
      client: clientId,
      time: createdAt,
      call: format.readCalls.history,
      namespace: 'orders',
      key: derived('stored key', 33),
      linearizable: true,
      generation: 1,
      leaf: 12,
      max: 256,
      command: 3,
    },
    'history',
  ),
  sample(format.sessionOpening, world.openingValue),
  sample(format.signedSessionOpening, world.signedOpeningValue),

  sample(bundle.bodyRef, world.putHead.ciphertext!),
  sample(format.commandHead, world.putHead),
  sample(format.commandHead, { ...world.putHead, valueFormat: 2 }, 'with a key commitment'),
  sample(format.commandBundle, world.bundleValue),
  sample(format.signedCommandBundle, world.signedBundleValue),
  sample(format.commandContext, {
    cluster,
    client: clientId,
    namespace: world.putHead.namespace,
    op: world.putHead.op,
    key: world.putHead.key,
    keyset: keysetId,
    keyEpoch: 1,
    suite: format.suites.hpkeXwing,
    envelope: world.envelopeId,
    commandId: world.putHead.commandId,
  }),

  sample(format.commandArguments, {
    idempotencyKey: { key: derived('idempotency key', 32), content: derived('idempotent content', 32) },
  }),
  sample(
    format.commandArguments,
    {
      condition: {
        position: { generation: 1, leaf: world.bundleLeafIndex, command: 1 },
        otherKey: derived('another spelling', 33),
      },
      expiry: { type: 'after', ms: 900_000 },
    },
    'condition and expiry',
  ),
  sample(format.commandArguments, { cellName: sealedName }, 'cell name'),
  sample(format.commandArguments, { subject: utf8('customer-7') }, 'subject'),
  sample(format.commandArguments, { clears: 3 }, 'put without subject and expiry'),
  ...claimSamples,
  ...indexSamples,
  sample(format.sealedCellName, sealedName),
  sample(format.cellNameKeyInput, [sealedName.ephemeral, world.putHead.key!]),
  sample(format.idempotencyKeyInput, [cluster, 'usage', 'evt-1']),
  sample(format.idempotentContentInput, [
    cluster,
    'usage',
    derived('idempotency key', 32),
    'append',
    new Uint8Array(0),
    sha256(utf8('content')),
  ]),

  sample(format.sentCommand, {
    version: 1,
    signed: world.signedBundleBytes,
    body: world.ciphertextBody,
    command: 1,
  }),

  sample(format.logEntry, [encode(format.signedSessionOpening, world.signedOpeningValue), new Uint8Array(0)]),
  sample(format.mark, { reason: format.markReasons.receipt }),
  sample(memberAddress, memberAddressValue),
  sample(membershipChange, {
    transition: format.confTransitions.auto,
    changes: [
      { type: format.confChangeTypes.remove, peerId: world.replicas[0].peerId },
      { type: format.confChangeTypes.addVoter, peerId: memberAddressValue.peerId },
    ],
    addresses: [memberAddressValue],
  }),
  sample(membershipChange, { transition: format.confTransitions.jointExplicit, changes: [] }, 'leave-joint'),
  sample(confState, confStateValue),
  sample(format.leafRecord, world.genesisLeaf, 'genesis'),
  sample(format.leafRecord, world.openingLeaf, 'session-opening'),
  sample(format.leafRecord, world.bundleLeaf, 'command-bundle'),
  sample(format.leafRecord, { ...world.bundleLeaf, numbers: [0, 1_000] }, 'numbered'),
  sample(format.leafRecord, { ...world.genesisLeaf, kind: format.leafKinds.decisions, aborted: [12, 300] }, 'aborted'),
  sample(batch.registryHead, world.bundleBatch.registryHead),
  sample(batch.batchRecord, world.bundleBatch, 'without-cells'),
  sample(batch.batchRecord, world.batchWithStateRoot, 'with-state-root'),

  sample(snapshotManifest, {
    version: 1,
    cluster,
    group: format.group0,
    generation: 0,
    index: world.bundleBatch.logIndex,
    term: 7,
    time: world.bundleBatch.logTime,
    confState: format.sortedConfState(confStateValue),
    treeSize: world.seenAfterBundle.treeSize,
    rootHash: world.seenAfterBundle.rootHash,
    batchRecord: encode(batch.batchRecord, world.bundleBatch),
    pairs: 12_345,
    bytes: format.snapshotChunkBytes + 23_456,
    chunks: [derived('chunk 0', 32), derived('chunk 1', 32)],
  }),
  sample(snapshotLeaf, {
    entry: encode(format.leafRecord, world.bundleLeaf),
    signed: world.signedBundleBytes,
    body: world.ciphertextBody,
  }),

  sample(cell.sliceDigestInput, sliceInput(slice)),
  sample(cell.cellDigestInput, [
    storedCell.number,
    storedCell.namespace,
    storedCell.key,
    storedCell.slices.map(sliceInput),
  ]),
  sample(cell.tombstoneInput, [2]),
  sample(cell.chainInput, [derived('chain 2', 32), 6, 1, 1, world.putHead.ciphertext!.sha256]),
  sample(cell.storedSlice, slice),
  sample(cell.storedCell, storedCell),
  sample(cell.cellProof, {
    cell: storedCell,
    cellCount: 4,
    path: [derived('sibling 0', 32), derived('sibling 1', 32)],
  }),

  sample(format.quarantine, quarantineValue),
  sample(format.signedQuarantine, [quarantineBytes, operatorSignatures(labels.quarantine, quarantineBytes)]),
  sample(format.groupStart, groupStartValue),
  sample(
    format.groupStart,
    { ...groupStartValue, groups: [{ group: derived('a group', 16), end: groupStartValue.end }] },
    'many logs',
  ),
  sample(format.groupStart, { ...groupStartValue, erasures: listedErasures }, 'erasures'),
  sample(format.listedErasures, listedErasures),
  sample(format.signedGroupStart, [groupStartBytes, operatorSignatures(labels.groupStart, groupStartBytes)]),
  sample(format.backedUpEnvelope, { id: world.envelopeId, wraps: world.wrapsBody }),
  sample(format.backedUpEnvelopes, [{ id: world.envelopeId, wraps: world.wrapsBody }]),
  sample(format.stoppedEntry, stoppedEntry),
  sample(format.applyNote, { version: 1, from: 1_040, ended: false, entry: stoppedEntry }),
  ...sweepSamples,

  sample(format.applied, appliedValue),
  ...confirmationSamples,
  sample(format.erasureStatement, erasedValue),
  sample(format.signedErasureStatement, [
    erasedBytes,
    signLabelled(world.replicas[0].answer.secretKey, labels.statement, erasedBytes),
  ]),
  sample(format.signedApplied, [
    appliedBytes,
    signLabelled(world.replicas[0].answer.secretKey, labels.applied, appliedBytes),
  ]),
  sample(format.sharedApplied, [
    appliedBytes,
    signLabelled(
      world.replicas[0].answer.secretKey,
      labels.sharedApplied,
      nodeHash(otherAnswer, leafHash(appliedBytes)),
    ),
    1,
    2,
    [otherAnswer],
  ]),
  sample(format.trustPolicy, {
    ...plainPolicy,
    witnesses: [world.witnessVkey],
    witnessesRequired: 1,
    start: world.seenAfterBundle,
  }),
  sample(format.policyChainLink, link, 'cosigner-set'),
  sample(format.policyChainLink, groupStartLink, 'group-start'),
  sample(format.policyChain, [world.signedGenesisBytes, [link]]),
  sample(format.receipt, {
    version: 1,
    leafRecord: encode(format.leafRecord, world.bundleLeaf),
    tlogProof: world.bundleTlogProof,
    policyChain: encode(format.policyChain, [world.signedGenesisBytes, []]),
  }),
  ...disclosureSamples,

  ...Object.values(keyringEntries).map((entry) => caseOf(format.keyringEntry, entry)),
  sample(format.keyringContent, { version: 1, entries: Object.values(keyringEntries), label: 'order service' }),
  sample(format.nodeKeys, {
    version: 1,
    peerId: world.replicas[0].peerId,
    tls: world.replicas[0].tls.secretKey,
    log: world.replicas[0].log.secretKey,
    cosigner: world.replicas[0].cosigner.secretKey,
    answer: world.replicas[0].answer.secretKey,
  }),

  sample(format.saltInput, [derived('random for salt', 32), sha256(utf8('padded plaintext'))]),
  sample(format.messageKeyInput, [derived('salt', 32), derived('context', 32)]),
  sample(format.blindNameInput, [cluster, 'orders', 'order-42']),

  sample(hardState, { term: 7, votedFor: world.replicas[0].peerId, commit: 1_042 }, 'voted'),
  sample(hardState, { term: 8, commit: 1_042 }, 'not-voted'),

  sample(entryRef, {
    term: 7,
    index: 1_042,
    kind: format.entryKinds.commandBundle,
    time: createdAt + 5_000,
    bytes: 2_048,
    digest: derived('payload', 32),
  }),
  sample(entryName, { index: 1_042, term: 7, digest: derived('payload', 32) }),
  sample(snapshotMeta, {
    index: 1_042,
    term: 7,
    time: createdAt + 5_000,
    confState: confStateValue,
    digest: derived('manifest', 32),
  }),
  sample(logPart, {
    fromIndex: 1_042,
    previousTerm: 6,
    entries: [
      {
        term: 7,
        index: 1_042,
        kind: format.entryKinds.commandBundle,
        time: createdAt + 5_000,
        bytes: 2_048,
        digest: derived('payload', 32),
      },
    ],
  }),
  ...plainCasesOf(peerHeader),

  sample(state.storedSession, {
    number: 1,
    firstSequence: 1,
    lastSequence: 2,
    digest: signedPut,
    leaf: world.bundleLeafIndex,
    verdicts: [format.verdicts.applied, format.verdicts.applied],
  }),
  sample(state.storedClientSessions, { highWaterMark: 3, open: [1, 3] }),
  sample(state.storedValue, { leaf: world.bundleLeafIndex, command: 1 }),
  sample(state.storedValue, { leaf: world.bundleLeafIndex, command: 1, expiresAt: createdAt + 9_000 }, 'expires'),
  sample(state.storedEnvelope, {
    envelope: world.envelopeValue,
    wraps: world.wrapsBody,
    leaf: world.bundleLeafIndex,
  }),
  sample(
    state.storedEnvelope,
    {
      envelope: world.envelopeValue,
      wraps: new Uint8Array(0),
      leaf: world.bundleLeafIndex,
      erased: { leaf: 14, command: 0 },
    },
    'erased',
  ),
  sample(state.storedErasure, { leaf: 12, command: 0 }),
  sample(state.storedAppendCounter, { count: 1_000, lastAt: createdAt + 5_000 }),
  sample(state.storedKeyEvent, {
    signed: encode(format.signedKeyEvent, world.addClient.signed),
    leafIndex: world.addClient.leafIndex,
    logTime: createdAt + 1_000,
  }),
  sample(state.storedQuarantine, {
    leaf: world.bundleLeafIndex,
    recorded: { leaf: 10, digest: sha256(quarantineBytes) },
  }),
  sample(state.storedQuarantine, { leaf: 11, kept: 70_000 }, 'kept'),
  sample(state.storedGroupStart, { signed: signedGroupStartBytes, links: [link, groupStartLink] }),
  sample(state.storedSeen, { rootHash: world.seenAfterBundle.rootHash, logTime: createdAt + 5_000 }),
  sample(state.storedQuota, { client: clientId, minute: 29_454_240, proofs: 12, bytes: 65_536 }),
  sample(state.storedVersionUse, { entries: 1_200, bytes: 98_304, before: { entries: 700, bytes: 57_344, setBy: 9 } }),
  sample(state.storedCellNames, [{ client: clientId, sealed: sealedName }]),
  sample(state.storedKeyUse, { leaf: world.bundleLeafIndex, command: 1, logTime: createdAt + 5_000 }),
  sample(state.storedSubjectErasure, { nameKeyVersion: 2 }),
  sample(state.storedKeyUseLogs, [{ generation: 0, endedAt: createdAt + 5_000 }]),
  sample(state.storedLedger, {
    rulesVersion: 1,
    appliedIndex: 6,
    logTime: createdAt + 6_000,
    treeSize: world.seenAfterBundle.treeSize,
    peaks: [world.seenAfterBundle.rootHash],
    tail: world.leafHashesAfterBundle,
    cellCount: 0,
    origin: world.origin,
  }),
  sample(state.storedGenesis, [world.signedGenesisBytes]),

  ...groupSamples,
  ...operatorSamples,
  ...ownCircuitSamples,
  ...rekeySamples,
  ...pollSamples,
  ...transactionSamples,
  ...rescueSamples,
  ...statisticsSamples,
]

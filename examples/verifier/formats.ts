/** The CDDL of docs/reference/formats, with the same names and limits. */
import { bool, bytes, choice, list, map, text, tuple, uint } from './cbor.ts'

export const kinds = { keyEvent: 1, commandBundle: 3, batchRecord: 5, order: 12, settle: 15 }
export const roles = { operator: 1, recovery: 2, answer: 3 }
export const applied = 0
export const hpkeXwing = 1
export const directoryAlgorithm = 3
export const rootGroup = Buffer.alloc(16)
export const timeMax = 8.64e15

const time = uint(0, timeMax)
const seen = map({ treeSize: [1, uint()], rootHash: [2, bytes(32)] })
export const trustPolicy = map(
  {
    version: [0, uint(1, 1)],
    cluster: [1, bytes(32)],
    group: [2, bytes(16)],
    generation: [3, uint()],
    witnesses: [4, list(0, 16, text(512))],
    witnessesRequired: [5, uint(0, 16)],
  },
  { start: [6, seen] },
)

const possession = tuple(uint(1, 3), uint(0, 15), bytes(64))
export const signedGenesis = tuple(bytes(1, 262_144), list(0, 64, possession))

const clusterName = text(128, /^[a-z0-9.-]+(\/[a-z0-9.-]+)*$/)
const limits = map({
  sessionsPerClientMax: [1, uint(1, 1024)],
  bundleBytesMax: [2, uint(1024, 1_048_576)],
  bodiesBytesMax: [3, uint(1024, 8_388_608)],
  slicesPerCellMax: [4, uint(1, 256)],
  maxClockErrorMs: [5, uint(0, 60_000)],
  batchIntervalMs: [6, uint(1, 60_000)],
  snapshotEveryLeaves: [7, uint(1, 1_000_000_000)],
})
const keyQuorum = map({ threshold: [1, uint(1, 16)], keys: [2, list(1, 16, bytes(32))] })
const recovery = map({ keys: [1, keyQuorum], delayMs: [2, uint(0, 31_536_000_000)] })
const cosignerMember = map({
  peerId: [1, bytes(16)],
  tlsKey: [2, bytes(32)],
  logKey: [3, bytes(32)],
  cosignerKey: [4, bytes(32)],
  answerKey: [5, bytes(32)],
})
const cosignerSet = map({ members: [1, list(1, 7, cosignerMember)], quorum: [2, uint(1, 7)] })
const circuitId = text(64, /^[a-z][a-z0-9-]*$/)
const provenField = map({ name: [1, text(64, /^[A-Za-z][A-Za-z0-9_]*$/)], bits: [2, uint(1, 64)] })
const circuitRule = map({ fields: [1, list(1, 15, provenField)], source: [2, bytes(32)], file: [3, bytes(32)] })
const circuit = map(
  { id: [1, circuitId], r1cs: [2, bytes(32)], verificationKey: [3, bytes(288, 16_384)] },
  { ceremony: [4, bytes(32)], rule: [5, circuitRule] },
)
export const genesis = map(
  {
    version: [0, uint(1, 1)],
    createdAt: [1, time],
    mode: [2, uint(1, 2)],
    name: [3, clusterName],
    rulesVersion: [4, uint(1, 65_535)],
    limits: [5, limits],
    operators: [6, keyQuorum],
    cosigners: [8, cosignerSet],
    circuits: [9, list(0, 64, circuit)],
  },
  { recovery: [7, recovery] },
)

export const signedKeyEvent = tuple(bytes(1, 1_048_576), list(1, 16, tuple(uint(1, 4), uint(0, 15), bytes(64))))

const namespacePattern = text(128, /^(\*|[a-z0-9][a-z0-9._-]*(\/[a-z0-9][a-z0-9._-]*)*(\/\*)?)$/)
const operationName = text(32, /^[a-z][a-z0-9-]*$/)
const grant = map(
  { namespaces: [1, namespacePattern], operations: [2, list(1, 16, operationName)] },
  { proofsPerMinute: [3, uint(0, 1_000_000)], bytesPerMinute: [4, uint()], notAfter: [5, time] },
)
const keysetMember = map({ signingKey: [1, bytes(32)], possession: [2, bytes(64)], kemKey: [3, bytes(1216)] })
const addClient = map(
  { client: [1, bytes(16)], publicKey: [2, bytes(32)], possession: [3, bytes(64)], grants: [4, list(0, 64, grant)] },
  { label: [5, text(64)], reader: [6, keysetMember], kemKey: [7, bytes(1216)], replaces: [8, bytes(16)] },
)
const namespaceName = text(128, /^[a-z0-9][a-z0-9._-]*(\/[a-z0-9][a-z0-9._-]*)*$/)
const vectorLimits = map({
  length: [1, uint(1, 8192)],
  maxAbs: [2, uint(1, 2_147_483_647)],
  maxCount: [3, uint(1, 2_147_483_647)],
})
const applicationMachine = map({ version: [1, uint(1, 4_294_967_295)], code: [2, bytes(32)] }, { isolated: [3, bool] })
const retention = map({}, { keepMs: [1, uint(0, 3_153_600_000_000)] })
const pollDefinition = map(
  {
    options: [1, list(1, 30, text(128))],
    least: [2, uint(0, 30)],
    most: [3, uint(1, 30)],
    opensAt: [4, time],
    closesAt: [5, time],
    ballotsMin: [6, uint(1, 4_294_967_295)],
  },
  { question: [7, text(1024)] },
)
const namespaceDefinition = map(
  {
    name: [1, namespaceName],
    machine: [2, text(32, /^[a-z][a-z0-9-]*$/)],
    suite: [3, uint(1, 5)],
    keyset: [4, bytes(16)],
    readPolicy: [5, uint(1, 2)],
  },
  {
    circuit: [6, circuitId],
    vector: [7, vectorLimits],
    application: [8, applicationMachine],
    ordered: [9, bool],
    retention: [10, retention],
    poll: [12, pollDefinition],
    parameter: [13, uint()],
    noDelete: [14, bool],
    permanentMs: [15, uint(1)],
  },
)
const cosignerSetEvent = map({ set: [1, cosignerSet], possessions: [2, list(0, 7, tuple(uint(0, 6), bytes(64)))] })
const listedErasures = map(
  {
    names: [1, list(0, 65_536, tuple(namespaceName, bytes(1, 512)))],
    subjects: [2, list(0, 65_536, bytes(1, 64))],
  },
  { partitions: [3, list(1, 65_536, tuple(namespaceName, bytes(16)))] },
)
const restoreGroup = map(
  { start: [1, bytes(1, 4096)], members: [2, list(1, 7, bytes(16))] },
  { erasures: [3, listedErasures] },
)
const newOperators = map(
  { operators: [1, keyQuorum], possessions: [2, list(0, 32, possession)] },
  { recovery: [3, recovery] },
)
const setRetention = map({ namespace: [1, namespaceName], retention: [2, retention] })
const changeClientKey = map({
  client: [1, bytes(16)],
  publicKey: [2, bytes(32)],
  possession: [3, bytes(64)],
  signature: [4, bytes(64)],
})
const listErasures = map({ group: [1, bytes(16)], erasures: [2, listedErasures] })
/** The operation ends its event, so one that no step needs is skipped by taking the rest. */
const keyOperation = choice(
  {
    addClient: [1, addClient],
    createNamespace: [8, namespaceDefinition],
    cosignerSet: [9, cosignerSetEvent],
    restoreGroup: [14, restoreGroup],
    setOperators: [16, newOperators],
    setRetention: [21, setRetention],
    changeClientKey: [22, changeClientKey],
    listErasures: [26, listErasures],
  },
  (reader) => reader.take(reader.rest.length),
)
export const keyEvent = map({
  version: [0, uint(1, 1)],
  cluster: [1, bytes(32)],
  operatorSetVersion: [2, uint()],
  number: [3, uint(1)],
  previous: [4, bytes(32)],
  notAfter: [5, time],
  seen: [6, seen],
  operation: [7, keyOperation],
})

const roleSignature = tuple(uint(1, 2), uint(0, 15), bytes(64))
export const signedGroupStart = tuple(bytes(1, 598_016), list(1, 16, roleSignature))

const registryHead = map({ number: [1, uint()], digest: [2, bytes(32)] })
const restoredGroup = map({ group: [1, bytes(16)], end: [2, seen] })
const rescuedLog = map({
  origin: [1, text(256)],
  end: [2, seen],
  cosigned: [3, uint()],
  held: [4, uint()],
  checkpoints: [5, list(0, 8, seen)],
  partsFrom: [6, uint()],
})
const rescue = map({ rules: [1, uint(6, 8)], logs: [2, list(1, 2048, rescuedLog)] }, { hasGaps: [3, uint(1, 1)] })
export const groupStart = map(
  {
    version: [0, uint(1, 1)],
    cluster: [1, bytes(32)],
    group: [2, bytes(16)],
    generation: [3, uint(1)],
    oldOrigin: [4, text(256)],
    end: [5, seen],
    registryHead: [6, registryHead],
    operatorSetVersion: [7, uint()],
    cosigners: [8, cosignerSet],
    possessions: [9, list(0, 7, tuple(uint(0, 6), bytes(64)))],
    startedAt: [10, time],
  },
  { groups: [11, list(1, 1024, restoredGroup)], erasures: [12, listedErasures], rescue: [13, rescue] },
)

const endedLog = map({ origin: [1, text(256)], end: [2, seen] })
export const successorStart = map(
  {
    version: [0, uint(2, 2)],
    cluster: [1, bytes(32)],
    group: [2, bytes(16)],
    generation: [3, uint()],
    height: [4, uint(1)],
    from: [5, bytes(0, 641)],
    order: [7, uint()],
    predecessors: [8, list(1, 2, endedLog)],
    registryHead: [9, registryHead],
    startedAt: [10, time],
  },
  { to: [6, bytes(0, 641)] },
)

const transitionEnd = map({ batchRecord: [1, bytes(1, 65_535)], path: [2, list(0, 64, bytes(32))] })
const policyChainLink = map(
  { event: [1, bytes(1, 1_052_672)], origin: [2, text(256)], leafIndex: [3, uint()] },
  { transitionCheckpoint: [4, text(65_536)], end: [5, transitionEnd] },
)
export const policyChain = tuple(bytes(1, 270_000), list(0, 256, policyChainLink))

export const leafRecord = map(
  { kind: [1, uint(0, 15)], group: [2, bytes(16)], logIndex: [3, uint()], logTime: [4, time], digest: [5, bytes(32)] },
  {
    client: [6, bytes(16)],
    session: [7, uint()],
    firstSequence: [8, uint()],
    sequenceCount: [9, uint(1, 256)],
    epochs: [10, list(0, 256, uint(0, 4_294_967_295))],
    verdicts: [11, list(0, 256, uint(0, 255))],
    numbers: [12, list(1, 256, uint())],
    aborted: [13, list(1, 1024, uint())],
  },
)

export const batchRecord = map(
  {
    kind: [1, uint(5, 5)],
    group: [2, bytes(16)],
    logIndex: [3, uint()],
    logTime: [4, time],
    firstLeaf: [5, uint()],
    leafCount: [6, uint(1, 255)],
    batchRoot: [7, bytes(32)],
    registryHead: [9, registryHead],
    rulesVersion: [10, uint(1, 65_535)],
  },
  { stateRoot: [8, tuple(uint(1, 255), bytes(32))], decisions: [11, bytes(32)] },
)

const orderedSplit = map({ at: [1, bytes(0, 641)] })
const orderedMerge = map({ with: [1, bytes(16)] })
const orderedMove = map({}, { comes: [1, bytes(16)], goes: [2, bytes(16)] })
const orderedChange = choice({ split: [1, orderedSplit], merge: [2, orderedMerge], move: [3, orderedMove] })
const openOrder = map(
  { number: [1, uint(1)], change: [2, orderedChange] },
  { member: [3, cosignerMember], generation: [4, uint(1)] },
)
export const groupEntry = map(
  {
    number: [1, uint()],
    group: [2, bytes(16)],
    generation: [3, uint()],
    height: [4, uint()],
    from: [5, bytes(0, 641)],
    members: [7, cosignerSet],
  },
  {
    to: [6, bytes(0, 641)],
    recorded: [8, seen],
    order: [9, openOrder],
    successors: [10, list(1, 2, bytes(16))],
    endedAt: [11, time],
  },
)

export const receipt = map({
  version: [0, uint(1, 1)],
  leafRecord: [1, bytes(1, 65_535)],
  tlogProof: [2, text(131_072)],
  policyChain: [3, bytes(1, 4_194_304)],
})

const entryProof = map({ entry: [1, bytes(1, 4096)], entryCount: [2, uint(1)], path: [3, list(0, 64, bytes(32))] })
export const groupReceipt = map({
  version: [0, uint(2, 2)],
  leafRecord: [1, bytes(1, 65_535)],
  tlogProof: [2, text(131_072)],
  entry: [3, entryProof],
  rootBatchRecord: [4, bytes(1, 1024)],
  rootTlogProof: [5, text(131_072)],
  policyChain: [6, bytes(1, 4_194_304)],
})

export const signedCommandBundle = tuple(bytes(1, 1_048_576), bytes(64))

const bodyRef = map({ sha256: [1, bytes(32)], bytes: [2, uint(1, 8_388_608)] })
const commandHead = map(
  {
    namespace: [1, namespaceName],
    op: [2, operationName],
    keyset: [4, bytes(16)],
    keyEpoch: [5, uint(1, 4_294_967_295)],
    suite: [6, uint(1, 5)],
    commandId: [10, bytes(16)],
  },
  {
    valueFormat: [0, uint(2, 2)],
    key: [3, bytes(1, 512)],
    envelope: [7, bytes(32)],
    circuit: [8, circuitId],
    args: [9, bytes(1, 4096)],
    ciphertext: [11, bodyRef],
    proof: [12, bodyRef],
    wraps: [13, bodyRef],
  },
)
const transactionDescriptor = map({
  nonce: [1, bytes(16)],
  deadline: [2, time],
  registry: [3, uint()],
  groups: [4, list(1, 32, bytes(16))],
})
export const commandBundle = map(
  {
    version: [0, uint(1, 1)],
    cluster: [1, bytes(32)],
    group: [2, bytes(16)],
    generation: [3, uint()],
    registry: [4, uint()],
    client: [5, bytes(16)],
    session: [6, uint(1)],
    firstSequence: [7, uint(1)],
    auth: [10, uint(1, 1)],
    heads: [11, list(1, 256, commandHead)],
  },
  { notAfter: [8, time], atomic: [9, bool], transaction: [12, transactionDescriptor] },
)

const idempotencyKey = map({ key: [1, bytes(32)], content: [2, bytes(32)] })
const valuePosition = map({ generation: [1, uint()], leaf: [2, uint()], command: [3, uint(0, 255)] })
const unerasedSubject = map({ subject: [1, bytes(1, 64)], nameKeyVersion: [2, uint(0, 255)] })
const condition = map(
  {},
  {
    position: [1, valuePosition],
    otherKey: [2, bytes(1, 512)],
    unwrittenUntil: [3, time],
    unerased: [4, unerasedSubject],
  },
)
const expiryAt = map({ time: [1, time] })
const expiryAfter = map({ ms: [1, uint(1)] })
const expiry = choice({ at: [1, expiryAt], after: [2, expiryAfter] })
const sealedCellName = map({
  keyEpoch: [1, uint(1, 4_294_967_295)],
  ephemeral: [2, bytes(64)],
  name: [3, bytes(80, 1040)],
})
const transition = map({ commitment: [1, bytes(32)] }, { previous: [2, bytes(32)] })
export const commandArguments = map(
  {},
  {
    idempotencyKey: [1, idempotencyKey],
    condition: [2, condition],
    expiry: [3, expiry],
    cellName: [4, sealedCellName],
    subject: [5, bytes(1, 64)],
    transition: [8, transition],
    atomic: [9, uint(2, 256)],
    claimed: [10, bytes(0, 512)],
    unlessUsed: [11, bytes(32)],
    indexes: [12, uint(1)],
    tags: [13, list(1, 4, bytes(16))],
    clears: [14, uint(1, 3)],
  },
)

export const keyEnvelope = map(
  {
    cluster: [1, bytes(32)],
    client: [2, bytes(16)],
    keyset: [3, bytes(16)],
    keyEpoch: [4, uint(1, 4_294_967_295)],
    commit: [6, bytes(32)],
  },
  { subject: [5, bytes(1, 64)] },
)

export const clientKeyProof = map({
  operatorChanges: [1, list(0, 256, bytes(1, 8192))],
  addClient: [2, bytes(1, 65_536)],
  keyChanges: [3, list(0, 16_384, tuple(bytes(32), bytes(64)))],
})
export const disclosure = map({
  version: [0, uint(1, 1)],
  receipt: [1, bytes(1, 4_718_592)],
  bundle: [2, bytes(1, 1_048_704)],
  command: [3, uint(0, 255)],
  ciphertext: [4, bytes(1, 8_388_608)],
  messageKey: [5, bytes(32)],
  receiptSha256: [6, bytes(32)],
})

export const disclosureV2 = map({
  version: [0, uint(2, 2)],
  receipt: [1, bytes(1, 4_718_592)],
  bundle: [2, bytes(1, 1_048_704)],
  command: [3, uint(0, 255)],
  ciphertext: [4, bytes(1, 8_388_608)],
  messageKey: [5, bytes(32)],
  receiptSha256: [6, bytes(32)],
  writerKey: [7, clientKeyProof],
})

export const unsignedLeaf = tuple(bytes(1, 4_800_000))

export const settleLeaf = map(
  { generation: [1, uint()] },
  {
    committed: [2, list(0, 16_384, bytes(16))],
    entries: [3, list(1, 32, groupEntry)],
    names: [4, list(1, 1024, tuple(namespaceName, bytes(1, 512)))],
    subjects: [5, list(1, 1024, tuple(bytes(16), bytes(1, 64)))],
    partitions: [6, list(1, 1024, tuple(namespaceName, bytes(16)))],
  },
)

export type ListedErasures = ReturnType<typeof listedErasures>
export type TrustPolicy = ReturnType<typeof trustPolicy>
export type CosignerSet = ReturnType<typeof cosignerSet>
export type KeyQuorum = ReturnType<typeof keyQuorum>
export type KeyEvent = ReturnType<typeof keyEvent>
export type GroupStart = ReturnType<typeof groupStart>
export type PolicyChainLink = ReturnType<typeof policyChainLink>
export type LeafRecord = ReturnType<typeof leafRecord>
export type BatchRecord = ReturnType<typeof batchRecord>
export type GroupEntry = ReturnType<typeof groupEntry>
export type CommandHead = ReturnType<typeof commandHead>
export type ClientKeyProof = ReturnType<typeof clientKeyProof>

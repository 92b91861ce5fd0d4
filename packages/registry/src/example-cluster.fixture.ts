/** A small cluster in memory with real keys and a real tree, for the tests of this package. */
import { bigintToBytes, concatBytes, encode, errorCode, toHex, utf8 } from '@cipherlog/core'
import { addElgamal, babyJubjubOrder, elgamalPopChallenge } from '@cipherlog/crypto/evaluate/elgamal'
import { sha256 } from '@cipherlog/crypto/hash'
import { publicKeyOf, sign } from '@cipherlog/crypto/signature'
import {
  batchRecord as batchRecordCodec,
  formatVersion,
  group0,
  leafKinds,
  leafRecord as leafRecordCodec,
  modes,
  roles,
  type BatchRecord,
  type Circuit,
  type Genesis,
  type Grant,
  type KeyOperation,
  type KeysetMember,
  type KeyVersion,
  type Suite,
  type TrustPolicy,
} from '@cipherlog/format'
import {
  cosignatureKeyType,
  cosignatureMessage,
  cosignerName,
  ed25519KeyType,
  formatCheckpoint,
  formatNote,
  formatTimedSignature,
  formatVkey,
  keyId,
  leafHash,
  type NoteSignature,
  origin as originOf,
  type VerifierKey,
} from '@cipherlog/merkle/verify'
import { cosignerSetOf, idOf, keyOf, opaque, seedOf } from '@cipherlog/testkit/paper-keys'
import { recursiveConsistency, recursivePath, recursiveRoot } from '@cipherlog/merkle/recursive-twin'
import { endorseSignature, possessionOf, readySignature } from './model/claims.ts'
import { clusterOf, defaultLimits, signGenesis } from './model/genesis.ts'
import { buildKeyEvent, type ChainPosition, signKeyEvent } from './events/key-event.ts'
import { Registry } from './registry.ts'

export { cosignerSetOf, idOf, keyOf, opaque, seedOf }

export const createdAt = 1_700_000_000_000
export const name = 'example.com/ledger'
export const operatorNames = ['olga', 'otto', 'ole']
export const recoveryNames = ['rita', 'rolf']

export const circuitOf = (id: string, ceremony = true): Circuit => ({
  id,
  r1cs: sha256(utf8(id)),
  verificationKey: opaque(`vk ${id}`, 288),
  ...(ceremony ? { ceremony: sha256(utf8(`ceremony ${id}`)) } : {}),
})

export const genesisOf = (changes: Partial<Genesis> = {}): Genesis => ({
  version: formatVersion,
  createdAt,
  mode: modes.production,
  name,
  rulesVersion: 1,
  limits: defaultLimits,
  operators: { threshold: 2, keys: operatorNames.map(keyOf) },
  recovery: { keys: { threshold: 1, keys: recoveryNames.map(keyOf) }, delayMs: 86_400_000 },
  cosigners: cosignerSetOf(['r1', 'r2', 'r3']),
  circuits: [circuitOf('sealed-amount-32')],
  ...changes,
})

/** Every secret that a genesis of these replicas needs. */
export const genesisSecrets = (replicas: readonly string[] = ['r1', 'r2', 'r3']): Uint8Array[] =>
  [...operatorNames, ...recoveryNames, ...replicas.map((replica) => `${replica} answer`)].map(seedOf)

export const genesis = genesisOf()
export const signedGenesis = signGenesis(genesis, genesisSecrets())
export const cluster = clusterOf(genesis)
export const origin = originOf({ name, cluster, group: group0, generation: 0 })

export const trustPolicyOf = (changes: Partial<TrustPolicy> = {}): TrustPolicy => ({
  version: formatVersion,
  cluster,
  group: group0,
  generation: 0,
  witnesses: [],
  witnessesRequired: 0,
  ...changes,
})

/** The vkey of an outside witness. */
export const witnessVkey = (witness: string): string => formatVkey(witnessKeyOf(witness))
const witnessKeyOf = (witness: string): VerifierKey => ({
  name: `${witness.replaceAll(' ', '-')}.example`,
  type: cosignatureKeyType,
  publicKey: keyOf(witness),
})

export const addClient = (client: string, grants: Grant[] = []): Extract<KeyOperation, { type: 'addClient' }> => ({
  type: 'addClient',
  client: idOf(client),
  publicKey: keyOf(client),
  possession: possessionOf(seedOf(client), roles.client, cluster),
  grants,
})

export const memberOf = (reader: string): KeysetMember => ({
  signingKey: keyOf(reader),
  possession: possessionOf(seedOf(reader), roles.reader, cluster),
  kemKey: opaque(`${reader} kem`, 1216),
})

/** An hpke-xwing version with a fresh key for each of the members. */
export const memberKeysVersion = (what: string, members: readonly number[]): KeyVersion => ({
  memberKeys: members.map((member) => ({ member, key: opaque(`${what} ${member}`, 1216) })),
})

export const shareFor = (member: number) => ({ member, enc: new Uint8Array(1120), ciphertext: new Uint8Array(48) })

/** An ElGamal version with secret key 1 or 2, so that no scalar multiplication is needed: PK = G or 2G, T = G. */
export const elgamalVersion = (keyset: string, keyEpoch: number, secretKey: 1 | 2 = 1): KeyVersion => {
  const generator = concatBytes(
    bigintToBytes(5299619240641551281634865583518297030282874472190772894086521144482721001553n, 32),
    bigintToBytes(16950150798460657717958625567821834550301663161624707787222815936182638968203n, 32),
  )
  const pair = concatBytes(generator, generator)
  const publicKey = secretKey === 1 ? generator : addElgamal(pair, pair).slice(0, 64)
  const challenge = elgamalPopChallenge({ cluster, keyset: idOf(keyset), keyEpoch, publicKey }, generator)
  const z = (1n + challenge * BigInt(secretKey)) % babyJubjubOrder
  return { publicKey, possession: concatBytes(generator, bigintToBytes(z, 32)) }
}

export const createKeyset = (
  keyset: string,
  suite: Suite,
  version: KeyVersion,
  readers: readonly string[] = ['ada', 'bob'],
  readyMin = 1,
): Extract<KeyOperation, { type: 'createKeyset' }> => ({
  type: 'createKeyset',
  keyset: idOf(keyset),
  suite,
  members: readers.map(memberOf),
  readyMin,
  version,
})

export const addKeyVersion = (
  keyset: string,
  keyEpoch: number,
  version: KeyVersion,
  endorser: readonly [index: number, reader: string] = [0, 'ada'],
): Extract<KeyOperation, { type: 'addKeyVersion' }> => ({
  type: 'addKeyVersion',
  keyset: idOf(keyset),
  keyEpoch,
  version,
  endorsement: [
    endorser[0],
    endorseSignature(seedOf(endorser[1]), { cluster, keyset: idOf(keyset), keyEpoch, version }),
  ],
})

/** @param keyEpoch - version in use. */
export const addReader = (
  keyset: string,
  keyEpoch: number,
  reader: string,
  endorser: readonly [index: number, reader: string] = [0, 'ada'],
): Extract<KeyOperation, { type: 'addReader' }> => {
  const claim = { cluster, keyset: idOf(keyset), keyEpoch, version: { members: [memberOf(reader)] } }
  return {
    type: 'addReader',
    keyset: idOf(keyset),
    reader: memberOf(reader),
    endorsement: [endorser[0], endorseSignature(seedOf(endorser[1]), claim)],
  }
}

export const activate = (
  keyset: string,
  keyEpoch: number,
  version: KeyVersion,
  graceMs = 0,
  ready: readonly (readonly [index: number, reader: string])[] = [[0, 'ada']],
): Extract<KeyOperation, { type: 'activateKeyVersion' }> => ({
  type: 'activateKeyVersion',
  keyset: idOf(keyset),
  keyEpoch,
  graceMs,
  ready: ready.map(([index, reader]) => [
    index,
    readySignature(seedOf(reader), { cluster, keyset: idOf(keyset), keyEpoch, version }),
  ]),
})

export const cosignerSetEvent = (
  replicas: readonly string[],
  quorum?: number,
): Extract<KeyOperation, { type: 'cosignerSet' }> => ({
  type: 'cosignerSet',
  set: cosignerSetOf(replicas, quorum),
  possessions: replicas.map((replica, i) => [i, possessionOf(seedOf(`${replica} answer`), roles.answer, cluster)]),
})

export const nodesEvent = (
  listed: Readonly<Record<string, string>>,
  retired: readonly string[] = [],
): Extract<KeyOperation, { type: 'nodes' }> => ({
  type: 'nodes',
  ...(Object.keys(listed).length === 0
    ? {}
    : {
        listed: Object.entries(listed).map(([node, zone]) => ({
          member: cosignerSetOf([node]).members[0]!,
          possession: possessionOf(seedOf(`${node} answer`), roles.answer, cluster),
          zone,
        })),
      }),
  ...(retired.length === 0 ? {} : { retired: retired.map(idOf) }),
})

/** Signs an operation as the next event, by the first two operators unless said otherwise. */
export const signedEvent = (
  after: ChainPosition,
  operation: KeyOperation,
  options: { notAfter?: number; seen?: { treeSize: number; rootHash: Uint8Array }; operators?: readonly number[] } = {},
): Uint8Array => {
  const { notAfter = createdAt + 3_600_000, seen = { treeSize: 2, rootHash: new Uint8Array(32) } } = options
  return signKeyEvent(
    buildKeyEvent({ after, operation, seen, notAfter }),
    (options.operators ?? [0, 1]).map((index) => ({ index, secretKey: seedOf(operatorNames[index]!) })),
  )
}

export interface NoteOptions {
  readonly replicas: readonly string[]
  /** Replicas whose log key signs; the first of `replicas` by default. */
  readonly logs?: readonly string[]
  readonly witnesses?: readonly string[]
  readonly timeSeconds?: number
  readonly rootHash?: Uint8Array
  readonly origin?: string
}

/** Registry, leaves and log time of an honest cluster. */
export class ExampleCluster {
  readonly registry = Registry.fromGenesis(signedGenesis)
  readonly signedEvents: Uint8Array[] = [signedGenesis]
  readonly leaves: Uint8Array[] = []
  readonly notes = new Map<number, string>()
  logTime = createdAt
  #firstLeaf = 0

  constructor() {
    this.addLeaf(leafKinds.genesis, signedGenesis)
    this.closeBatch()
  }

  addLeaf(kind: 0 | 1 | 2 | 3, signed: Uint8Array, verdicts?: number[]): number {
    const { logTime } = this
    const record = { kind, group: group0, logIndex: this.leaves.length, logTime, digest: sha256(signed) }
    this.leaves.push(encode(leafRecordCodec, verdicts === undefined ? record : { ...record, verdicts }))
    return this.leaves.length - 1
  }

  /** Applies an operation as the next event; one millisecond passes. @param sign - default: the first two operators. */
  apply(operation: KeyOperation, sign = signedEvent): Uint8Array {
    this.logTime += 1
    const signed = sign(this.registry, operation)
    const checked = this.registry.check(signed, { logTime: this.logTime, knowsSeen: () => true })
    if (checked.kind === 'duplicate') throw new Error('the example repeats an event')
    this.registry.apply(checked, { leafIndex: this.addLeaf(leafKinds.keyEvent, signed), logTime: this.logTime })
    this.signedEvents.push(signed)
    return signed
  }

  /**
   * Writes the batch record; returns the tree size. @param stateRoot - the state root of a root log with a directory.
   */
  closeBatch(stateRoot?: BatchRecord['stateRoot']): number {
    const leafCount = this.leaves.length - this.#firstLeaf
    const record = encode(batchRecordCodec, {
      kind: leafKinds.batchRecord,
      group: group0,
      logIndex: this.leaves.length,
      logTime: this.logTime,
      firstLeaf: this.#firstLeaf,
      leafCount,
      batchRoot: rootOf(this.leaves.slice(this.#firstLeaf)),
      registryHead: this.registry.head,
      rulesVersion: this.registry.rulesVersion,
      ...(stateRoot === undefined ? {} : { stateRoot }),
    })
    this.leaves.push(record)
    this.#firstLeaf = this.leaves.length
    if (this.registry.transitionPending) {
      const path = this.inclusionProof(this.leaves.length - 1)
      const end = this.registry.closesBatch ? { batchRecord: record, path } : undefined
      this.registry.noteTransition(this.leaves.length, end)
    }
    return this.leaves.length
  }

  /** A checkpoint note of the first `size` leaves. */
  note(size: number, options: NoteOptions): string {
    const {
      replicas,
      logs = replicas.slice(0, 1),
      witnesses = [],
      timeSeconds = Math.floor(this.logTime / 1000),
    } = options
    const noteOrigin = options.origin ?? origin
    const rootHash = options.rootHash ?? rootOf(this.leaves.slice(0, size))
    const text = formatCheckpoint({ origin: noteOrigin, size, rootHash })
    const cosigners = [
      ...replicas.map((replica) => ({ seed: seedOf(`${replica} cosigner`), key: cosignerKeyOf(replica) })),
      ...witnesses.map((witness) => ({ seed: seedOf(witness), key: witnessKeyOf(witness) })),
    ]
    return formatNote(text, [
      ...logs.map((replica): NoteSignature => {
        const seed = seedOf(`${replica} log`)
        const key: VerifierKey = { name: noteOrigin, type: ed25519KeyType, publicKey: publicKeyOf(seed) }
        return { name: key.name, keyId: keyId(key), signature: sign(seed, utf8(text)) }
      }),
      ...cosigners.map(({ seed, key }): NoteSignature => {
        const signature = sign(seed, cosignatureMessage(text, timeSeconds))
        return { name: key.name, keyId: keyId(key), signature: formatTimedSignature(timeSeconds, signature) }
      }),
    ])
  }

  /** The policy chain; transition notes must be in `notes`. */
  policyChain(): Uint8Array {
    return this.registry.policyChain((size) => this.notes.get(size))
  }

  inclusionProof(leafIndex: number, size = this.leaves.length): Uint8Array[] {
    return auditPath(this.leaves.slice(0, size), leafIndex)
  }
}

function cosignerKeyOf(replica: string): VerifierKey {
  const publicKey = keyOf(`${replica} cosigner`)
  return { name: cosignerName(name, toHex(idOf(replica))), type: cosignatureKeyType, publicKey }
}

/** The root of a tree of these leaves. */
export function rootOf(leaves: readonly Uint8Array[]): Uint8Array {
  return recursiveRoot(leaves.map(leafHash))
}

/** The inclusion proof of a leaf in a tree of these leaves. */
export function auditPath(leaves: readonly Uint8Array[], index: number): Uint8Array[] {
  return recursivePath(index, leaves.map(leafHash))
}

/** The consistency proof for a tree of `size1` leaves inside this one. */
export function consistencyPath(leaves: readonly Uint8Array[], size1: number): Uint8Array[] {
  return recursiveConsistency(size1, leaves.map(leafHash))
}

/** The `code` of the error that an action throws; undefined if it throws none. */
export function codeOf(action: () => unknown): string | undefined {
  try {
    action()
  } catch (error) {
    const code = errorCode(error)
    if (code === undefined) throw error
    return code
  }
  return undefined
}

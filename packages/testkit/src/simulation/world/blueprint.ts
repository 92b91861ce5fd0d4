/**
 * The beginning of a simulated cluster: replicas' keys, a genesis, and the key events that set up clients, keysets and
 * namespaces. It depends only on the number of replicas and the rules, so it is made once for many seeds.
 */
import { Keyring, type AmountProver, type Identity } from '@cipherlog/client'
import { concatBytes, utf8, type Clock, type Random } from '@cipherlog/core'
import { encryptElgamal, generateElgamalKey, openElgamal } from '@cipherlog/crypto/seal'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import {
  entryKinds,
  formatVersion,
  readPolicies,
  roles,
  suites,
  type KeyOperation,
  type NodeKeys,
  type Suite,
  type TrustPolicy,
} from '@cipherlog/format'
import { createMemoryState, Ledger, type LedgerOptions, type Proposal } from '@cipherlog/machine'
import { rootOfBatch } from '@cipherlog/merkle/batch'
import { createGenesis, makeKeyVersion, memberOf, readerOf } from '@cipherlog/operator'
import { sealedAmountStatement } from '@cipherlog/proof'
import { createTrapdoorKey } from '@cipherlog/proof/trapdoor'
import {
  buildKeyEvent,
  cosignerMemberOf,
  permanentLogsSince,
  positionAfter,
  possessionOf,
  readySignature,
  retentionSince,
  signKeyEvent,
  type ChainPosition,
  type OperatorSigner,
} from '@cipherlog/registry'
import { Prng } from '../../prng.ts'
import { epochMs } from './scheduler.ts'

/** Namespaces of every simulated cluster, by their kind. */
export const namespaces = { kv: 'orders', log: 'events', counter: 'revenue' } as const
/** Further `kv` namespaces of a cluster that gets many logs. They sort before, between and after the others. */
export const tellersNamespaces: readonly string[] = ['accounts', 'fees', 'stock']
/** A `kv` namespace without a retention, in which runs with wear build a long history. */
export const wearNamespace = 'archive'
/** A `log` namespace without a retention, for the tenants of runs with wear. */
export const wearLogNamespace = 'journal'
/** Only under rules that have permanent logs, and without wear. */
export const permanentLog = { name: 'minutes', termMs: 1500 } as const
/** The last namespace. Runs with wear have no tellers, and can give it a group that stays idle. */
export const idleNamespace = tellersNamespaces.at(-1)!
const circuit = 'sealed-amount-32'
const eventMsMax = 3_600_000
/** Low, so that there are many snapshots. */
const snapshotEveryLeaves = { oneLog: 10, manyLogs: 20 }
/** Number of clients on the log. A run may revoke the last one. */
const clientsMax = 4

/** There are no vectors, because their library cannot be seeded. */
export const ledgerOptions: LedgerOptions = {
  evaluator: { add: () => Promise.reject(new Error('a simulated cluster has no vectors')) },
  rootOfBatch,
}

/** A key whose trapdoor makes valid proofs from a seed. */
const trapdoor = createTrapdoorKey(utf8('simulation'))

/** Makes proofs under {@link trapdoor} in almost no time. */
export const trapdoorProver: AmountProver = {
  proveSealedAmount: ({ publicKey, ciphertext, context }) =>
    Promise.resolve(trapdoor.prove(sealedAmountStatement({ ciphertext, publicKey, context }), utf8('simulated proof'))),
  close: () => Promise.resolve(),
}

/** A proof under {@link trapdoor} that decodes, but for a statement that nobody uses. */
export function foreignProof(): Uint8Array {
  return trapdoor.prove(new Uint8Array(32).fill(1), utf8('another statement'))
}

export interface Blueprint {
  /** Names of the replicas, and their keys in the same order. */
  readonly names: readonly string[]
  readonly nodeKeys: readonly NodeKeys[]
  readonly signedGenesis: Uint8Array
  readonly trustPolicy: TrustPolicy
  readonly cluster: Uint8Array
  /** Name of the log in checkpoints. */
  readonly origin: string
  readonly clusterName: string
  readonly maxClockErrorMs: number
  readonly operator: OperatorSigner
  /** The rules of the genesis. */
  readonly rulesVersion: number
  readonly hasPermanentLog: boolean
  /** Key events to propose first, in order. */
  readonly setup: readonly Proposal[]
  /** Name key, and the keys of all versions: the first keyring of every reader. */
  readonly keyring: () => Keyring
  readonly keysets: { readonly records: Uint8Array; readonly amounts: Uint8Array }
  readonly clients: readonly Identity[]
}

export function randomOf(prng: Prng): Random {
  return {
    bytes(length) {
      const out = new Uint8Array(length)
      for (let at = 0; at < length; at++) out[at] = prng.uint32() & 0xff
      return out
    },
  }
}

/** Keys of a replica. `incarnation` counts the disks of its name. */
export function nodeKeysOf(name: string, incarnation = 0): NodeKeys {
  const random = randomOf(new Prng(seedOfText(`${name} ${incarnation}`)))
  const peerId = concatBytes(random.bytes(12), Uint8Array.of(0, 0, 0, incarnation))
  const [tls, log, cosigner, answer] = [random.bytes(32), random.bytes(32), random.bytes(32), random.bytes(32)]
  return { version: formatVersion, peerId, tls, log, cosigner, answer }
}

function seedOfText(text: string): number {
  return [...utf8(text)].reduce((seed, byte) => (Math.imul(seed, 31) + byte) >>> 0, 7)
}

const made = new Map<string, Promise<Blueprint>>()

/**
 * The blueprint of a cluster of `size` replicas that begins under these rules.
 * @param manyLogs - the cluster will get many logs, and clients will run transactions.
 * @param snapshotLeaves - the leaves between two snapshots.
 * @param wear - the cluster has {@link wearNamespace}, and its clients may erase.
 */
export function blueprintOf(
  size: number,
  rulesVersion: number,
  manyLogs = false,
  snapshotLeaves = snapshotEveryLeaves[manyLogs ? 'manyLogs' : 'oneLog'],
  wear = false,
): Promise<Blueprint> {
  const key = `${size} ${rulesVersion} ${manyLogs} ${snapshotLeaves} ${wear}`
  let blueprint = made.get(key)
  if (blueprint === undefined)
    made.set(key, (blueprint = makeBlueprint(size, rulesVersion, manyLogs, snapshotLeaves, wear)))
  return blueprint
}

/**
 * The first sum that a process opens takes several ticks of the event loop to build a table. Later ones use that table.
 */
async function openFirstSum(random: Random): Promise<void> {
  const { publicKey, secretKey } = generateElgamalKey(random)
  const { ciphertext } = encryptElgamal({ publicKey, amount: 0n, random })
  await openElgamal({ secretKey, ciphertext, max: 2n ** 24n })
}

async function makeBlueprint(
  size: number,
  rulesVersion: number,
  manyLogs: boolean,
  snapshotLeaves: number,
  wear: boolean,
): Promise<Blueprint> {
  const random = randomOf(new Prng(size))
  const names = Array.from({ length: size }, (_, i) => `r${i + 1}`)
  const nodeKeys = names.map((name) => nodeKeysOf(name))
  const operator: OperatorSigner = { index: 0, secretKey: random.bytes(32) }
  const clock: Clock = { now: () => epochMs, monotonic: () => 0 }
  const { signedGenesis, genesis, cluster, trustPolicy } = await createGenesis({
    name: 'simulation.example/ledger',
    mode: 'development',
    members: nodeKeys.map(cosignerMemberOf),
    answerPossession: (claim) => possessionOf(nodeKeys[claim.index]!.answer, roles.answer, claim.cluster),
    operators: { threshold: 1, secretKeys: [operator.secretKey] },
    circuits: [{ id: circuit, r1cs: new Uint8Array(32).fill(1), verificationKey: trapdoor.verificationKey }],
    limits: { snapshotEveryLeaves: snapshotLeaves },
    rulesVersion,
    clock,
  })
  const { ledger, closed } = await Ledger.create(createMemoryState(), signedGenesis, ledgerOptions)
  const seen = { treeSize: closed.size, rootHash: closed.rootHash }

  const setup: Proposal[] = []
  let position: ChainPosition = { cluster, operatorSetVersion: 0, head: { number: 0, digest: cluster } }
  const add = (operation: KeyOperation): void => {
    const bytes = buildKeyEvent({ after: position, operation, seen, notAfter: epochMs + eventMsMax })
    position = positionAfter(bytes)
    setup.push({ kind: entryKinds.keyEvent, signed: signKeyEvent(bytes, [operator]), body: new Uint8Array(0) })
  }

  const keyring = new Keyring()
  keyring.addNameKey(cluster, random)
  const addKeyset = async (suite: Suite): Promise<Uint8Array> => {
    const keyset = random.bytes(16)
    const members = [await memberOf(keyring, cluster, random)]
    const readers = [{ keyring, member: 0 }]
    const keyEpoch = 1
    const version = await makeKeyVersion({ cluster, keyset, keyEpoch, suite, members, readers, random })
    add({ type: 'createKeyset', keyset, suite, members, readyMin: 1, version })
    const { signingKey } = readerOf(keyring, cluster, random)
    const ready = readySignature(signingKey, { cluster, keyset, keyEpoch, version })
    add({ type: 'activateKeyVersion', keyset, keyEpoch, ready: [[0, ready]], graceMs: 0 })
    return keyset
  }
  const records = await addKeyset(suites.hpkeXwing)
  const amounts = await addKeyset(suites.elgamalBjj)
  const readPolicy = readPolicies.public
  const suite = suites.hpkeXwing
  // The final checks open every record. One log keeps its last leaves anyway, but an ended log drops them too.
  const keepMsMin = manyLogs ? 30 * 86_400_000 : 0
  const forgets = (keepMs: number) =>
    rulesVersion >= retentionSince ? { retention: { keepMs: Math.max(keepMs, keepMsMin) } } : {}
  const sealed = { suite, keyset: records, readPolicy }
  add({ type: 'createNamespace', name: namespaces.kv, machine: 'kv', ...sealed, ...forgets(0) })
  add({ type: 'createNamespace', name: namespaces.log, machine: 'log', ...sealed, ...forgets(1) })
  add({
    type: 'createNamespace',
    name: namespaces.counter,
    machine: 'counter',
    suite: suites.elgamalBjj,
    keyset: amounts,
    readPolicy,
    circuit,
  })
  for (const name of manyLogs ? tellersNamespaces : []) add({ type: 'createNamespace', name, machine: 'kv', ...sealed })
  if (wear) add({ type: 'createNamespace', name: wearNamespace, machine: 'kv', ...sealed })
  if (wear) add({ type: 'createNamespace', name: wearLogNamespace, machine: 'log', ...sealed })
  const hasPermanentLog = rulesVersion >= permanentLogsSince && !wear
  if (hasPermanentLog) {
    const { name, termMs: permanentMs } = permanentLog
    add({ type: 'createNamespace', name, machine: 'log', ...sealed, keyset: await addKeyset(suite), permanentMs })
  }
  const operations = [
    'envelope',
    'append',
    'put',
    'delete',
    'add',
    ...(manyLogs ? ['transact'] : []),
    ...(wear ? ['erase'] : []),
  ]
  const clients = Array.from({ length: clientsMax }, (): Identity => {
    const [client, secretKey] = [random.bytes(16), random.bytes(32)]
    const possession = possessionOf(secretKey, roles.client, cluster)
    add({
      type: 'addClient',
      client,
      publicKey: publicKeyOf(secretKey),
      possession,
      grants: [
        { namespaces: '*', operations },
        ...(hasPermanentLog ? [{ namespaces: permanentLog.name, operations: ['erase'] }] : []),
      ],
    })
    return { client, secretKey }
  })
  await openFirstSum(random)
  const { entries } = keyring
  return {
    names,
    nodeKeys,
    signedGenesis,
    trustPolicy,
    cluster,
    origin: ledger.origin,
    clusterName: genesis.name,
    maxClockErrorMs: genesis.limits.maxClockErrorMs,
    operator,
    rulesVersion,
    hasPermanentLog,
    setup,
    keyring: () => new Keyring(entries),
    keysets: { records, amounts },
    clients,
  }
}

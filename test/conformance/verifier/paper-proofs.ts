/** Builds receipts and disclosures with all keys at hand, so that a file can break one rule and keep every other. */
import { createCipheriv, hkdfSync } from 'node:crypto'
import { concatBytes, decode, encode, fromHex, toHex, utf8 } from '@cipherlog/core'
import { labelledHash, labelledMac, labels, sha256 } from '@cipherlog/crypto/hash'
import { commitContentKey } from '@cipherlog/crypto/seal'
import { sign, signLabelled } from '@cipherlog/crypto/signature'
import * as format from '@cipherlog/format'
import { clientKeyClaim } from '@cipherlog/format/client-key'
import { contextBytes } from '@cipherlog/format/command-bundle'
import { type ClientKeyProof, disclosure, disclosureV1 } from '@cipherlog/format/disclosure'
import { messageKeyInput, saltInput } from '@cipherlog/format/value'
import { formatTlogProof, origin } from '@cipherlog/merkle/verify'
import {
  buildKeyEvent,
  positionAfter,
  possessionOf,
  rescuedNote,
  signGroupStart,
  signKeyEvent,
} from '@cipherlog/registry'
import { encodeContent } from '../../../packages/value/src/content.ts'
import { padme } from '../../../packages/crypto/src/seal/padme.ts'
import * as paper from '../../../packages/registry/src/example-cluster.fixture.ts'

const { cluster, idOf, keyOf, seedOf, opaque } = paper
const example = new paper.ExampleCluster()
const [client, keyset, logTime] = [idOf('wanda'), idOf('keyset'), paper.createdAt]
export const group = idOf('group')
export const leafIndex = 6
export const originOf = (generation = 0, id: Uint8Array = format.group0) =>
  origin({ name: paper.name, cluster, group: id, generation })
export const otherTree = (treeSize: number) => ({ treeSize, rootHash: opaque('other root', 32) })

const same = (bytes: Uint8Array) => bytes

/** The differences from a valid file. */
export interface Recipe {
  readonly head?: Partial<format.CommandHead>
  /** In hex. */
  readonly content?: string
  readonly plaintext?: (padded: Uint8Array) => Uint8Array
  readonly ciphertext?: (sealed: Uint8Array) => Uint8Array
  readonly headAfterSealing?: Partial<format.CommandHead>
  readonly bundle?: Partial<format.CommandBundle>
  readonly signer?: string
  readonly signature?: (message: Uint8Array) => Uint8Array
  /** Changes the encoded bundle and the context alike. */
  readonly encoded?: (bytes: Uint8Array) => Uint8Array
  readonly leaf?: Partial<format.LeafRecord>
  readonly leafRecord?: (bytes: Uint8Array) => Uint8Array
  readonly note?: Partial<paper.NoteOptions> | 'rescue'
  readonly proof?: (text: string) => string
  readonly genesis?: Uint8Array
  /** Gets the tree that has the leaf. */
  readonly links?: (tree: format.Seen) => format.PolicyChainLink[]
  /** Puts the leaf into a group. */
  readonly entry?: (tree: format.Seen) => Partial<format.GroupEntry>
  readonly root?: { note?: Partial<paper.NoteOptions>; algorithm?: number; directory?: Uint8Array; size?: number }
  readonly writerKey?: Partial<ClientKeyProof> | 'none'
  readonly fields?: { command?: number; ciphertext?: Uint8Array; messageKey?: Uint8Array; receiptSha256?: Uint8Array }
}

/** The other leaves of the tree are placeholders, because no receipt shows them. */
function prove(leaf: Uint8Array, index: number, size: number, options?: Partial<paper.NoteOptions>) {
  const leaves = Array.from({ length: size }, (_, at) => (at === index ? leaf : Uint8Array.of(at)))
  const rootHash = paper.rootOf(leaves)
  const checkpoint = example.note(size, { replicas: ['r1', 'r2'], rootHash, ...options })
  return { index, proof: paper.auditPath(leaves, index), checkpoint, tree: { treeSize: size, rootHash } }
}

function batchRecordOf(fields: Partial<format.BatchRecord>): Uint8Array {
  const batch = {
    kind: 5,
    group: format.group0,
    logIndex: 1,
    logTime,
    firstLeaf: 2,
    leafCount: 1,
    rulesVersion: 5,
  } as const
  return encode(format.batchRecord, {
    ...batch,
    batchRoot: opaque('batch', 32),
    registryHead: example.registry.head,
    ...fields,
  })
}

const signersOf = (names: string[]) =>
  names.map((name) => ({ index: Math.max(0, paper.operatorNames.indexOf(name)), secretKey: seedOf(name) }))

type Position = ReturnType<typeof positionAfter>

type Signature = [role: number, index: number, signature: Uint8Array]

/** The same event with another first signature. */
export function withSignature(event: ReturnType<typeof eventOf>, change: (first: Signature) => Signature) {
  const [bytes, [first, ...others]] = decode(format.signedKeyEvent, event.signed)
  return { ...event, signed: encode(format.signedKeyEvent, [bytes, [change([...first!]), ...others]]) }
}

export function eventOf(operation: format.KeyOperation, signers = ['olga', 'otto'], after: Partial<Position> = {}) {
  const position = { cluster, operatorSetVersion: 0, head: example.registry.head, ...after }
  const bytes = buildKeyEvent({ after: position, operation, seen: otherTree(2), notAfter: logTime })
  const role = paper.recoveryNames.includes(signers[0]!) ? format.roles.recovery : format.roles.operator
  return { signed: signKeyEvent(bytes, signersOf(signers), role), after: positionAfter(bytes) }
}

export const setOperators: format.KeyOperation = {
  type: 'setOperators',
  operators: { threshold: 1, keys: [keyOf('nina')] },
  possessions: [[format.roles.operator, 0, possessionOf(seedOf('nina'), format.roles.operator, cluster)]],
}

export function linkOf(
  { signed, after }: ReturnType<typeof eventOf>,
  note?: Partial<paper.NoteOptions>,
  {
    leafIndex = 2,
    size = leafIndex + 2,
    hasEnd = after.operatorSetVersion > 0,
  }: { leafIndex?: number; size?: number; hasEnd?: boolean } = {},
): format.PolicyChainLink {
  const batchRecord = batchRecordOf({ registryHead: after.head })
  const { checkpoint, proof: path } = prove(batchRecord, size - 1, size, note)
  const end = hasEnd ? { batchRecord, path } : undefined
  return { event: signed, origin: originOf(), leafIndex, transitionCheckpoint: checkpoint, end }
}

export function startOf(
  fields: Partial<format.GroupStart> = {},
  replica = 'r4',
  signers = ['olga', 'otto'],
): format.PolicyChainLink {
  const { set: cosigners, possessions } = paper.cosignerSetEvent([replica])
  const log = {
    version: 1,
    cluster,
    group: format.group0,
    generation: 1,
    oldOrigin: originOf(),
    end: otherTree(4),
  } as const
  const start = {
    ...log,
    registryHead: example.registry.head,
    operatorSetVersion: 0,
    cosigners,
    possessions,
    startedAt: logTime,
  }
  const event = signGroupStart(encode(format.groupStart, { ...start, ...fields }), signersOf(signers))
  return { event, origin: originOf(1), leafIndex: 0 }
}

type RescuedLog = NonNullable<format.GroupStart['rescue']>['logs'][number]

export function rescueOf(
  end: format.Seen,
  groupEnd?: format.Seen,
  change = (log: RescuedLog) => [log],
  rules: 6 | 7 = 6,
): format.PolicyChainLink {
  const tail = { cosigned: 2, held: 4, partsFrom: 4, checkpoints: [] }
  const logs = [
    ...change({ ...tail, origin: originOf(), end }),
    ...(groupEnd ? [{ ...tail, origin: originOf(2, group), end: groupEnd }] : []),
  ]
  return startOf({ end, rescue: { rules, logs }, groups: groupEnd && [{ group, end: groupEnd }] })
}

/** Signs any text as a note of a log. Each signer is a peer and the replica whose keys it uses; the first signs for the log too. */
export function signText(
  text: string,
  log = originOf(),
  signers = [
    ['r1', 'r1'],
    ['r2', 'r2'],
  ],
): string {
  const line = (name: string, type: number, key: string, time: Uint8Array, prefix: string) => {
    const id = sha256(concatBytes(utf8(`${name}\n`), Uint8Array.of(type), keyOf(key))).subarray(0, 4)
    return `— ${name} ${Buffer.concat([id, time, sign(seedOf(key), utf8(prefix + text))]).toString('base64')}\n`
  }
  const cosigned = signers.map(([peer, key]) =>
    line(
      `${paper.name}/replica/${toHex(idOf(peer!))}`,
      4,
      `${key} cosigner`,
      fromHex('0000000000000001'),
      'cosignature/v1\ntime 1\n',
    ),
  )
  return `${text}\n${line(log, 1, `${signers[0]![1]} log`, new Uint8Array(0), '')}${cosigned.join('')}`
}

export const keyChangeBy = (signer: string): [Uint8Array, Uint8Array] => [
  keyOf('wanda 2'),
  signLabelled(seedOf(signer), labels.clientKey, encode(clientKeyClaim, [cluster, client, keyOf('wanda 2')])),
]

/** Seals a value step by step, and returns every intermediate result. */
export function seal(recipe: Recipe) {
  const [contentKey, random, keyEpoch] = [opaque('content key', 32), opaque('random', 32), 1]
  const commit = commitContentKey({ contentKey, cluster, client, keyset, keyEpoch })
  const envelope = encode(format.keyEnvelope, { cluster, client, keyset, keyEpoch, commit })
  const envelopeId = labelledHash(labels.envelopeId, envelope)
  const command = { valueFormat: 2, namespace: 'consents', op: 'put', key: opaque('ada', 33), suite: 1 } as const
  const head = { ...command, keyset, keyEpoch, envelope: envelopeId, commandId: idOf('command'), ...recipe.head }
  const context = (recipe.encoded ?? same)(contextBytes(cluster, client, head).slice())
  const H = labelledHash(labels.context, context)
  const content = recipe.content === undefined ? encodeContent('ada', { newsletters: true }) : fromHex(recipe.content)
  const padded = Buffer.alloc(padme(4 + content.length))
  padded.set(content, padded.writeUInt32BE(content.length))
  const plaintext = recipe.plaintext?.(padded) ?? padded
  const salt = labelledMac(contentKey, labels.salt, encode(saltInput, [random, sha256(plaintext)]))
  const messageKey = labelledMac(contentKey, labels.value, encode(messageKeyInput, [salt, H]))
  const derive = (info: string) => new Uint8Array(hkdfSync('sha512', messageKey, salt, info, 32))
  const [aesKey, keyCommitment] =
    head.valueFormat === 2 ? [derive('\x04\x78DERIVEKEY'), derive('COMMITKEY')] : [messageKey, new Uint8Array(0)]
  const aes = createCipheriv('aes-256-gcm', aesKey, new Uint8Array(12)).setAAD(H)
  const sealed = concatBytes(salt, aes.update(plaintext), aes.final(), aes.getAuthTag(), keyCommitment)
  const ciphertext = recipe.ciphertext?.(sealed) ?? sealed
  const steps = {
    contentKey,
    commit,
    envelope,
    envelopeId,
    context,
    H,
    content,
    plaintext,
    random,
    salt,
    messageKey,
    aesKey,
    keyCommitment,
    ciphertext,
  }
  return {
    head,
    messageKey,
    ciphertext,
    steps: Object.fromEntries(Object.entries(steps).map(([name, bytes]) => [name, toHex(bytes)])),
  }
}

function receiptOf(leafRecord: Uint8Array, recipe: Recipe) {
  const { note, entry, root = {} } = recipe
  const signers = {
    origin: originOf(),
    ...(entry && { origin: originOf(2, group), replicas: ['g1'] }),
    ...(note !== 'rescue' && note),
  }
  const { tree, ...proof } = prove(leafRecord, leafIndex, 8, signers)
  if (note === 'rescue') proof.checkpoint = rescuedNote({ origin: signers.origin, end: tree })
  const tlogProof = (recipe.proof ?? String)(formatTlogProof(proof))
  const policyChain = encode(format.policyChain, [recipe.genesis ?? paper.signedGenesis, recipe.links?.(tree) ?? []])
  const [common, position] = [{ leafRecord, tlogProof, policyChain }, `${signers.origin}#${leafIndex}`]
  if (entry === undefined) return { position, tlogProof, receipt: encode(format.receipt, { version: 1, ...common }) }
  const range = { number: 1, group, generation: 2, height: 1, from: new Uint8Array(0) }
  const encoded = encode(format.groupEntry, { ...range, members: paper.cosignerSetOf(['g1']), ...entry(tree) })
  const directory = prove(encoded, 1, 2)
  const rootBatchRecord = batchRecordOf({ stateRoot: [root.algorithm ?? 3, root.directory ?? directory.tree.rootHash] })
  const rootTlogProof = formatTlogProof(prove(rootBatchRecord, 5, root.size ?? 6, root.note))
  const attestation = {
    entry: { entry: encoded, entryCount: 2, path: directory.proof },
    rootBatchRecord,
    rootTlogProof,
  }
  return { position, tlogProof, receipt: encode(format.groupReceipt, { version: 2, ...common, ...attestation }) }
}

export const addClient = eventOf(paper.addClient('wanda')).signed

export function build(recipe: Recipe) {
  const { head, messageKey, ciphertext } = seal(recipe)
  const heads = [
    { ...head, ciphertext: { sha256: sha256(ciphertext), bytes: ciphertext.length }, ...recipe.headAfterSealing },
  ]
  const session = { group: recipe.entry ? group : format.group0, client, session: 1, firstSequence: 1 }
  const encoded = encode(format.commandBundle, {
    version: 1,
    cluster,
    generation: recipe.entry ? 2 : 0,
    registry: 1,
    auth: 1,
    heads,
    ...session,
    ...recipe.bundle,
  })
  const bytes = (recipe.encoded ?? same)(encoded)
  const signature =
    recipe.signature?.(concatBytes(utf8(`${labels.bundle}\0`), sha256(bytes))) ??
    signLabelled(seedOf(recipe.signer ?? 'wanda'), labels.bundle, bytes)
  const bundle = encode(format.signedCommandBundle, [bytes, signature])
  const leaf = { kind: 3, logIndex: 5, logTime, digest: sha256(bundle), sequenceCount: 1, epochs: [1], verdicts: [0] }
  const record = encode(format.leafRecord, { ...leaf, ...session, ...recipe.leaf })
  const { receipt, ...shown } = receiptOf((recipe.leafRecord ?? same)(record), recipe)
  const fields = {
    receipt,
    bundle,
    command: 0,
    ciphertext,
    messageKey,
    receiptSha256: sha256(receipt),
    ...recipe.fields,
  }
  const file =
    recipe.writerKey === 'none'
      ? encode(disclosureV1, { version: 1, ...fields })
      : encode(disclosure, {
          version: 2,
          ...fields,
          writerKey: { operatorChanges: [], addClient, keyChanges: [], ...recipe.writerKey },
        })
  return { ...shown, receipt, bundle, disclosure: file }
}

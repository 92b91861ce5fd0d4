/**
 * Command bundles: 1 to 256 command heads under one signature. The bodies travel beside the bundle, so each body can be
 * dropped alone while every verdict, root and signature still holds.
 *
 * A bundle travels as CBOR [bundle bytes, signature]; label `bundle`, by the client's key. The leaf record holds the
 * SHA-256 of that array.
 */
import {
  array,
  boolean,
  bytes,
  concatBytes,
  constant,
  DecodeError,
  encode,
  equalBytes,
  isAllZero,
  record,
  tuple,
  uint,
  type TypeOf,
} from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  circuitId,
  clusterId,
  digest,
  formatVersion,
  groupId,
  id16,
  namespaceName,
  operationName,
  signature,
  timeMs,
} from './common.ts'
import { verdicts } from './numbers.ts'
import { transactionDescriptor } from './transaction.ts'

export const commandsPerBundleMax = 256
/** Longest stored key. A blinded key has 33 bytes (version ‖ HMAC); a clear key may be longer. */
export const keyBytesMax = 512
/** Largest sum of the bodies of one bundle. The genesis may set a lower limit. */
export const bodiesBytesMax = 8_388_608

/** Digest and length of a body that travels beside the head. */
export const bodyRef = record('body-ref', { sha256: [1, digest], bytes: [2, uint(bodiesBytesMax, 1)] })
export type BodyRef = TypeOf<typeof bodyRef>

const valueFormat = constant(2, 'valueFormat')

/** The part of a command that servers can read. */
export const commandHead = record(
  'command-head',
  {
    namespace: [1, namespaceName],
    op: [2, operationName],
    keyset: [4, id16],
    keyEpoch: [5, uint(0xffff_ffff, 1)],
    suite: [6, uint(5, 1)],
    commandId: [10, id16],
  },
  {
    /** Rules 5: the ciphertext is a value that commits to its message key. Absent: it has the first format. */
    valueFormat: [0, valueFormat],
    key: [3, bytes(1, keyBytesMax)],
    envelope: [7, digest],
    circuit: [8, circuitId],
    args: [9, bytes(1, 4096)],
    ciphertext: [11, bodyRef],
    proof: [12, bodyRef],
    wraps: [13, bodyRef],
  },
)
export type CommandHead = TypeOf<typeof commandHead>

export const commandBundle = record(
  'command-bundle',
  {
    version: [0, constant(formatVersion)],
    cluster: [1, clusterId],
    group: [2, groupId],
    generation: [3, uint()],
    /** Number of the newest key event the writer has verified. */
    registry: [4, uint()],
    client: [5, id16],
    session: [6, uint(Number.MAX_SAFE_INTEGER, 1)],
    firstSequence: [7, uint(Number.MAX_SAFE_INTEGER, 1)],
    /** 1: the client's signature. 2 is reserved for a membership proof. */
    auth: [10, constant(1, 'auth')],
    heads: [11, array(commandHead, commandsPerBundleMax, 1)],
  },
  {
    notAfter: [8, timeMs],
    atomic: [9, boolean()],
    /** Rules 4: the bundle is one group's part of this transaction. It locks its keys, and waits for the decision. */
    transaction: [12, transactionDescriptor],
  },
)
export type CommandBundle = TypeOf<typeof commandBundle>

export const bundleBytesMax = 1_048_576

export const signedCommandBundle = tuple(bytes(1, bundleBytesMax), signature)

/** Content and proof of a command are bound to these fields; `H` = SHA-256(label `context` ‖ 00 ‖ this). */
export const commandContext = record(
  'command-context',
  {
    cluster: [1, clusterId],
    client: [2, id16],
    namespace: [3, namespaceName],
    op: [4, operationName],
    keyset: [6, id16],
    keyEpoch: [7, uint(0xffff_ffff, 1)],
    suite: [8, uint(5, 1)],
    commandId: [12, id16],
  },
  {
    valueFormat: [0, valueFormat],
    key: [5, bytes(1, keyBytesMax)],
    envelope: [9, digest],
    circuit: [10, circuitId],
    args: [11, bytes(1, 4096)],
  },
)

/** The bytes whose labelled hash is the context `H` of a command. */
export function contextBytes(cluster: Uint8Array, client: Uint8Array, head: CommandHead): Uint8Array {
  const { namespace, op, key, keyset, keyEpoch, suite, envelope, circuit, args, commandId } = head
  return encode(commandContext, {
    valueFormat: head.valueFormat,
    cluster,
    client,
    namespace,
    op,
    key,
    keyset,
    keyEpoch,
    suite,
    envelope,
    circuit,
    args,
    commandId,
  })
}

/** The bodies of one command; absent ones are undefined. Views into the joined bytes. */
export interface CommandBodies {
  readonly ciphertext?: Uint8Array | undefined
  readonly proof?: Uint8Array | undefined
  readonly wraps?: Uint8Array | undefined
}

/** Bodies as they travel: ciphertext ‖ proof ‖ wraps of each command in turn. */
export function joinBodies(bodies: readonly CommandBodies[]): Uint8Array {
  return concatBytes(
    ...bodies.flatMap((body) => [body.ciphertext, body.proof, body.wraps].filter((part) => part !== undefined)),
  )
}

/**
 * Bodies as the trail keeps them (`tile/body`): ciphertext ‖ proof of each command in turn. The state keeps the wraps.
 */
export function joinTrailBodies(bodies: readonly CommandBodies[]): Uint8Array {
  return concatBytes(...bodies.flatMap((body) => [body.ciphertext, body.proof].filter((part) => part !== undefined)))
}

/**
 * Splits `joined` by the lengths that the heads state. Digests are not checked here. @throws DecodeError `ERR_DECODE_BODY`
 * if the lengths don't add up.
 */
export function splitBodies(
  heads: readonly CommandHead[],
  joined: Uint8Array,
  parts: readonly ('ciphertext' | 'proof' | 'wraps')[] = ['ciphertext', 'proof', 'wraps'],
): CommandBodies[] {
  let at = 0
  const take = (ref: BodyRef | undefined): Uint8Array | undefined => {
    if (ref === undefined) return undefined
    const part = joined.subarray(at, at + ref.bytes)
    at += ref.bytes
    return part
  }
  let total = 0
  for (const head of heads) for (const part of parts) total += head[part]?.bytes ?? 0
  if (total !== joined.length) {
    throw new DecodeError(
      'ERR_DECODE_BODY',
      `The heads announce ${total} bytes of bodies, but ${joined.length} arrived; send each body whole, in order.`,
    )
  }
  return heads.map((head) => ({
    ciphertext: parts.includes('ciphertext') ? take(head.ciphertext) : undefined,
    proof: parts.includes('proof') ? take(head.proof) : undefined,
    wraps: parts.includes('wraps') ? take(head.wraps) : undefined,
  }))
}

export type BodyPart = keyof CommandBodies

/**
 * Finds the first body that does not have the digest in its head. Every check of bodies against what was signed uses this.
 * @param only - check only this command; default: all.
 */
export function findWrongBody(
  heads: readonly CommandHead[],
  bodies: readonly CommandBodies[],
  only?: number,
): { readonly command: number; readonly part: BodyPart } | undefined {
  for (const [command, head] of heads.entries()) {
    if (only !== undefined && command !== only) continue
    for (const part of bodyParts) {
      const body = bodies[command]![part]
      if (body !== undefined && !equalBytes(sha256(body), head[part]!.sha256)) return { command, part }
    }
  }
  return undefined
}

/** Numbers of the commands whose ciphertext is zeros instead of what was signed. Only sealed values can be erased. */
export function zeroedCommands(heads: readonly CommandHead[], bodies: readonly CommandBodies[]): number[] {
  return [...heads.keys()].filter((command) => {
    const [{ suite, ciphertext }, body] = [heads[command]!, bodies[command]!.ciphertext]
    if (suite !== 1 || ciphertext === undefined || body === undefined) return false
    return isAllZero(body) && !equalBytes(sha256(body), ciphertext.sha256)
  })
}

/** The verdicts that a command can get only after its proof was checked. */
const afterProof: readonly number[] = [
  verdicts.applied,
  verdicts.proof,
  verdicts.notVerified,
  verdicts.repeated,
  verdicts.envelope,
  verdicts.changed,
  verdicts.atomic,
  verdicts.locked,
  verdicts.prepared,
]

/**
 * Whether the proof of a sealed value stays when the value is erased. It stays if the verdict depends on it, so that an
 * auditor can check the verdict. A valid proof says nothing about the value. Before rules 4, a sealed value with a proof
 * gets none of these verdicts.
 */
export function keepsProof({ proof }: CommandHead, verdict: number | undefined): boolean {
  return proof !== undefined && verdict !== undefined && afterProof.includes(verdict)
}

const bodyParts = ['ciphertext', 'proof', 'wraps'] as const

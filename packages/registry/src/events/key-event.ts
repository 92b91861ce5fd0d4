/**
 * Single key events: make, sign and open them, and check their position in the chain and their signatures
 * (docs/reference/protocol.md "Key events"). {@link file://./check-operation.ts} checks their operations.
 *
 * Invariant: `previous` ties every event to all before it, so k signatures over one event cover the whole chain.
 */
import { CipherlogError, decode, encode, equalBytes } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import {
  formatVersion,
  keyEvent as keyEventCodec,
  keyEventBytesMax,
  signedKeyEvent,
  type KeyEvent,
  type KeyOperation,
  type RegistryHead,
  type Seen,
  type SignedKeyEvent,
} from '@cipherlog/format'
import {
  signAsOperator,
  type OperatorSignature,
  type OperatorSigner,
  type SigningRole,
} from '../model/operator-signatures.ts'
import { refuse } from '../model/refusal.ts'
import { declarationsSince, permanentLogsSince, requireRules, successorsSince } from '../model/rules.ts'

/** Bytes of a signed key event: the event and at most 16 signatures. */
export const signedKeyEventBytesMax = keyEventBytesMax + 4096

/** The end of a chain. The next event must name it. A `Registry` is one. */
export interface ChainPosition {
  readonly cluster: Uint8Array
  /** Number of the key event that set the operators; 0: genesis. */
  readonly operatorSetVersion: number
  readonly head: RegistryHead
}

export interface OpenedKeyEvent {
  readonly event: KeyEvent
  /** The bytes that the operators signed. */
  readonly eventBytes: Uint8Array
  /** SHA-256 of `eventBytes`: the `previous` of the next event. */
  readonly digest: Uint8Array
  /** A copy of the input: the bytes of the leaf. */
  readonly signed: Uint8Array
  readonly signatures: SignedKeyEvent[1]
}

/** The bytes that operators sign. */
export function buildKeyEvent(parts: {
  /**
   * A `Registry`, or {@link positionAfter} the event before. With the latter, operators can sign several events at
   * once.
   */
  readonly after: ChainPosition
  readonly operation: KeyOperation
  /** The newest checkpoint that the signers have verified. */
  readonly seen: Seen
  /** Log time, milliseconds. */
  readonly notAfter: number
}): Uint8Array {
  const { cluster, operatorSetVersion, head } = parts.after
  return encode(keyEventCodec, {
    version: formatVersion,
    cluster,
    operatorSetVersion,
    number: head.number + 1,
    previous: head.digest,
    notAfter: parts.notAfter,
    seen: parts.seen,
    operation: parts.operation,
  })
}

/** The end of the chain after this event. */
export function positionAfter(eventBytes: Uint8Array): ChainPosition {
  const event = decode(keyEventCodec, eventBytes, keyEventBytesMax)
  const { cluster, number, operation } = event
  const operatorSetVersion = operation.type === 'setOperators' ? number : event.operatorSetVersion
  return { cluster, operatorSetVersion, head: { number, digest: sha256(eventBytes) } }
}

/**
 * A signed key event, if all keys are here. Operators on other machines use {@link operatorSignature}, and {@link
 * assembleKeyEvent} joins the signatures.
 */
export function signKeyEvent(
  eventBytes: Uint8Array,
  signers: readonly OperatorSigner[],
  role?: SigningRole,
): Uint8Array {
  return assembleKeyEvent(
    eventBytes,
    signers.map((signer) => operatorSignature(eventBytes, signer, role)),
  )
}

/** One operator's signature over an event, with the operator's index. @param role - default: operator. */
export function operatorSignature(
  eventBytes: Uint8Array,
  signer: OperatorSigner,
  role?: SigningRole,
): OperatorSignature {
  return signAsOperator(labels.keyEvent, eventBytes, signer, role)
}

/** CBOR [event bytes, signatures]. Nothing is checked here. */
export function assembleKeyEvent(eventBytes: Uint8Array, signatures: SignedKeyEvent[1]): Uint8Array {
  return encode(signedKeyEvent, [eventBytes, signatures])
}

/**
 * Decodes a signed key event, which is attacker-controlled. Checks its form only.
 * @throws {@link RefusedError} `ERR_REGISTRY_UNDECODABLE`.
 */
export function decodeKeyEvent(signed: Uint8Array): OpenedKeyEvent {
  if (signed.length > signedKeyEventBytesMax) {
    refuse('ERR_REGISTRY_UNDECODABLE', `A signed key event has at most ${signedKeyEventBytesMax} bytes.`)
  }
  const copy = new Uint8Array(signed)
  try {
    const [eventBytes, signatures] = decode(signedKeyEvent, copy, signedKeyEventBytesMax)
    const event = decode(keyEventCodec, eventBytes, keyEventBytesMax)
    return { event, eventBytes, digest: sha256(eventBytes), signed: copy, signatures }
  } catch (cause) {
    if (!(cause instanceof CipherlogError)) throw cause
    refuse('ERR_REGISTRY_UNDECODABLE', `The bytes are not a signed key event: ${cause.message}`, cause)
  }
}

/**
 * The software of older rules cannot decode what later rules have added, so this software refuses it in the same way.
 * @throws {@link RefusedError} `ERR_REGISTRY_UNDECODABLE`.
 */
export function checkKnownToRules(state: { readonly rulesVersion: number }, operation: KeyOperation): void {
  if (operation.type === 'declare')
    requireRules(state, declarationsSince, 'know no declarations', 'ERR_REGISTRY_UNDECODABLE')
  const isPermanent = operation.type === 'createNamespace' && operation.permanentMs !== undefined
  if (isPermanent || operation.type === 'extendPermanence')
    requireRules(state, permanentLogsSince, 'know no permanent logs', 'ERR_REGISTRY_UNDECODABLE')
  if (operation.type === 'addClient' && operation.replaces !== undefined)
    requireRules(state, successorsSince, 'know no successors of clients', 'ERR_REGISTRY_UNDECODABLE')
}

/**
 * Checks that an event is the next of its chain.
 * @throws {@link RefusedError} `ERR_REGISTRY_CLUSTER`, `ERR_REGISTRY_NUMBER`, `ERR_REGISTRY_PREVIOUS`,
 * `ERR_REGISTRY_OPERATOR_SET`.
 */
export function checkFollows({ event }: OpenedKeyEvent, { cluster, operatorSetVersion, head }: ChainPosition): void {
  checkCluster(event, cluster)
  if (event.number !== head.number + 1) {
    refuse(
      'ERR_REGISTRY_NUMBER',
      `The key event has number ${event.number}, the next is ${head.number + 1}; fetch the newest event and sign again.`,
    )
  }
  if (!equalBytes(event.previous, head.digest)) {
    refuse(
      'ERR_REGISTRY_PREVIOUS',
      `The key event follows a different version of event ${head.number}; fetch that event and sign again.`,
    )
  }
  checkOperatorSet(event, operatorSetVersion)
}

/** @throws {@link RefusedError} `ERR_REGISTRY_CLUSTER`. */
export function checkCluster(event: KeyEvent, cluster: Uint8Array): void {
  if (!equalBytes(event.cluster, cluster)) {
    refuse('ERR_REGISTRY_CLUSTER', 'The key event is for another cluster; send it there.')
  }
}

/** @throws {@link RefusedError} `ERR_REGISTRY_OPERATOR_SET`. */
export function checkOperatorSet(event: KeyEvent, operatorSetVersion: number): void {
  if (event.operatorSetVersion !== operatorSetVersion) {
    refuse(
      'ERR_REGISTRY_OPERATOR_SET',
      `The key event is signed for operator set ${event.operatorSetVersion}, but the current set is ${operatorSetVersion}; have the present operators sign.`,
    )
  }
}

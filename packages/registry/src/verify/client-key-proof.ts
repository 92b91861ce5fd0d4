/**
 * Proves the signing key of one client without the registry (docs/reference/protocol.md "Disclosures").
 *
 * Invariant: no step rests on a key of a node. The proof shows that operators have registered the key, or that the client
 * has named it. It cannot show that those operators were still in office, or that the key was still valid.
 */
import { CipherlogError, decode, encode, equalBytes, invariant, toHex, VerificationError } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import { commandBundle, signedCommandBundle } from '@cipherlog/format'
import { clientKeyClaim } from '@cipherlog/format/client-key'
import type { ClientKeyProof } from '@cipherlog/format/disclosure'
import { checkCluster, checkOperatorSet, decodeKeyEvent, type OpenedKeyEvent } from '../events/key-event.ts'
import { checkEventSignatures, operatorsAfter, operatorsOfGenesis, type OperatorSet } from '../events/operator-sets.ts'
import type { OpenedGenesis } from '../model/genesis.ts'
import type { Registry } from '../registry.ts'

export interface BundleSigner {
  readonly key: Uint8Array
  /** The label with which operators have added the client. */
  readonly label?: string | undefined
  /** The events that lead from the first operators to those who have added the client, each with the operators after it. */
  readonly operatorChanges: readonly { readonly digest: Uint8Array; readonly operators: OperatorSet }[]
}

/** The proof of the key that has signed a bundle. Undefined if the registry knows no such key of the bundle's client. */
export function proveKeyOfBundle(registry: Registry, signedBundle: Uint8Array): ClientKeyProof | undefined {
  const [bytes, signature] = decode(signedCommandBundle, signedBundle)
  const { client } = decode(commandBundle, bytes)
  return proveKeyOfClient(registry, client, (key) => verifyLabelled(key, labels.bundle, bytes, signature))
}

/** The proof of the newest key of a client that passes a test. Undefined if none does. */
export function proveKeyOfClient(
  registry: Registry,
  client: Uint8Array,
  isSigner: (key: Uint8Array) => boolean,
): ClientKeyProof | undefined {
  const entry = registry.client(client)
  if (entry === undefined) return undefined
  const keys = [entry.publicKey, ...(entry.earlierKeys ?? [])].toReversed()
  const signer = keys.findLastIndex(isSigner)
  if (signer < 0) return undefined
  return {
    operatorChanges: registry.cosignerSets
      .filter(({ operatorsChange, eventNumber }) => operatorsChange === true && eventNumber < entry.eventNumber)
      .map(({ eventNumber }) => registry.signedEvent(eventNumber)),
    addClient: registry.signedEvent(entry.eventNumber),
    keyChanges: keys.slice(0, signer).map((key) => {
      const { operation } = decodeKeyEvent(registry.signedEvent(registry.endOfClientKey(key)!)).event
      invariant(operation.type === 'changeClientKey', 'only a change of the key ends the key of a client')
      return [operation.publicKey, operation.signature]
    }),
  }
}

/**
 * Verifies that a client has signed a bundle for this cluster, with the key at the end of the proof.
 * @param parts.openedGenesis - the caller must have compared it with the trust policy.
 * @param parts.client - the writer that the replicas name.
 * @throws VerificationError `ERR_VERIFY_WRITER`; DecodeError if the bundle is malformed.
 */
export function verifyBundleSigner(parts: {
  readonly openedGenesis: OpenedGenesis
  readonly proof: ClientKeyProof
  readonly client: Uint8Array
  readonly signedBundle: Uint8Array
}): BundleSigner {
  const { openedGenesis, proof, client } = parts
  const verifySignature = openBundleOf(openedGenesis.cluster, client, parts.signedBundle)
  const signer = verifyClientKey(openedGenesis, proof, client)
  verifySignature(signer.key)
  return signer
}

/** Returns the key at the end of a proof. @throws VerificationError `ERR_VERIFY_WRITER` */
export function verifyClientKey(openedGenesis: OpenedGenesis, proof: ClientKeyProof, client: Uint8Array): BundleSigner {
  const registered = registrationOf(openedGenesis, proof, client)
  let { key } = registered
  for (const [next, endorsement] of proof.keyChanges) {
    const claim = encode(clientKeyClaim, [openedGenesis.cluster, client, next])
    if (!verifyLabelled(key, labels.clientKey, claim, endorsement))
      throw notOfWriter(client, 'a change of its key is not signed by the key before')
    key = next
  }
  return { ...registered, key }
}

/** As {@link verifyBundleSigner}, with a key that is proven already. */
export function verifyBundleWith(
  cluster: Uint8Array,
  { client, key }: { readonly client: Uint8Array; readonly key: Uint8Array },
  signedBundle: Uint8Array,
): void {
  openBundleOf(cluster, client, signedBundle)(key)
}

/** Checks whom a bundle names, and returns the check of its signature. */
function openBundleOf(cluster: Uint8Array, client: Uint8Array, signedBundle: Uint8Array): (key: Uint8Array) => void {
  const [bytes, signature] = decode(signedCommandBundle, signedBundle)
  const bundle = decode(commandBundle, bytes)
  if (!equalBytes(bundle.cluster, cluster)) throw notOfWriter(client, 'the bundle is for another cluster')
  if (!equalBytes(bundle.client, client)) throw notOfWriter(client, 'the bundle names another client')
  return (key) => {
    if (!verifyLabelled(key, labels.bundle, bytes, signature))
      throw notOfWriter(client, 'its key has not signed the bundle')
  }
}

function registrationOf({ cluster, genesis }: OpenedGenesis, proof: ClientKeyProof, client: Uint8Array): BundleSigner {
  const open = (signed: Uint8Array, operators: OperatorSet): OpenedKeyEvent => {
    try {
      const opened = decodeKeyEvent(signed)
      checkCluster(opened.event, cluster)
      checkOperatorSet(opened.event, operators.version)
      checkEventSignatures(opened, operators)
      return opened
    } catch (cause) {
      if (!(cause instanceof CipherlogError)) throw cause
      throw notOfWriter(client, `a key event is not signed by the operators of this cluster (${cause.code})`, cause)
    }
  }
  let operators = operatorsOfGenesis(genesis)
  const operatorChanges = proof.operatorChanges.map((signed) => {
    const { event, digest } = open(signed, operators)
    if (event.operation.type !== 'setOperators') throw notOfWriter(client, 'a change of operators sets no operators')
    operators = operatorsAfter(operators, event)
    return { digest, operators }
  })
  const { operation } = open(proof.addClient, operators).event
  if (operation.type === 'addClient' && equalBytes(operation.client, client))
    return { key: operation.publicKey, label: operation.label, operatorChanges }
  throw notOfWriter(client, 'the key event does not add that client')
}

function notOfWriter(client: Uint8Array, why: string, cause?: unknown): VerificationError {
  const message = `The file does not prove that client ${toHex(client)} has written the record: ${why}. Do not accept it, and keep it as evidence.`
  return new VerificationError('ERR_VERIFY_WRITER', message, { cause, details: { client } })
}

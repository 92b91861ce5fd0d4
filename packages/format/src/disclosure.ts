/**
 * Disclosures: one command with its receipt, its ciphertext and the key of this one value. Anyone can verify and read a
 * disclosure offline, and can open nothing else with it. Version 2 also proves the key with which the writer has signed.
 */
import { array, bytes, constant, decode, record, tuple, uint, type TypeOf } from '@cipherlog/core'
import { bodiesBytesMax, bundleBytesMax, commandsPerBundleMax } from './command-bundle.ts'
import { formatVersion, publicKey, signature } from './common.ts'
import { policyChainBytesMax } from './policy-chain.ts'

const receiptBytesMax = policyChainBytesMax + 524_288
const signedBundleBytesMax = bundleBytesMax + 128

/** Every signed event of these kinds fits, although other key events can be much larger. */
const [addClientBytesMax, setOperatorsBytesMax] = [65_536, 8192]
/** A policy chain has no more links. */
const operatorChangesMax = 256
/** Each costs a verifier one signature. A client that changes its key every day reaches this after 44 years. */
export const keyChangesMax = 16_384

/** Leads from the operators of the genesis to one signing key of a client. */
export const clientKeyProof = record('client-key-proof', {
  /** The signed `setOperators` events before `addClient`, oldest first. */
  operatorChanges: [1, array(bytes(1, setOperatorsBytesMax), operatorChangesMax)],
  /** The signed `addClient` event, which names the client's first key. */
  addClient: [2, bytes(1, addClientBytesMax)],
  /** [next key, signature by the key before] from the client's `changeClientKey` events, oldest first. */
  keyChanges: [3, array(tuple(publicKey, signature), keyChangesMax)],
})
export type ClientKeyProof = TypeOf<typeof clientKeyProof>

export const clientKeyProofBytesMax: number =
  operatorChangesMax * (setOperatorsBytesMax + 3) + addClientBytesMax + keyChangesMax * 101 + 32

/** Version 1. It lacks the writer's key, so the keys of any quorum of present or former replicas can forge one. */
export const disclosureV1 = record('disclosure', {
  version: [0, constant(formatVersion)],
  /** A `receipt` or a `group-receipt`. */
  receipt: [1, bytes(1, receiptBytesMax)],
  /** The `signed-command-bundle` of the receipt's leaf. */
  bundle: [2, bytes(1, signedBundleBytesMax)],
  /** The index of the command in the bundle. */
  command: [3, uint(commandsPerBundleMax - 1)],
  ciphertext: [4, bytes(1, bodiesBytesMax)],
  messageKey: [5, bytes(32)],
  /** The SHA-256 of `receipt`, which is the only field with bytes that the quorum's signature does not cover. */
  receiptSha256: [6, bytes(32)],
})

/** Version 2. Keys 1 to 6 are those of version 1. */
export const disclosure = record('disclosure-v2', {
  version: [0, constant(2)],
  receipt: [1, bytes(1, receiptBytesMax)],
  bundle: [2, bytes(1, signedBundleBytesMax)],
  command: [3, uint(commandsPerBundleMax - 1)],
  ciphertext: [4, bytes(1, bodiesBytesMax)],
  messageKey: [5, bytes(32)],
  receiptSha256: [6, bytes(32)],
  /** Ends with the key that has signed `bundle`. */
  writerKey: [7, clientKeyProof],
})

/** Largest encoded disclosure. */
export const disclosureBytesMax: number =
  receiptBytesMax + signedBundleBytesMax + bodiesBytesMax + clientKeyProofBytesMax + 160

/** Whether a file begins as a disclosure does: a map of seven or eight fields, key 0, and its version. No receipt begins so. */
export function beginsAsDisclosure(file: Uint8Array): boolean {
  return file[1] === 0 && ((file[0] === 0xa7 && file[2] === formatVersion) || (file[0] === 0xa8 && file[2] === 2))
}

/** Decodes a disclosure of either version. @throws DecodeError */
export function decodeDisclosure(file: Uint8Array): TypeOf<typeof disclosure> | TypeOf<typeof disclosureV1> {
  return file[2] === formatVersion
    ? decode(disclosureV1, file, disclosureBytesMax)
    : decode(disclosure, file, disclosureBytesMax)
}

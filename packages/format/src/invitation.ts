/**
 * How a person or service joins a cluster. It makes its own keys, and its *request* carries the public halves to an
 * operator. The *invitation* that comes back is sealed to the reader key of the request. Both travel as one line of
 * text: `cipherlog-request:` or `cipherlog-invitation:`, and base64. A request is followed by `cipherlog-request:` once
 * more, and its signatures in base64. A request without signatures is refused.
 */
import { array, bytes, constant, record, text, tuple, uint, type TypeOf } from '@cipherlog/core'
import { clusterId, formatVersion, id16, publicKey, signature } from './common.ts'
import { keysetMember } from './key-event.ts'
import { trustPolicy } from './trust-policy.ts'

/** A request to join. It holds no secret. The client chooses its own id. */
export const joinRequest = record('join-request', {
  version: [0, constant(formatVersion)],
  cluster: [1, clusterId],
  client: [2, id16],
  publicKey: [3, publicKey],
  possession: [4, signature],
  reader: [5, keysetMember],
})
export type JoinRequest = TypeOf<typeof joinRequest>

/**
 * Signatures over the bytes of a {@link joinRequest}, label `join-request`. They bind the two sets of keys to each other:
 * the proofs of possession are public once a client is registered, and anybody can copy them.
 */
export const joinSignatures = record('join-signatures', {
  version: [0, constant(formatVersion)],
  /** A signature by the request's `publicKey`. */
  client: [1, signature],
  /** A signature by the signing key of the request's `reader`. */
  reader: [2, signature],
})

/** `ciphertext` is {@link invitationContent} under HPKE. Its `info` names the cluster and the reader key. */
export const invitation = record('invitation', {
  version: [0, constant(formatVersion)],
  cluster: [1, clusterId],
  enc: [2, bytes(1120)],
  ciphertext: [3, bytes(17, 50_000_000)],
})

/** Everything that the client needs besides its own keys. */
export const invitationContent = record('invitation-content', {
  client: [1, id16],
  /** Name of the cluster. */
  name: [2, text(128)],
  /** `https://host:port` of each replica. */
  endpoints: [3, array(text(512), 64, 1)],
  trustPolicy: [4, trustPolicy],
  /** [version, key] of each name key. */
  nameKeys: [5, array(tuple(uint(255), bytes(32)), 256)],
  /** Keysets that the client may open: [epoch, secret] of each version. */
  keysets: [
    6,
    array(
      record('invited-keyset', {
        keyset: [1, id16],
        suite: [2, uint(5, 1)],
        secrets: [3, array(tuple(uint(0xffff_ffff, 1), bytes(1, 700_000)), 4096)],
      }),
      4096,
    ),
  ],
})
export type InvitationContent = TypeOf<typeof invitationContent>

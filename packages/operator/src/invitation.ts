/**
 * The text lines that two people exchange when one joins a cluster (docs/reference/formats/invitation.md). The request
 * holds only public keys. The invitation is sealed to the reader key of the request, so the channel must be authentic
 * but need not be secret.
 *
 * Chat programs and mail wrap lines, quote them and add invisible characters. Everything that is not base64 is ignored.
 */
import type { Keyring } from '@cipherlog/client'
import { noResult, readerOf } from '@cipherlog/client/internal'
import {
  CipherlogError,
  decode,
  encode,
  equalBytes,
  fromBase64,
  systemRandom,
  toBase64,
  utf8,
  type Codec,
  type Random,
} from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { generateReaderKey, openFromSender, readerKeyId, sealToReader } from '@cipherlog/crypto/seal'
import { publicKeyOf, signLabelled, verifyLabelled } from '@cipherlog/crypto/signature'
import { roles, wrapInfo } from '@cipherlog/format'
import {
  invitation,
  invitationContent,
  joinRequest,
  joinSignatures,
  type InvitationContent,
  type JoinRequest,
} from '@cipherlog/format/invitation'
import { possessionOf } from '@cipherlog/registry'
import { memberOf } from './reader-keys.ts'

const requestPrefix = 'cipherlog-request:'
/** The second prefix, as it appears once everything but base64 has been removed from the line. */
const signaturesMark = 'cipherlogrequest'
const invitationPrefix = 'cipherlog-invitation:'
/** Enough for a keyring with every key that an invitation can bring. */
const lineBytesMax = 60 * 1024 * 1024
const invitationLabel = utf8('cipherlog/v1/invitation-info')

/**
 * Returns the line with which the holder of a keyring asks to join a cluster. Creates the keys if the keyring has none
 * for that cluster. The caller must save the keyring.
 */
export async function requestToJoin(
  keyring: Keyring,
  cluster: Uint8Array,
  random: Random = systemRandom,
): Promise<string> {
  let own = keyring.of('client', cluster)[0]
  if (own === undefined) {
    own = { type: 'client', cluster, client: random.bytes(16), secretKey: keyring.newSigningKey(random) }
    keyring.add(own)
  }
  const request: JoinRequest = {
    version: 1,
    cluster,
    client: own.client,
    publicKey: publicKeyOf(own.secretKey),
    possession: possessionOf(own.secretKey, roles.client, cluster),
    reader: await memberOf(keyring, cluster, random),
  }
  const bytes = encode(joinRequest, request)
  const signatures = encode(joinSignatures, {
    version: 1,
    client: signLabelled(own.secretKey, labels.joinRequest, bytes),
    reader: signLabelled(readerOf(keyring, cluster, random).signingKey, labels.joinRequest, bytes),
  })
  return requestPrefix + toBase64(bytes) + requestPrefix + toBase64(signatures)
}

/** Decodes a request and verifies its signatures. @throws CipherlogError `ERR_INVITATION`. */
export function openRequest(line: string): JoinRequest {
  const start = line.indexOf(requestPrefix)
  if (start === -1) throw lacksPrefix(requestPrefix)
  const [text, signed] = base64In(line.slice(start + requestPrefix.length)).split(signaturesMark)
  const request = decodeText(text!, joinRequest)
  if (signed === undefined)
    throw invalid('has no signatures; ask its sender for the whole line, made by Cipherlog 0.6.0 or newer')
  const signatures = decodeText(signed, joinSignatures)
  const bytes = encode(joinRequest, request)
  const isSigned =
    verifyLabelled(request.publicKey, labels.joinRequest, bytes, signatures.client) &&
    verifyLabelled(request.reader.signingKey, labels.joinRequest, bytes, signatures.reader)
  if (!isSigned) throw invalid('is not signed by the keys that it names; ask its sender for a new request')
  return request
}

/** Whether a text is, or holds, an invitation. */
export function isInvitation(text: string): boolean {
  return text.includes(invitationPrefix)
}

/** The line that answers a request. Only the maker of the request can open it. */
export async function sealInvitation(
  { cluster, reader }: JoinRequest,
  content: InvitationContent,
  random: Random,
): Promise<string> {
  const sealed = await sealToReader({
    publicKey: reader.kemKey,
    info: infoOf(cluster, reader.kemKey),
    plaintext: encode(invitationContent, content),
    random,
  })
  return invitationPrefix + toBase64(encode(invitation, { version: 1, cluster, ...sealed }))
}

/**
 * Opens an invitation and adds its keys to the keyring; the caller saves it.
 * @throws CipherlogError `ERR_INVITATION` if the line is incomplete, or answers the request of another keyring.
 */
export async function acceptInvitation(keyring: Keyring, line: string): Promise<InvitationContent> {
  const { cluster, enc, ciphertext } = decodeLine(line, invitationPrefix, invitation)
  for (const { kemKey: secretKey } of keyring.of('reader', cluster)) {
    const { publicKey } = await generateReaderKey({ bytes: () => secretKey.slice() })
    const info = infoOf(cluster, publicKey)
    const plaintext = await openFromSender({ secretKey, enc, info, ciphertext }).catch(noResult)
    if (plaintext === undefined) continue
    const content = decode(invitationContent, plaintext, lineBytesMax)
    if (!equalBytes(content.trustPolicy.cluster, cluster)) throw invalid('names two clusters; ask for another one')
    addKeys(keyring, cluster, content)
    return content
  }
  throw invalid('answers the request of another keyring; send a request of your own to the operator')
}

function addKeys(keyring: Keyring, cluster: Uint8Array, { nameKeys, keysets }: InvitationContent): void {
  const first = Math.min(...nameKeys.map(([version]) => version))
  for (const [version, key] of nameKeys) {
    keyring.add({ type: 'nameKey', cluster, version, key, ...(version === first ? {} : { later: true }) })
  }
  for (const { keyset, suite, secrets } of keysets) {
    for (const [keyEpoch, secret] of secrets) {
      const [own] = keyring.keyVersions(cluster, keyset, keyEpoch)
      keyring.add({ type: 'keyVersion', cluster, keyset, keyEpoch, suite, secret })
      // In suite 1 each reader may have a key of its own, which stays the preferred one.
      if (own !== undefined) keyring.add(own)
    }
  }
}

/** @throws CipherlogError `ERR_INVITATION`. */
export function decodeLine<T>(line: string, prefix: string, codec: Codec<T>): T {
  const [, text] = line.split(prefix)
  if (text === undefined) throw lacksPrefix(prefix)
  return decodeText(base64In(text), codec)
}

const base64In = (text: string): string => text.replaceAll(/[^A-Za-z0-9+/=]/g, '')
const lacksPrefix = (prefix: string): CipherlogError => invalid(`does not begin with ${prefix} Copy the whole line`)

function decodeText<T>(text: string, codec: Codec<T>): T {
  try {
    return decode(codec, fromBase64(text), lineBytesMax)
  } catch (cause) {
    if (!(cause instanceof CipherlogError)) throw cause
    throw invalid('is incomplete or was changed on its way; copy the whole line', cause)
  }
}

function invalid(what: string, cause?: unknown): CipherlogError {
  return new CipherlogError('ERR_INVITATION', `The line ${what}.`, { cause })
}

/** CBOR [label, cluster, 1, reader key id]. */
function infoOf(cluster: Uint8Array, kemKey: Uint8Array): Uint8Array {
  return encode(wrapInfo, [invitationLabel, cluster, 1, readerKeyId(kemKey)])
}

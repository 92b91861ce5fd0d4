/**
 * Key events that operators on other machines sign (docs/reference/formats/signing-request.md). A request is made where the cluster
 * can be reached, signed where the keys are, and sent from anywhere.
 */
import type { Keyring } from '@cipherlog/client'
import { formatRequest, invalidRequest, keyMissing, requestPrefix } from '@cipherlog/client/internal'
import { CipherlogError, decode, equalBytes } from '@cipherlog/core'
import { keyEvent, type KeyEvent } from '@cipherlog/format'
import { signingRequest, type SigningRequest } from '@cipherlog/format/signing-request'
import { assembleKeyEvent, operatorSignature, signersOf, type SigningRole } from '@cipherlog/registry'
import { decodeLine } from './invitation.ts'

/** A request as its signers see it. */
export interface OpenedSigningRequest {
  readonly cluster: Uint8Array
  /** Name of the cluster, as the request says. */
  readonly name: string
  readonly events: readonly KeyEvent[]
  /** The number of operators who have signed. `threshold` is the number who must. */
  readonly signed: number
  readonly threshold: number
}

/** @throws CipherlogError `ERR_INVITATION` if the text is no whole request. */
export function openSigningRequest(text: string): OpenedSigningRequest {
  const { cluster, name, events, signers } = parse(text)
  return {
    cluster,
    name,
    events: events.map(({ event }) => decode(keyEvent, event)),
    signed: Math.min(...events.map(({ signatures }) => signatures.length)),
    threshold: signers.threshold,
  }
}

/**
 * Adds the signatures of all keys in the keyring that may sign. Review the events first, because a signature cannot be
 * withdrawn.
 * @returns the request with the signatures.
 * @throws CipherlogError `ERR_KEY_MISSING` if the keyring has no such key.
 */
export function signRequest(text: string, keyring: Keyring): string {
  const request = parse(text)
  const { cluster, signers, role } = request
  const here = signersOf({ ...signers, threshold: signers.keys.length }, keyring.operators(cluster))
  if (here.length === 0) throw keyMissing('a key that may sign this request')
  const events = request.events.map(({ event, signatures }) => ({
    event,
    signatures: joined([...signatures, ...here.map((signer) => operatorSignature(event, signer, role as SigningRole))]),
  }))
  return formatRequest({ ...request, events })
}

/**
 * The signed events of copies of one request, with the signatures of all, in the order in which they are to be sent.
 * @throws CipherlogError `ERR_REQUEST_INVALID` if the copies are of different requests; `ERR_KEY_MISSING` if too few have
 *   signed.
 */
export function signedEvents(texts: readonly string[]): Uint8Array[] {
  const requests = texts.map(parse)
  const [first] = requests
  if (first === undefined) throw invalidRequest('No request was given')
  return first.events.map(({ event }, i) => {
    const copies = requests.map(({ events }) => events[i])
    if (copies.some((copy) => copy === undefined || !equalBytes(copy.event, event))) {
      throw invalidRequest('These are copies of different requests')
    }
    const signatures = joined(copies.flatMap((copy) => copy!.signatures))
    const { threshold } = first.signers
    if (signatures.length < threshold) {
      const message = `The request has ${signatures.length} of ${threshold} signatures. Have others sign it or a copy: \`cipherlog operators sign FILE\``
      throw new CipherlogError('ERR_KEY_MISSING', message)
    }
    return assembleKeyEvent(event, signatures.slice(0, threshold))
  })
}

type Signatures = SigningRequest['events'][number]['signatures']

/** One signature of each signer. */
function joined(signatures: Signatures): Signatures {
  return [...new Map(signatures.map((signature) => [signature[1], signature])).values()]
}

const parse = (text: string): SigningRequest => decodeLine(text, requestPrefix, signingRequest)

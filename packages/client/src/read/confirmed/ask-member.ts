/** Verifies that a member of the log has signed a confirmation for this read. */
import type { ConfirmQuery } from '@cipherlog/api'
import { compareBytes, decode, encode, equalBytes, VerificationError } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import {
  confirmation as confirmationCodec,
  confirmationRequest,
  formatVersion,
  signedConfirmation,
  type Confirmation,
  type CosignerMember,
} from '@cipherlog/format'
import { BehindError, olderState } from '../../transport/replicas.ts'
import type { LogView } from '../../trust/log-view.ts'
import { Vote } from './tally.ts'

export interface Question {
  readonly query: ConfirmQuery
  /** The smallest tree that includes everything that this client had seen when the read began. */
  readonly treeSizeMin: number
}

/**
 * @param mayRefresh - whether an unknown signer is a reason to fetch the members again. At first it is not, because a
 *   learner answers every read.
 * @throws VerificationError `ERR_VERIFY_CONFIRMATION`; DecodeError; BehindError if a later confirmation may count.
 */
export async function openConfirmation(
  view: LogView,
  { query, treeSizeMin }: Question,
  signed: Uint8Array,
  mayRefresh: boolean,
): Promise<Vote> {
  const [bytes, signature] = decode(signedConfirmation, signed)
  const confirmation = decode(confirmationCodec, bytes)
  const { origin, replica, request, treeSize, nameKeyEvent } = confirmation
  if (mayRefresh && memberOf(view, replica) === undefined) await view.refresh()
  const member = memberOf(view, replica)
  if (member === undefined)
    throw new BehindError('The replica is not a member of the log, so it cannot confirm a read.')
  const wrong = (what: string): VerificationError =>
    new VerificationError('ERR_VERIFY_CONFIRMATION', `The confirmation ${what}; check the replica that sent it.`, {
      details: { confirmation: signed },
    })
  if (!verifyLabelled(member.answerKey, labels.confirmation, bytes, signature)) throw wrong('has a wrong signature')
  if (origin !== view.trusted.origin) throw wrong('is about another log')
  if (!equalBytes(request, sha256(encode(confirmationRequest, { version: formatVersion, ...query })))) {
    throw wrong('answers another request')
  }
  if (!fitsQuery(confirmation, query)) throw wrong('does not have the keys of the request')
  if (treeSize < treeSizeMin) throw olderState(query.namespace)
  // The caller reads again once the registry shows a new name key. Until then this client may be asking for outdated keys.
  if (view.current.registry.head.number < nameKeyEvent) {
    const proven = await view.find(({ registry }) => registry.eventDigest(nameKeyEvent))
    if (proven === undefined) throw new BehindError('The replica names a name key that is not published yet.')
  }
  return new Vote(confirmation)
}

export function memberOf({ signers }: LogView, replica: Uint8Array): CosignerMember | undefined {
  return signers.members.find(({ peerId }) => equalBytes(peerId, replica))
}

function fitsQuery({ found, more }: Confirmation, query: ConfirmQuery): boolean {
  if ('keys' in query) return !more && found.every(({ key }) => query.keys.some((asked) => equalBytes(asked, key)))
  const { prefix, after, max } = query
  // Only a full page may end early. Otherwise one replica could keep a list from advancing.
  if (more ? found.length !== max : found.length > max) return false
  return found.every(
    ({ key, gone }, i) =>
      !gone && equalBytes(key.subarray(0, prefix.length), prefix) && compareBytes(key, found[i - 1]?.key ?? after) > 0,
  )
}

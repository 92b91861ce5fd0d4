/** Blinds a subject like a name, in the unnamed namespace, which cannot hold values (docs/reference/protocol.md "Erasures"). */
import { blindName } from '@cipherlog/crypto/seal'
import type { OptionKinds } from '@cipherlog/value/arguments'
import { checkedName } from '@cipherlog/value/content'
import { isSubjectId, subjectIdOf } from '../model/subject-id.ts'
import type { Entry, Keyring } from './keyring.ts'

/** Options of writes with sealed contents. */
export interface SubjectOptions {
  /**
   * The person or thing that the value is about, such as `customer-17`: 1 to 1,024 bytes of UTF-8. `log.eraseSubject`
   * erases everything that was written under it. A deletion has the subject of the deleted value by default.
   */
  readonly subject?: string | undefined
  /**
   * Instead of `subject`: the `subjectId` of a value that was read from this cluster. The write gets the subject of that
   * value.
   */
  readonly subjectId?: string | undefined
}

export const subjectOptionKinds: OptionKinds<SubjectOptions> = { subject: ['string'], subjectId: ['string'] }

/** Whether `eraseSubject` with this text reaches the values that have this id. */
export function isIdOfSubject(
  { keyring, cluster }: { readonly keyring: Keyring; readonly cluster: Uint8Array },
  id: string,
  subject: string,
): boolean {
  return keyring.nameKeys(cluster).some((nameKey) => subjectIdOf(cluster, blindedUnder(nameKey, subject)) === id)
}

export function blindedUnder({ key, version, cluster }: Entry<'nameKey'>, subject: string): Uint8Array {
  const name = checkedName(subject, 'a subject')
  // It would be hashed as the text of another subject. Nor can an erasure follow it, because it holds for one name key only.
  if (isSubjectId(cluster, subject))
    throw new RangeError(
      'this subject is the subjectId of a value; give the text of the subject, as it was first written',
    )
  return blindName({ nameKey: key, nameKeyVersion: version, cluster, namespace: '', name })
}

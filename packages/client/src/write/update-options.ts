/** A value that is read, changed and written again keeps its subject and its expiry, unless the caller gives others. */
import type { OptionKinds } from '../model/arguments.ts'
import { callOptionKinds, type CallOptions } from '../model/deadline.ts'
import type { ExpiryOptions } from '../values/expiry.ts'
import type { Read } from '../read/reader.ts'
import type { SubjectOptions } from '../values/subject.ts'

/** Options of `update`. The new value keeps the subject and the expiry of the old one, unless they are given here. */
export interface UpdateOptions extends CallOptions, Omit<ExpiryOptions, 'expiresAt'>, Omit<SubjectOptions, 'subject'> {
  /** As for `put`. With `null`, the new value has no subject. */
  readonly subject?: string | null | undefined
  /** As for `put`. With `null`, the new value does not expire. */
  readonly expiresAt?: Date | number | null | undefined
}

export const replacingOptionKinds: OptionKinds<Omit<UpdateOptions, keyof CallOptions>> = {
  subject: ['string', 'null'],
  subjectId: ['string'],
  expiresIn: ['number', 'string'],
  expiresAt: ['Date', 'number', 'null'],
}

export const updateOptionKinds: OptionKinds<UpdateOptions> = { ...callOptionKinds, ...replacingOptionKinds }

/** The subject and the expiry of the write that replaces `read`. */
export function subjectAndExpiryAfter(
  read: Pick<Read, 'subjectId' | 'expiresAt'> | undefined,
  { subject, subjectId, expiresIn, expiresAt }: UpdateOptions = {},
): SubjectOptions & ExpiryOptions {
  const keepsSubject = subject === undefined && subjectId === undefined
  const keepsExpiry = expiresIn === undefined && expiresAt === undefined
  return {
    ...(keepsSubject ? { subjectId: read?.subjectId } : { subject: subject ?? undefined, subjectId }),
    ...(keepsExpiry ? { expiresAt: read?.expiresAt } : { expiresIn, expiresAt: expiresAt ?? undefined }),
  }
}

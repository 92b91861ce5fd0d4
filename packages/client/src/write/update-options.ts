/** A value that is read, changed and written again keeps its subject and its expiry, unless the caller gives others. */
import { argumentsIn, cleared, type CommandHead } from '@cipherlog/format'
import type { OptionKinds } from '@cipherlog/value/arguments'
import { attributionKinds, type Attribution } from '@cipherlog/value/attribution'
import { callOptionKinds, type CallOptions } from '../model/deadline.ts'
import type { ExpiryOptions } from '../values/expiry.ts'
import type { SubjectOptions } from '../keys/subjects.ts'

/** Options of `update`. The new value keeps the subject and the lifetime of the old one, unless they are given here. */
export interface UpdateOptions
  extends CallOptions, Attribution, Omit<ExpiryOptions, 'expiresAt'>, Omit<SubjectOptions, 'subject'> {
  /** As for `put`. With `null`, the new value has no subject. */
  readonly subject?: string | null | undefined
  /** As for `put`. With `null`, the new value does not expire. */
  readonly expiresAt?: Date | number | null | undefined
}

/** The subject and the expiry of a write. Undefined leaves them to a stored value or a declaration, and null says that it has none. */
export type SubjectAndExpiry = Omit<UpdateOptions, keyof CallOptions | keyof Attribution>

/** The options of a write, which may also say with null that it has no subject, or does not expire. */
export type OrNone<Options> = { readonly [Name in keyof Options]: Options[Name] | NoneFor<Name> }
type NoneFor<Name> = Name extends 'subject' | 'expiresAt' ? null : never

export const noSubjectOrExpiry = { subject: null, expiresAt: null } as const

export const replacingOptionKinds: OptionKinds<SubjectAndExpiry> = {
  subject: ['string', 'null'],
  subjectId: ['string'],
  expiresIn: ['number', 'string'],
  expiresAt: ['Date', 'number', 'null'],
}

export const updateOptionKinds: OptionKinds<UpdateOptions> = {
  ...callOptionKinds,
  ...attributionKinds,
  ...replacingOptionKinds,
}

export const givesSubject = ({ subject, subjectId }: SubjectAndExpiry): boolean =>
  subject !== undefined || subjectId !== undefined

export const givesExpiry = ({ expiresIn, expiresAt }: SubjectAndExpiry): boolean =>
  expiresIn !== undefined || expiresAt !== undefined

/** The argument by which a put tells the log what it drops on purpose. */
export function clearsOf({ subject, subjectId, expiresIn, expiresAt }: SubjectAndExpiry): number | undefined {
  const ofSubject = subject === null && subjectId === undefined ? cleared.subject : 0
  return ofSubject | (expiresAt === null && expiresIn === undefined ? cleared.expiry : 0) || undefined
}

/** Whether a put was written with `subject: null`. */
export const clearsSubject = ({ args }: CommandHead): boolean =>
  (((args && argumentsIn(args)?.clears) ?? 0) & cleared.subject) !== 0

/** The given subject and expiry. Each one that is not given comes from `fallback`, such as the value that a write replaces. */
export function subjectAndExpiryAfter(fallback: SubjectAndExpiry = {}, given: SubjectAndExpiry = {}): SubjectAndExpiry {
  const { subject, subjectId } = givesSubject(given) ? given : fallback
  const { expiresIn, expiresAt } = givesExpiry(given) ? given : fallback
  return { subject, subjectId, expiresIn, expiresAt }
}

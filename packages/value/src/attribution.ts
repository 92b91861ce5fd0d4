/** The author and the reason of a write (docs/coding/tenants.md "Record who has changed a value"). */
import type { ClientEntry, Registry } from '@cipherlog/registry'
import type { OptionKinds } from './arguments.ts'

/**
 * Both texts are sealed with the value, and erased with it. Each has 1 to 1,024 bytes of UTF-8. They are the claim of the client that
 * signs the write, and a later write never inherits them. Requires rules 8.
 * A write in a transaction takes each text that it lacks from the transaction, except the `reason` of another `by`.
 */
export interface Attribution {
  /** The person for whom the client writes. Prefer a staff number to a name, because the erasure of that person does not reach it. */
  readonly by?: string | undefined
  readonly reason?: string | undefined
}

export const attributionKinds: OptionKinds<Attribution> = { by: ['string'], reason: ['string'] }

/** The fields that are present, to be spread into a result or into options. */
export function attributionIn({ by, reason }: Attribution): { by?: string; reason?: string } {
  return { ...(by !== undefined && { by }), ...(reason !== undefined && { reason }) }
}

/** What the key events say of the client that has signed a write. */
export interface RecordWriter {
  /** Absent if the client has none. Labels need not be unique. */
  readonly label?: string
  /** Present if the client has been revoked since, as far as this connection knows. */
  readonly revoked?: { readonly reason: string }
}

/** A revocation replaces the entry. */
const writers = new WeakMap<ClientEntry, RecordWriter>()

/** All results of a client share the object, so it is frozen. */
export function writerOf(registry: Registry, client: Uint8Array): RecordWriter {
  const entry = registry.client(client)
  if (entry === undefined) return {}
  let writer = writers.get(entry)
  if (writer === undefined) {
    const { label, revoked } = entry
    const end = revoked && { revoked: Object.freeze({ reason: revoked.reason }) }
    writers.set(entry, (writer = Object.freeze({ ...(label !== undefined && { label }), ...end })))
  }
  return writer
}

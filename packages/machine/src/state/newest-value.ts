/** The newest value of a name, as the state has it. It can be gone: deleted, expired or erased. */
import { encode } from '@cipherlog/core'
import { storedValue, type StoredValue } from '@cipherlog/format'
import type { EnvelopeOwners } from './envelopes.ts'
import { decodeStored } from './state.ts'

type Erased = Pick<EnvelopeOwners, 'hasErased'>

export function isGone(value: StoredValue, time: number, envelopes: Erased | undefined): boolean {
  return value.removed === true || hasExpired(value, time) || envelopes?.hasErased(value) === true
}

/** The record of a value. A value that is gone is returned as `removed` if an older value must not reappear. */
export function newestValue(bytes: Uint8Array, time: number, envelopes: Erased): Uint8Array | undefined {
  const value = decodeStored(storedValue, bytes)
  if (!isGone(value, time, envelopes)) return bytes
  return value.removed === undefined ? undefined : encode(storedValue, { ...value, removed: true })
}

/** Whether the value counts as absent. */
export function hasExpired({ expiresAt = Infinity }: StoredValue, logTime: number): boolean {
  return expiresAt <= logTime
}

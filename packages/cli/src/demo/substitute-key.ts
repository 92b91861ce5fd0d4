/** Replaces a reader's key in the key event that added it. A lying node would need this to read contents. */
import { decode, DecodeError, encode, equalBytes, unlessThrown } from '@cipherlog/core'
import { keyEvent, signedKeyEvent, type KeyEvent, type KeyVersion } from '@cipherlog/format'

const xwingKeyBytes = 1216

/** Whether a signed key event contains the readers' key of an `hpke-xwing` keyset. The genesis does not. */
export function bringsReaderKey(signed: Uint8Array): boolean {
  return unlessThrown(DecodeError, () => versionOf(openEvent(signed).event))?.publicKey?.length === xwingKeyBytes
}

/**
 * The same event with another key for the readers. The operators' signatures stay the old ones, because only
 * operators can sign.
 * @param publicKey - X-Wing, 1,216 bytes.
 */
export function substituteReaderKey(signed: Uint8Array, publicKey: Uint8Array): Uint8Array {
  const { event, signatures } = openEvent(signed)
  const version = versionOf(event)
  if (version?.publicKey === undefined) throw new RangeError('the event brings no reader key')
  const operation = { ...event.operation, version: { ...version, publicKey } } as KeyEvent['operation']
  const changed = encode(signedKeyEvent, [encode(keyEvent, { ...event, operation }), signatures])
  if (equalBytes(changed, signed)) throw new RangeError('the new key is the old one')
  return changed
}

function openEvent(signed: Uint8Array) {
  const [bytes, signatures] = decode(signedKeyEvent, signed)
  return { event: decode(keyEvent, bytes), signatures }
}

function versionOf({ operation }: KeyEvent): KeyVersion | undefined {
  return operation.type === 'createKeyset' || operation.type === 'addKeyVersion' ? operation.version : undefined
}

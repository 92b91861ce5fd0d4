/**
 * Remembers the newest envelope of each client, key version and subject, so that the client's next connection can use it too.
 *
 * Invariant: hints are local and in memory. No verdict and no snapshot depends on them, and a lost one costs one more envelope.
 */
import { BoundedCache, decode, toHex } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { keyEnvelope, type KeyEnvelope } from '@cipherlog/format'

export type EnvelopeUse = Pick<KeyEnvelope, 'client' | 'keyset' | 'keyEpoch' | 'subject'>

/** A hint takes about 500 bytes, and a node has a table for each of its logs. */
const hintsMax = 8192

export class EnvelopeHints {
  readonly #withoutSubject = new BoundedCache<string, Uint8Array>(hintsMax)
  /** Apart from the others, which an import of many subjects would displace. */
  readonly #withSubject = new BoundedCache<string, Uint8Array>(hintsMax)

  /** @param fixed - the encoded envelope. */
  note(fixed: Uint8Array): void {
    const use = decode(keyEnvelope, fixed)
    this.#tableOf(use).set(nameOf(use), labelledHash(labels.envelopeId, fixed))
  }

  /** The id of an envelope that may since have been erased, or undone with its bundle. */
  newest(use: EnvelopeUse): Uint8Array | undefined {
    return this.#tableOf(use).get(nameOf(use))
  }

  #tableOf({ subject }: EnvelopeUse): BoundedCache<string, Uint8Array> {
    return subject === undefined ? this.#withoutSubject : this.#withSubject
  }
}

const nameOf = ({ client, keyset, keyEpoch, subject }: EnvelopeUse): string =>
  [toHex(client), toHex(keyset), keyEpoch, subject && toHex(subject)].join()

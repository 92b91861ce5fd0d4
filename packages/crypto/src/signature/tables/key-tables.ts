/**
 * Decides which keys have a table of multiples, and has OpenSSL confirm the verdicts of the tables.
 *
 * Invariants:
 * - No signature is refused unless OpenSSL refuses it too. If the two differ, there is no verdict.
 * - The tables take at most `bytesMax` bytes.
 * - Building a table costs a few verifications by OpenSSL. Once the memory is used, at most one is built for every
 *   {@link signaturesPerReplacement} good signatures that OpenSSL verified, whatever clients send.
 */
import { BoundedCache, equalBytes, InvariantViolation, toHex, type Random } from '@cipherlog/core'
import type { Tables, Verifier } from '../signature.ts'
import type { NativeTables } from './native.ts'

export interface KeyTablesOptions {
  /** The bound for all tables together. Memory is taken as keys earn their tables. */
  readonly bytesMax: number
  /** Chooses the acceptances that OpenSSL confirms. Clients must not be able to predict it. */
  readonly random: Random
  /**
   * Called inside `verify` if a table and OpenSSL differ. It must end the process, or throw to an owner that then asks
   * OpenSSL. Any other caller of `verify` could catch the exception and take it for a refusal.
   */
  readonly onDifference: (difference: InvariantViolation) => never
}

/** The number of good signatures with which a key earns a table. */
export const signaturesToEarn = 8
/** Among keys that have earned a table and found no room, one signature in so many may replace an idle table. */
export const signaturesPerReplacement = 128
/**
 * A table is idle after so many good signatures by other keys. As many keys without a table are counted. So keys that sign
 * in turn never replace each other: either no table is idle, or no key is remembered until it earns one.
 */
export const idleAfterSignatures = 16_384
/** OpenSSL confirms one acceptance in so many. It divides 256. */
export const acceptancesPerSample = 128

interface KeyTable {
  readonly publicKey: Uint8Array
  readonly multiples: Uint8Array
  readonly byOpenSsl: Verifier
  /** The count of good signatures when this key last made one. */
  usedAt: number
}

export class KeyTables implements Tables {
  readonly #native: NativeTables
  readonly #options: KeyTablesOptions
  readonly #tablesMax: number
  /** Built with the first table of a key. */
  #base: Uint8Array | undefined
  /** By {@link tagOf}. The order is that in which tables are considered for replacement. */
  readonly #tables = new Map<number, KeyTable>()
  /** Good signatures of keys without a table, by {@link tagOf}. */
  readonly #candidates = new BoundedCache<number, { signatures: number }>(idleAfterSignatures)
  #goodSignatures = 0
  #signaturesWithoutRoom = 0
  #draws: Uint8Array = new Uint8Array(0)
  #drawn = 0

  constructor(native: NativeTables, options: KeyTablesOptions) {
    this.#native = native
    this.#options = options
    this.#tablesMax = Math.floor((options.bytesMax - native.baseTableBytes) / native.keyTableBytes)
  }

  verify(publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean | undefined {
    const table = this.#tables.get(tagOf(publicKey))
    if (table === undefined || !equalBytes(table.publicKey, publicKey)) return undefined
    const isValid = this.#native.verify(this.#base!, table.multiples, message, signature)
    if ((!isValid || this.#isSampled()) && table.byOpenSsl(message, signature) !== isValid) {
      this.#differ(publicKey, message, signature, isValid)
    }
    if (isValid) table.usedAt = ++this.#goodSignatures
    return isValid
  }

  countGood(publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array, byOpenSsl: Verifier): void {
    this.#goodSignatures++
    const tag = tagOf(publicKey)
    if (this.#tablesMax < 1 || !this.#hasEarned(tag)) return
    const multiples = this.#findRoom(tag)
    if (multiples === undefined) return
    if (this.#base === undefined) {
      this.#base = new Uint8Array(this.#native.baseTableBytes)
      this.#native.fillBaseTable(this.#base)
    }
    this.#native.fillKeyTable(multiples, publicKey)
    // A table must accept the signature that earned it.
    if (!this.#native.verify(this.#base, multiples, message, signature)) {
      this.#differ(publicKey, message, signature, false)
    }
    this.#tables.set(tag, { publicKey: new Uint8Array(publicKey), multiples, byOpenSsl, usedAt: this.#goodSignatures })
  }

  #hasEarned(tag: number): boolean {
    let candidate = this.#candidates.get(tag)
    if (candidate === undefined) this.#candidates.set(tag, (candidate = { signatures: 0 }))
    return ++candidate.signatures >= signaturesToEarn
  }

  /** Memory for a table: new, or that of an idle table, which is removed. */
  #findRoom(tag: number): Uint8Array | undefined {
    const rival = this.#tables.get(tag)
    if (rival === undefined && this.#tables.size < this.#tablesMax) return new Uint8Array(this.#native.keyTableBytes)
    if (++this.#signaturesWithoutRoom % signaturesPerReplacement !== 0) return undefined
    const table = rival ?? this.#tables.values().next().value!
    const itsTag = tagOf(table.publicKey)
    this.#tables.delete(itsTag)
    if (this.#goodSignatures - table.usedAt > idleAfterSignatures) return table.multiples
    // The table is in use, and moves to the end of the order.
    this.#tables.set(itsTag, table)
    return undefined
  }

  #isSampled(): boolean {
    if (this.#drawn === this.#draws.length) {
      this.#draws = this.#options.random.bytes(4096)
      this.#drawn = 0
    }
    return this.#draws[this.#drawn++]! % acceptancesPerSample === 0
  }

  #differ(publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array, isAccepted: boolean): never {
    const verdicts = isAccepted
      ? 'accepted a signature that OpenSSL refuses'
      : 'refused a signature that OpenSSL accepts'
    return this.#options.onDifference(
      new InvariantViolation(`A signature table ${verdicts}.`, {
        publicKey: toHex(publicKey),
        message: toHex(message),
        signature: toHex(signature),
      }),
    )
  }
}

/** 30 bits of a key, which V8 holds without allocating. Of keys with the same tag, only one has a table at a time. */
function tagOf(publicKey: Uint8Array): number {
  return publicKey[0]! | (publicKey[1]! << 8) | (publicKey[2]! << 16) | ((publicKey[3]! & 0x3f) << 24)
}

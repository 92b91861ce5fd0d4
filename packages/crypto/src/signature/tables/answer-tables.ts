/**
 * The tables for the answer keys of replicas, in the process of an application; the twin for browsers is
 * answer-tables-unsupported.ts.
 *
 * Invariant: a difference between a table and OpenSSL never ends the process and never reaches the caller. OpenSSL
 * decides that signature and all later ones, and a process warning reports the difference.
 */
import { InvariantViolation, systemRandom, type Random } from '@cipherlog/core'
import type { Tables, Verifier } from '../signature.ts'
import { KeyTables } from './key-tables.ts'
import { loadNativeTables, type NativeTables } from './native.ts'

/** The binary is loaded after so many good answers, so that a short process does not pay for it. */
export const answersBeforeLoading = 256
/** Enough for the leaders of a few dozen logs. */
const answerTableBytesMax = 4 * 1024 * 1024

export class AnswerTables implements Tables {
  readonly #load: () => NativeTables | undefined
  readonly #random: Random
  #goodAnswers = 0
  /** Undefined before the binary is loaded, without a usable binary, and after a difference. */
  #tables: KeyTables | undefined

  constructor(load: () => NativeTables | undefined, random: Random) {
    this.#load = load
    this.#random = random
  }

  verify(publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean | undefined {
    try {
      return this.#tables?.verify(publicKey, message, signature)
    } catch (error) {
      this.#turnOff(error)
      return undefined
    }
  }

  countGood(publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array, byOpenSsl: Verifier): void {
    if (++this.#goodAnswers === answersBeforeLoading) this.#turnOn()
    try {
      this.#tables?.countGood(publicKey, message, signature, byOpenSsl)
    } catch (error) {
      this.#turnOff(error)
    }
  }

  #turnOn(): void {
    const native = this.#load()
    if (native === undefined) return
    this.#tables = new KeyTables(native, {
      bytesMax: answerTableBytesMax,
      random: this.#random,
      onDifference(difference) {
        throw difference
      },
    })
  }

  #turnOff(error: unknown): void {
    if (!(error instanceof InvariantViolation)) throw error
    this.#tables = undefined
    process.emitWarning(
      `${error.message} OpenSSL's verdict counts, and the SDK has turned its tables off. Report this warning.`,
      { type: 'CipherlogWarning', code: error.code, detail: JSON.stringify(error.details) },
    )
  }
}

export const answerTables: Tables | undefined = new AnswerTables(loadNativeTables, systemRandom)

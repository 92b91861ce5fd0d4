/** Classifies the failed writes of an import: written by another secret, certainly not applied, or uncertain. */
import { UsageError } from '@cipherlog/common/exit-codes'
import { shortPosition } from '@cipherlog/common/positions'
import { CipherlogError, counted, errorCode } from '@cipherlog/core'
import type { Output } from '../terminal/output.ts'

const shownMax = 20

export class FailedWrites {
  /** The number of records that were skipped because another secret of this client has used their keys. */
  byOtherSecret = 0
  /** Whether a failed write may have been applied. */
  isUncertain = false
  readonly suspect: Set<string>

  /** @param suspect - the positions that earlier runs have found. */
  constructor(suspect: readonly string[] = []) {
    this.suspect = new Set(suspect)
  }

  /** @returns a duplicate if another secret has written the record. @throws any other error. */
  skip(error: unknown): { position: string; duplicate: true } {
    const code = errorCode(error) ?? ''
    const { byOtherSecret, first, revokedAs } =
      code === 'ERR_REJECTED_REPEATED' ? (error as CipherlogError).details : {}
    if (byOtherSecret !== true) {
      const isInvalid = [RangeError, TypeError, UsageError].some((kind) => error instanceof kind)
      this.isUncertain ||= !isInvalid && !/^ERR_(POLICY_|REJECTED_|KEY_MISSING)/.test(code)
      throw error
    }
    this.byOtherSecret++
    // A reason is free text, so any but that of a routine replacement may stand for a theft.
    if ((revokedAs ?? 'replaced') !== 'replaced') this.suspect.add(first as string)
    return { position: first as string, duplicate: true }
  }

  warn(output: Output): void {
    if (this.byOtherSecret === 0) return
    output.warn(
      `Skipped ${counted(this.byOtherSecret, 'record')} that another secret of this client has written. The contents cannot be compared.`,
    )
  }

  /** Ends an import that has written all its other records. */
  requireNoSuspect(written: number): void {
    if (this.suspect.size === 0) return
    throw new CipherlogError('ERR_REJECTED_REPEATED', `${this.toCheck()} All other records are on the log.`, {
      details: { byOtherSecret: true, records: written, positions: [...this.suspect] },
    })
  }

  toCheck(): string {
    const shown = this.suspect.values().take(shownMax).map(shortPosition).toArray().join(', ')
    const more = this.suspect.size > shownMax ? ', and the others that --json lists' : ''
    return `A revoked secret that may have been stolen has used the keys of ${counted(this.suspect.size, 'record')}, which the import has skipped. Compare the input with what is at ${shown}${more}.`
  }
}

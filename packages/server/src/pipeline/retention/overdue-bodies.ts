/**
 * Finds when the bodies in the newest leaves of a log are overdue: an hour after their retention has ended. Only a later leaf can
 * replace a value, so the leaves alone decide, and all replicas get the same result for a snapshot. A busy log leaves its
 * leaves behind within that hour, so its snapshots equal those of 0.6.0.
 */
import { toHex } from '@cipherlog/core'
import { expiryOf, verdicts } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import type { BundleLeaf } from './swept-pack.ts'

export const overdueMs = 3_600_000
/** More values than one pack can have. Further ones wait until a snapshot has passed them. */
const valuesMax = 250_000

export interface OverdueBody {
  readonly leaf: number
  readonly command: number
  /** The log time from which it is overdue. */
  readonly at: number
}

export class OverdueBodies {
  readonly #retention: Ledger['retention']
  readonly #periods: ReadonlyMap<string, number>
  /** By key: the last value that was seen. */
  readonly #values = new Map<string, Omit<OverdueBody, 'at'>>()

  /** The retention periods of this moment count, even if the ledger advances. */
  constructor(retention: Ledger['retention']) {
    this.#retention = retention
    this.#periods = retention.periods
  }

  /**
   * Call it in the order of the leaves.
   * @returns the bodies whose end this leaf shows. A value that expires and is replaced comes twice.
   */
  see({ leaf, record, bundle }: BundleLeaf): OverdueBody[] {
    const found: OverdueBody[] = []
    for (const [command, head] of bundle.heads.entries()) {
      const keepMs = this.#periods.get(head.namespace)
      if (keepMs === undefined || !this.#retention.wasLimited(head)) continue
      const at = record.logTime + keepMs + overdueMs
      const op = record.verdicts![command] === verdicts.applied ? head.op : undefined
      if (op !== 'put') found.push({ leaf, command, at })
      if (op !== 'put' && op !== 'delete') continue
      const key = `${head.namespace} ${toHex(head.key!)}`
      const replaced = this.#values.get(key)
      if (replaced !== undefined) found.push({ ...replaced, at })
      this.#values.delete(key)
      if (op === 'delete') continue
      if (this.#values.size < valuesMax) this.#values.set(key, { leaf, command })
      const expiresAt = Math.max(record.logTime, expiryOf(head, record.logTime))
      if (expiresAt < Infinity) found.push({ leaf, command, at: expiresAt + keepMs + overdueMs })
    }
    return found
  }
}

/** Counts the records that a plain export cannot open, and says who has written them and what helps. */
import { describeRecord, isFaultOfWriter } from '@cipherlog/client/watch/unreadable'
import { CipherlogError, counted } from '@cipherlog/core'
import { valueText } from '@cipherlog/verify/disclosure/disclosure-text'

/** A record with its writer, or a sum, which has many writers. `problem` is the code of the error. */
export type UnreadableRecord = (Parameters<typeof describeRecord>[0] | { readonly cell: string }) & {
  readonly problem: string
}

export class UnreadableRecords {
  count = 0
  #firstFaulty: UnreadableRecord | undefined
  #firstOther: UnreadableRecord | undefined

  add(record: UnreadableRecord): void {
    this.count++
    if (isFaultOfWriter(record.problem)) this.#firstFaulty ??= record
    else this.#firstOther ??= record
  }

  /** A missing key comes first, because `--skip-unreadable` would also leave out sound records then. */
  get example(): string {
    const record = (this.#firstOther ?? this.#firstFaulty)!
    const which = 'cell' in record ? `the sum of the cell ${valueText(record.cell)}` : describeRecord(record)
    return `${which} (${record.problem})`
  }

  /** @param records - the number of records that were opened. */
  error(records: number): CipherlogError {
    const share = `${this.count} of ${counted(records + this.count, 'record')}`
    const details = { records, unreadable: this.count }
    if (this.#firstOther === undefined) {
      const message = `The export is not complete: it cannot show ${share}, such as ${this.example}. The cause is what was written, and not a missing key. Leave them out with --skip-unreadable, and check their writers.`
      return new CipherlogError('ERR_EXPORT_UNREADABLE', message, { details })
    }
    const message = `The export is not complete: this client cannot open ${share}, such as ${this.example}. Use a client that has their keys and the grant read. If \`cipherlog keys list\` shows a retired version, run \`cipherlog keys retire\` with --undo. If no client opens them, for example because their key is destroyed, leave them out with --skip-unreadable.`
    return new CipherlogError('ERR_EXPORT_INCOMPLETE', message, { details })
  }
}

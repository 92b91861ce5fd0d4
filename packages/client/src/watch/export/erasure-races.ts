/** Notices an erasure that has taken a record and also an earlier one in the file. An audit would refuse that file. */
import { BoundedCache, CipherlogError, emptyBytes, toHex } from '@cipherlog/core'
import { erasesPartition, partitionOfKey, verdicts, type CommandHead } from '@cipherlog/format'
import type { LogContext, StoredEntry } from '../log-entry.ts'
import { isEnvelopeErased } from '../proven/gone-bodies.ts'
import { describeRecord } from '../unreadable.ts'
import { follow } from '../watch.ts'

/** The stored keys and envelopes that an export remembers. The audit also notices an erasure of the others. */
const shownMax = 16_384

export class ErasureRaces {
  readonly #log: LogContext
  readonly #startedAt: number
  /** The stored keys of the shown records, and under each of them the envelopes that have a subject. */
  readonly #shown = new BoundedCache<string, true>(shownMax)
  /** By stored key and by partition: a record that is left out after a shown one. */
  readonly #gaps = new BoundedCache<string, string>(shownMax)
  readonly #namespaces = new Set<string>()

  /** @param startedAt - a log time after the range, and before the first record was read. */
  constructor(log: LogContext, startedAt: number) {
    this.#log = log
    this.#startedAt = startedAt
  }

  seeShown({ stored: { head }, subjectId }: StoredEntry): void {
    this.#shown.set(nameOf(head), true)
    if (subjectId !== undefined) this.#shown.set(envelopeOf(head), true)
  }

  /** The subject of an erased envelope is unknown, so only a shown record with the same envelope reveals its erasure. */
  async seeGap(entry: StoredEntry): Promise<void> {
    const { head } = entry.stored
    if (!this.#shown.get(nameOf(head))) return
    for (const key of [head.key, partitionOfKey(head.key) ?? head.key])
      this.#gaps.set(nameOf(head, key), describeRecord(entry))
    this.#namespaces.add(head.namespace)
    if (this.#shown.get(envelopeOf(head)) && (await isEnvelopeErased(this.#log.view, head)))
      throw raced(describeRecord(entry))
  }

  /** Looks for an erasure of a name or a partition with a gap, up to the present. */
  async finish(signal: AbortSignal, readMsMax: number): Promise<void> {
    for (const namespace of this.#namespaces) {
      const range = { namespace, since: this.#startedAt, caughtUp: true }
      for await (const entry of follow(this.#log, range, signal, readMsMax)) {
        if (entry.caughtUp === true) break
        const { head } = (entry as StoredEntry).stored
        const isLog = this.#log.view.current.registry.namespace(namespace)!.machine === 'log'
        const erases = isLog ? erasesPartition(head) : head.op === 'erase' && head.key !== undefined
        const gap = erases && entry.verdict === verdicts.applied ? this.#gaps.get(nameOf(head)) : undefined
        if (gap !== undefined) throw raced(gap)
      }
    }
  }
}

const nameOf = (head: CommandHead, key = head.key): string => `${head.namespace} ${toHex(key ?? emptyBytes)}`
const envelopeOf = (head: CommandHead): string => `${nameOf(head)}/${toHex(head.envelope ?? emptyBytes)}`

function raced(what: string): CipherlogError {
  const message = `The export is not complete: an erasure during the export has taken ${what}, and also records that are exported already. An audit would refuse that gap, so repeat the export.`
  return new CipherlogError('ERR_EXPORT_INCOMPLETE', message)
}

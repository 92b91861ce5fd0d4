/** Notices that a retention has dropped a change before its stream has read it. */
import { parsePosition } from '@cipherlog/format'
import { erased, type LogContext, type StoredEntry } from '../log-entry.ts'
import { GoneBodies } from './gone-bodies.ts'
import { provenReading } from './proven-reading.ts'

export class Overtaking {
  /** A stream that continues an earlier one is owed every later change. A new one begins with the records that are left. */
  continues = false
  readonly #whole: LogContext
  readonly #startedAt: number
  readonly #erasures: GoneBodies
  #hasHappened = false

  constructor(whole: LogContext, namespace: string) {
    this.#whole = whole
    this.#startedAt = whole.clock.now()
    const { contexts } = provenReading(whole, [namespace])
    this.#erasures = new GoneBodies(whole, contexts, (each) => each === namespace, true)
  }

  /** Whether a retention may have removed this entry, which has no body. A later write makes up for a put. */
  mayHaveDropped({ op, namespace, logTime }: StoredEntry): boolean {
    const { view, clock } = this.#whole
    const keepMs = view.current.registry.namespace(namespace)!.retention?.keepMs ?? Infinity
    const now = Math.max(clock.now(), view.logTime ?? 0)
    return op !== 'put' && logTime + keepMs <= now && (this.continues || logTime >= this.#startedAt)
  }

  /** Whether no erasure explains it. That takes a search and a pause, so after the first such entry all others count as dropped. */
  async hasDropped({ position, leaf, command, logTime, stored }: StoredEntry, signal: AbortSignal): Promise<boolean> {
    const generation = this.#whole.view.logs.generationOf(parsePosition(position).origin)!
    const claim = { position, generation, leaf, command, logTime, head: stored.head }
    return (this.#hasHappened ||= (await this.#erasures.problemOf(claim, signal)) !== erased)
  }
}

/** Notices that a retention has dropped a change before its stream has read it. */
import { parsePosition } from '@cipherlog/format'
import { erased, type LogContext, type StoredEntry } from '../log-entry.ts'
import { GoneBodies } from './gone-bodies.ts'
import { provenReading } from './proven-reading.ts'

export class Overtaking {
  /** The stream is owed every change after this log time. The earlier ones may have been dropped before it first started. */
  owedAfter: number
  readonly #whole: LogContext
  readonly #namespace: string
  readonly #erasures: GoneBodies
  #hasHappened = false

  /** @param continues - whether the stream continues an earlier one, whose first start is unknown. */
  constructor(whole: LogContext, namespace: string, continues: boolean) {
    this.#whole = whole
    this.#namespace = namespace
    const { contexts } = provenReading(whole, [namespace])
    this.#erasures = new GoneBodies(whole, contexts, (each) => each === namespace, true)
    this.owedAfter = continues ? 0 : this.#erasures.droppableUntil(namespace)
  }

  /** Whether a retention may have removed this entry, which has no body. A later write makes up for a put. */
  mayHaveDropped({ op, logTime }: StoredEntry): boolean {
    return op !== 'put' && logTime > this.owedAfter && logTime <= this.#erasures.droppableUntil(this.#namespace)
  }

  /** Whether no erasure explains it. That takes a search and a pause, so after the first such entry all others count as dropped. */
  async hasDropped({ position, leaf, command, logTime, stored }: StoredEntry, signal: AbortSignal): Promise<boolean> {
    const generation = this.#whole.view.logs.generationOf(parsePosition(position).origin)!
    const claim = { position, generation, leaf, command, logTime, head: stored.head }
    return (this.#hasHappened ||= (await this.#erasures.problemOf(claim, signal)) !== erased)
  }
}

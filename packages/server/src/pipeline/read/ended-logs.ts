/**
 * The predecessors of the current log: the generations before a restore, and the logs before a group. Each is read up
 * to one checkpoint, which proves all its leaves.
 */
import { CipherlogError, toHex } from '@cipherlog/core'
import { checkpointIn, type Checkpoint } from '@cipherlog/merkle/verify'
import type { TrailReader } from '@cipherlog/storage'
import type { OlderTrails } from '../repair/older-trails.ts'

/** The trails of predecessors. More may be added later. */
export type TrailsByGeneration = Pick<
  OlderTrails,
  'get' | 'keys' | 'storeOf' | 'areWhole' | 'areKnown' | 'copyCount' | 'forget'
>

export interface EndedLog {
  readonly generation: number
  readonly trail: TrailReader
  /** The checkpoint of its end, or of a later tree. */
  readonly note: string
  readonly checkpoint: Checkpoint
}

export class EndedLogs {
  readonly #trails: TrailsByGeneration
  readonly #logs = new Map<number, EndedLog>()

  constructor(trails: TrailsByGeneration) {
    this.#trails = trails
  }

  /** Oldest first. */
  get generations(): readonly number[] {
    return [...this.#trails.keys()].filter((generation) => this.#find(generation)).sort((a, b) => a - b)
  }

  #find(generation: number): EndedLog | undefined {
    const trail = this.#trails.get(generation)
    const known = this.#logs.get(generation)
    const note = trail?.checkpoint()
    // A repair replaces a damaged note. Only the root log has notes of later trees, and any of them will do.
    const isKnown = known?.trail === trail && (known?.note === note || known?.checkpoint.size !== trail?.size)
    if (known !== undefined && isKnown) return known
    // A trail without a published checkpoint proves nothing, so it is not served.
    if (trail === undefined || note === undefined) return undefined
    const log = { generation, trail, note, checkpoint: checkpointIn(note) }
    this.#logs.set(generation, log)
    return log
  }

  /** The origin of the newest predecessor with this group id. @throws CipherlogError `ERR_TRAIL_NOT_HERE` */
  originOf(group: Uint8Array): string {
    const name = `/${toHex(group)}/`
    const origins = this.generations.map((generation) => this.of(generation).checkpoint.origin)
    const origin = origins.findLast((each) => each.includes(name))
    if (origin !== undefined) return origin
    throw new CipherlogError('ERR_TRAIL_NOT_HERE', 'This log is not a successor of the one that the request names.')
  }

  /** @throws CipherlogError `ERR_TRAIL_NOT_HERE` */
  of(generation: number): EndedLog {
    const log = this.#find(generation)
    if (log !== undefined) return log
    throw new CipherlogError(
      'ERR_TRAIL_NOT_HERE',
      `This replica does not have the trail of generation ${generation}; ask another one.`,
      { details: { generation } },
    )
  }
}

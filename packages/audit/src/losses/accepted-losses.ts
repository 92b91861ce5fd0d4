/**
 * The lost values past which an audit continues. Only its user can name them: the log says nothing about a loss, so a host that
 * could name them could remove any value.
 */
import { DecodeError } from '@cipherlog/core'
import { commandsWith, verifyLeaf, withBestBodies } from '@cipherlog/format'
import type { Remarks } from '../report.ts'
import type { TrailLeaf } from '../trail-leaves.ts'

export const lossRemedy = (position: string): string =>
  `Repair it from another node or an older backup. If no copy has it, an audit or a test of a backup continues with \`--accept-loss ${position}\`, or with the option \`acceptedLosses\`.`

/** A hostile trail may lack any number of values. */
const listedMax = 100_000

export class AcceptedLosses {
  /** The positions of the values that are missing without a reason, accepted or not. Each one that has passed is listed. */
  readonly lost: string[] = []
  readonly #positions: ReadonlySet<string>
  /** Each is `origin#leaf`. */
  readonly #leaves: ReadonlySet<string>
  readonly #acceptsAll: boolean
  /** The accepted positions that name a restore. */
  readonly #restores = new Set<string>()

  /** @throws TypeError unless the positions are a list of texts. */
  constructor(positions: readonly string[] = [], acceptsAll = false) {
    if (!Array.isArray(positions) || positions.some((each) => typeof each !== 'string'))
      throw new TypeError('acceptedLosses must be a list of positions, such as origin#17.0')
    this.#positions = new Set(positions)
    this.#leaves = new Set(Array.from(this.#positions, (position) => position.replace(/\.\d+$/, '')))
    this.#acceptsAll = acceptsAll
  }

  isNamed(position: string): boolean {
    return this.#positions.has(position)
  }

  /** Records a lost value. @returns whether it is accepted. */
  see(position: string): boolean {
    const [isAccepted, hasRoom] = [this.#positions.has(position), this.lost.length < listedMax]
    if (isAccepted || hasRoom) this.lost.push(position)
    return isAccepted || (this.#acceptsAll && hasRoom)
  }

  /** Whether the user has accepted the leaf with which a restore has erased events of a permanent log. */
  acceptsRestore(position: string): boolean {
    if (this.#positions.has(position)) this.#restores.add(position)
    return this.#restores.has(position)
  }

  /** A node keeps the damaged remains of a lost value on its disk. They are read as zeros, as the node serves them. */
  withoutRemains(origin: string, leaf: TrailLeaf): TrailLeaf {
    const { index, record: entry, signed, body } = leaf
    if (body === undefined || !this.#leaves.has(`${origin}#${index}`)) return leaf
    try {
      const verified = verifyLeaf({ entry, signed, body }, 'proven')
      const damaged = commandsWith(verified.bodies, 'damaged')
      const isAccepted = damaged.every((command) => this.#positions.has(`${origin}#${index}.${command}`))
      return damaged.length > 0 && isAccepted ? { ...leaf, body: withBestBodies(verified, [body]).body } : leaf
    } catch (error) {
      // The check of the leaf reports whatever else is wrong with it.
      if (error instanceof DecodeError) return leaf
      throw error
    }
  }

  reportUnused(remarks: Remarks): void {
    const lost = new Set([...this.lost, ...this.#restores])
    for (const position of [...this.#positions].filter((each) => !lost.has(each)))
      remarks.finding('no such loss', position, 'This audit has found no lost value there, so nothing was accepted.')
  }
}

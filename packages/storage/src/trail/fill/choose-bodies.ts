/**
 * Assembles the bodies of one bundle, command by command, from the copies that have them.
 *
 * Invariant: only a verdict excuses zeros. An intact body on this disk stays unless it is erased, and a body without a verdict is
 * taken from elsewhere only if a quorum shows it intact.
 */
import { equalBytes } from '@cipherlog/core'
import { bodyStates, trailBodyBytes, type BodyState, type BodyVerdict, type CommandBundle } from '@cipherlog/format'
import { verdictsOfLeaf } from '../check-leaf.ts'
import { withoutBodies } from '../erase-bodies.ts'
import type { AskedBodies, TrailCopies, TrailSource } from '../trail-store.ts'

/** The local state of a body without a verdict. A missing body counts as damaged, unless there is nothing to fetch. */
export type UnjudgedState = BodyState | 'zerosEverywhere'

export class BodyChoice {
  readonly asked: AskedBodies
  readonly #of: { readonly bundle: CommandBundle; readonly decided: readonly number[] }
  readonly #first: Uint8Array
  readonly #states: readonly BodyState[]
  /** Undefined if the first copy is this disk. */
  readonly #source: TrailSource | undefined
  #bytes: Uint8Array
  #verdicts: ReadonlyMap<number, BodyVerdict> = new Map()
  /** The commands whose bytes are not right yet, with the sources that have shown them intact or as zeros. */
  readonly #wanted = new Map<number, Record<'intact' | 'zeros', TrailSource[]>>()
  /** Those of them that are zeros on a quorum, and intact nowhere. */
  readonly #zerosElsewhere = new Set<number>()
  /** The commands that must be zeros. */
  readonly #gone: number[] = []

  /**
   * @param first - the first copy that has bytes for this leaf.
   * @param isThorough - asks also about the bodies that are intact on this disk, which may be erased.
   */
  constructor(
    leaf: Pick<AskedBodies, 'leaf' | 'entry' | 'bundle'>,
    first: { readonly bytes: Uint8Array; readonly source?: TrailSource | undefined },
    isThorough: boolean,
  ) {
    const { heads } = leaf.bundle
    this.#of = { bundle: leaf.bundle, decided: verdictsOfLeaf(leaf.entry) }
    this.#bytes = this.#first = first.bytes
    this.#source = first.source
    this.#states = bodyStates(heads, first.bytes, this.#of.decided)
    const [commands, present]: [number[], number[]] = [[], []]
    for (const [command, state] of this.#states.entries()) {
      if (state === 'intact') {
        if (heads[command]!.ciphertext === undefined || (!isThorough && first.source === undefined)) continue
        present.push(command)
      }
      commands.push(command)
    }
    this.asked = { leaf: leaf.leaf, entry: leaf.entry, bundle: leaf.bundle, commands, present }
  }

  /** @param verdicts - one for each command that was asked about. Default: all are required. */
  apply(verdicts: readonly BodyVerdict[] = [], isQuorum?: TrailCopies['isQuorum']): void {
    this.#verdicts = new Map(this.asked.commands.map((command, at) => [command, verdicts[at] ?? 'required']))
    const refused: number[] = []
    for (const [command, verdict] of this.#verdicts) {
      const state = this.#states[command]
      const isGone = verdict === 'erased' || (verdict === 'expired' && state !== 'intact')
      if (isGone && state === 'zeros') continue
      if (isGone) this.#gone.push(command)
      else if (verdict === 'unknown' && this.#source !== undefined) refused.push(command)
      else if (state === 'intact') continue
      this.#wanted.set(command, { intact: [], zeros: [] })
    }
    if (this.#gone.length + refused.length === 0) return
    this.#bytes = withoutBodies(this.#of, this.#first, [...this.#gone, ...refused])
    // The proof that an erasure leaves must be intact too.
    this.offer(this.#first, this.#source, isQuorum)
  }

  /** Takes from a copy what is still wanted. @returns whether it had any of that. */
  offer(copy: Uint8Array, source?: TrailSource, isQuorum?: TrailCopies['isQuorum']): boolean {
    const [{ bundle, decided }, { size }] = [this.#of, this.#wanted]
    const offered = withoutBodies(this.#of, copy, this.#gone)
    const states = bodyStates(bundle.heads, offered, decided)
    let end = 0
    for (const [command, head] of bundle.heads.entries()) {
      const [start, shownBy] = [end, this.#wanted.get(command)]
      end += trailBodyBytes([head])
      const state = states[command]!
      if (shownBy === undefined || state === 'damaged') continue
      if (source !== undefined) shownBy[state].push(source)
      if (this.#verdicts.get(command) === 'unknown') {
        if (shownBy.intact.length > 0) this.#zerosElsewhere.delete(command)
        else if (isQuorum?.(shownBy.zeros) === true) this.#zerosElsewhere.add(command)
        if (state === 'zeros' || isQuorum?.(shownBy.intact) !== true) continue
      } else if (state === 'zeros' && !this.#gone.includes(command)) continue
      if (this.#bytes === this.#first) this.#bytes = new Uint8Array(this.#first)
      this.#bytes.set(offered.subarray(start, end), start)
      this.#wanted.delete(command)
    }
    return this.#wanted.size < size
  }

  get bytes(): Uint8Array {
    return this.#bytes
  }

  get isComplete(): boolean {
    return this.#wanted.size === 0
  }

  /** `own`: this disk has these bytes. `stale`: it has an intact body that is erased by now. `mended`: it had wrong bytes or none. */
  get outcome(): 'own' | 'stale' | 'mended' {
    if (this.#source !== undefined) return 'mended'
    if (this.#bytes === this.#first || equalBytes(this.#bytes, this.#first)) return 'own'
    const isStale = this.#gone.length > 0 && this.#gone.every((command) => this.#states[command] === 'intact')
    return isStale && equalBytes(this.#bytes, withoutBodies(this.#of, this.#first, this.#gone)) ? 'stale' : 'mended'
  }

  /** The commands whose bodies are required, and that no copy has supplied. */
  get lost(): number[] {
    return [...this.#wanted.keys()].filter((command) => this.#verdicts.get(command) !== 'unknown')
  }

  /** The commands without a verdict. */
  get unjudged(): { readonly command: number; readonly state: UnjudgedState }[] {
    return this.asked.commands
      .filter((command) => this.#verdicts.get(command) === 'unknown')
      .map((command) => {
        if (!this.#wanted.has(command)) return { command, state: 'intact' }
        const own = this.#source === undefined ? this.#states[command]! : undefined
        return {
          command,
          state: own !== 'damaged' && this.#zerosElsewhere.has(command) ? 'zerosEverywhere' : (own ?? 'damaged'),
        }
      })
  }
}

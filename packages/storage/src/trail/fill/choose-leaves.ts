/**
 * Takes each leaf of a pack from the first copy that has it intact. A leaf record names the signed bytes, and their heads name the
 * bodies.
 *
 * Invariant: a body is zeros if it is erased, or if a copy that was read has zeros that `erased` accepts. Only a body that is
 * intact on this disk outweighs the zeros of another copy.
 */
import { decode, DecodeError, emptyBytes, equalBytes } from '@cipherlog/core'
import { bodiesBytesMax, leafRecord, signedLeafBytesMax, type CommandBundle } from '@cipherlog/format'
import { bodyPath, bundlePath } from '@cipherlog/merkle/verify'
import { bodiesOfLeaf, bundleOfLeaf, zeroedInLeaf } from '../check-leaf.ts'
import { rangesOf, withZeros } from '../erase-bodies.ts'
import { packSlots } from '../pack.ts'
import type { TrailCopies, TrailSource } from '../trail-store.ts'
import { PackCopy, type Copy } from './copies.ts'

/** An erased body in which no more bytes than this have rotted is still recognized as erased. */
const strayBytesMax = 8

/**
 * `own`: this disk has these bytes. `stale`: it has an intact body that is erased by now. `mended`: it has damaged bytes or none.
 * `lost`: no copy is intact, and the bytes are whatever this disk has.
 */
export type Outcome = 'own' | 'stale' | 'mended' | 'lost'

export interface ChosenPart {
  readonly bytes: Uint8Array
  readonly outcome: Outcome
}

interface ChoiceRules extends Pick<TrailCopies, 'erased' | 'isEnough'> {
  readonly isRepair?: boolean
}

export class LeafChooser {
  readonly #tile: number
  readonly #rules: ChoiceRules
  /** This disk comes first. */
  readonly bundles: readonly PackCopy[]
  readonly bodies: readonly PackCopy[]

  constructor(tile: number, copies: readonly Copy[], rules: ChoiceRules) {
    this.#tile = tile
    this.#rules = rules
    this.bundles = copies.map((copy) => new PackCopy(copy, bundlePath(tile), signedLeafBytesMax))
    this.bodies = copies.map((copy) => new PackCopy(copy, bodyPath(tile), bodiesBytesMax))
  }

  /** Call it for the slots in ascending order. @param entry - the verified record of the leaf. */
  async choose(slot: number, entry: Uint8Array): Promise<{ readonly signed: ChosenPart; readonly body: ChosenPart }> {
    for (const pack of this.bundles) {
      const bytes = await pack.part(slot)
      const found = bytes && ifIntact(() => ({ bundle: bundleOfLeaf({ entry, signed: bytes }) }))
      if (bytes === undefined || found === undefined) continue
      const signed = { bytes, outcome: pack === this.bundles[0] ? 'own' : 'mended' } as const
      if (found.bundle !== undefined) return { signed, body: await this.#bestBody(slot, found.bundle, entry) }
      const isOwn = (await this.bodies[0]!.part(slot))?.length === 0
      return { signed, body: { bytes: emptyBytes, outcome: isOwn ? 'own' : 'mended' } }
    }
    return { signed: await lost(this.bundles, slot), body: await lost(this.bodies, slot) }
  }

  /** A lost sector looks like a body that a shorter retention has once dropped. So another copy is preferred to such zeros. */
  async #bestBody(slot: number, bundle: CommandBundle, entry: Uint8Array): Promise<ChosenPart> {
    const { verdicts = [], logTime } = decode(leafRecord, entry)
    const best = this.bodies.length > 1 ? await this.#body(slot, bundle, verdicts, logTime) : undefined
    return best === undefined || best.outcome === 'lost' ? this.#body(slot, bundle, verdicts) : best
  }

  async #body(
    slot: number,
    bundle: CommandBundle,
    decided: readonly number[],
    writtenAt?: number,
  ): Promise<ChosenPart> {
    const { erased, isEnough, isRepair } = this.#rules
    const { heads } = bundle
    const length = heads.reduce((sum, { ciphertext, proof }) => sum + (ciphertext?.bytes ?? 0) + (proof?.bytes ?? 0), 0)
    const zeroed = (body: Uint8Array, commands: Iterable<number>) =>
      withZeros(body, rangesOf(heads, decided, [...commands]))
    const isIntact = (body: Uint8Array, command?: number, gone: Iterable<number> = []): boolean =>
      ifIntact(() => bodiesOfLeaf(bundle, body, command, [...gone], decided)) !== undefined
    const erasedIn = (body: Uint8Array) => erased?.(this.#tile * packSlots + slot, bundle, body, writtenAt) ?? []

    const stored = await this.bodies[0]!.part(slot)
    const own = stored?.length === length ? stored : undefined
    const gone = new Set(own && erasedIn(own))
    if (own !== undefined && isIntact(own, undefined, gone)) {
      const bytes = zeroed(own, gone)
      if (bytes === own || equalBytes(bytes, own)) return { bytes, outcome: 'own' }
      const done = zeroedInLeaf(bundle, own)
      return {
        bytes,
        outcome: isIntact(own, undefined, done) && equalBytes(zeroed(own, done), own) ? 'stale' : 'mended',
      }
    }
    if (own !== undefined) for (const command of erasedIn(zeroed(own, nearlyZeroed(bundle, own)))) gone.add(command)
    const found = own === undefined ? [] : [own]
    const intact = (): Uint8Array | undefined => found.find((body) => isIntact(body, undefined, gone))
    const answered: TrailSource[] = []
    let body = intact()
    for (const pack of body === undefined ? this.bodies.slice(1) : []) {
      const other = await pack.part(slot)
      if (other?.length !== length) continue
      for (const command of erasedIn(other)) if (own === undefined || !isIntact(own, command)) gone.add(command)
      found.push(other)
      answered.push(pack.copy.source)
      body = isEnough?.(answered) === false ? undefined : intact()
      if (body !== undefined && (isEnough === undefined || isRepair !== true)) break
    }
    if (isRepair !== true) body ??= intact()
    return body === undefined ? lost(this.bodies, slot) : { bytes: zeroed(body, gone), outcome: 'mended' }
  }
}

async function lost([own]: readonly PackCopy[], slot: number): Promise<ChosenPart> {
  return { bytes: (await own!.part(slot)) ?? emptyBytes, outcome: 'lost' }
}

/** The commands whose ciphertext is zeros, apart from a few bytes. */
function nearlyZeroed({ heads }: CommandBundle, body: Uint8Array): number[] {
  let start = 0
  return heads.flatMap(({ ciphertext, proof }, command) => {
    const bytes = body.subarray(start, start + (ciphertext?.bytes ?? 0))
    start += bytes.length + (proof?.bytes ?? 0)
    return bytes.reduce((count, byte) => count + Math.sign(byte), 0) <= strayBytesMax ? command : []
  })
}

/** Undefined if `check` finds bytes that are not those which were signed. */
function ifIntact<T>(check: () => T): T | undefined {
  try {
    return check()
  } catch (error) {
    if (error instanceof DecodeError) return undefined
    throw error
  }
}

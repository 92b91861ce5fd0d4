/**
 * Takes each leaf of a pack from the copies that have it intact. A leaf record names the signed bytes, and their heads name the
 * bodies. The judge may have to ask other nodes, so it gets many leaves at once.
 */
import { DecodeError, emptyBytes, unlessThrown } from '@cipherlog/core'
import { bodiesBytesMax, signedLeafBytesMax, trailBodyBytes } from '@cipherlog/format'
import { bodyPath, bundlePath } from '@cipherlog/merkle/verify'
import { bundleOfLeaf } from '../check-leaf.ts'
import { packSlots, packTableBytes } from '../pack.ts'
import type { TrailCopies } from '../trail-store.ts'
import { BodyChoice } from './choose-bodies.ts'
import { PackCopy, type Copy } from './copies.ts'

/** Leaves wait in memory for their verdicts until they have this many bytes or commands. */
const [runBytesMax, runCommandsMax] = [8 * 1024 * 1024, 2048]

/** As {@link BodyChoice.outcome}, or `lost`: no copy can be used, and the bytes are whatever this disk has. */
export type Outcome = BodyChoice['outcome'] | 'lost'

interface ChosenPart {
  readonly bytes: Uint8Array
  readonly outcome: Outcome
}

export interface ChosenLeaf {
  readonly leaf: number
  readonly signed: ChosenPart
  readonly body: ChosenPart | BodyChoice
  /** Where the bodies begin in a pack; undefined after a leaf whose heads are lost. */
  readonly offset: number | undefined
  /** Whether the table on this disk names other bytes. */
  readonly isMisplaced?: boolean
  /** The first copy that has not been asked for the bodies. */
  readonly nextCopy?: number
}

export interface ChoiceRules extends Pick<TrailCopies, 'judge' | 'isQuorum'> {
  /** Whether the bodies that are intact on this disk are judged too. */
  readonly isThorough: boolean
  /** A repair writes zeros for bodies of which no copy has any bytes, so that the pack can be used again. */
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

  /** Yields runs of leaves, in order. @param entries - the verified records. */
  async *runs(entries: readonly Uint8Array[]): AsyncGenerator<readonly ChosenLeaf[]> {
    // The heads give the offsets, so the bodies behind a lost table are still found.
    let offset: number | undefined = packTableBytes
    for (let slot = 0; slot < entries.length;) {
      const run: ChosenLeaf[] = []
      for (
        let [bytes, commands] = [0, 0];
        slot < entries.length && bytes < runBytesMax && commands < runCommandsMax;
        slot++
      ) {
        const chosen: ChosenLeaf = await this.#read(slot, entries[slot]!, offset)
        const { signed, body } = chosen
        offset = offset === undefined || body.outcome === 'lost' ? undefined : offset + body.bytes.length
        bytes += signed.bytes.length + body.bytes.length
        if (body instanceof BodyChoice) commands += body.asked.bundle.heads.length
        run.push(chosen)
      }
      await this.#complete(run)
      yield run
    }
  }

  async #read(slot: number, entry: Uint8Array, offset: number | undefined): Promise<ChosenLeaf> {
    const leaf = this.#tile * packSlots + slot
    for (const pack of this.bundles) {
      const bytes = await pack.part(slot)
      const found = bytes && unlessThrown(DecodeError, () => ({ bundle: bundleOfLeaf({ entry, signed: bytes }) }))
      if (bytes === undefined || found === undefined) continue
      const { bundle } = found
      const signed = { bytes, outcome: pack === this.bundles[0] ? 'own' : 'mended' } as const
      const length = trailBodyBytes(bundle?.heads ?? [])
      const isMisplaced = (await this.bodies[0]!.lengthOf(slot)) !== length
      if (length === 0) return { leaf, signed, offset, isMisplaced, body: { bytes: emptyBytes, outcome: 'own' } }
      for (const [at, copy] of this.bodies.entries()) {
        const first = await copy.part(slot, offset, length)
        if (first === undefined) continue
        const source = at === 0 ? undefined : copy.copy.source
        const body = new BodyChoice({ leaf, entry, bundle: bundle! }, { bytes: first, source }, this.#rules.isThorough)
        return { leaf, signed, offset, isMisplaced, body, nextCopy: at + 1 }
      }
      if (this.#rules.isRepair !== true) return { leaf, signed, offset, body: await lost(this.bodies, slot) }
      const zeros = { bytes: new Uint8Array(length), source: this.bodies[0]!.copy.source }
      return {
        leaf,
        signed,
        offset,
        body: new BodyChoice({ leaf, entry, bundle: bundle! }, zeros, true),
        nextCopy: Infinity,
      }
    }
    return { leaf, offset, signed: await lost(this.bundles, slot), body: await lost(this.bodies, slot) }
  }

  async #complete(run: readonly ChosenLeaf[]): Promise<void> {
    const { judge, isQuorum } = this.#rules
    const choices = run.flatMap(({ body }) =>
      body instanceof BodyChoice && body.asked.commands.length > 0 ? body : [],
    )
    const verdicts = choices.length === 0 ? [] : await judge?.(choices.map(({ asked }) => asked))
    for (const [at, choice] of choices.entries()) choice.apply(verdicts?.[at], isQuorum)
    for (const { leaf, body, offset, nextCopy } of run) {
      if (!(body instanceof BodyChoice)) continue
      for (let at = nextCopy!; at < this.bodies.length && !body.isComplete; at++) {
        const pack = this.bodies[at]!
        const other = await pack.part(leaf % packSlots, offset, body.bytes.length)
        if (other !== undefined) body.offer(other, pack.copy.source, isQuorum)
      }
    }
  }
}

async function lost([own]: readonly PackCopy[], slot: number): Promise<ChosenPart> {
  return { bytes: (await own!.part(slot)) ?? emptyBytes, outcome: 'lost' }
}

/**
 * Damages the trails of all replicas, whether they run or not. Each leaf is damaged on one replica only, so another one always
 * has it intact.
 */
import { toHex } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import { parseTilePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { packTableBytes, readSlot } from '@cipherlog/storage'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import type { OperatorWorld } from './workload.ts'

const sectorBytes = 512
const hashBytes = 32
/** The mean time between two damages, in the whole cluster. */
const rotMsMean = 400

export class Rot {
  readonly #world: OperatorWorld
  /** The replica on which a part of a log may be damaged. */
  readonly #owners = new Map<string, SimulatedReplica>()
  /** Files of leaf records before their first damage. A damaged length would hide which leaves a later damage destroys. */
  readonly #intact = new Map<string, Uint8Array>()
  #isActive = false

  constructor(world: OperatorWorld) {
    this.#world = world
  }

  begin(): void {
    const { scheduler, prng, fleet } = this.#world
    const next = (): void => {
      if (!this.#isActive) return
      this.#damage(prng.pick(fleet.replicas))
      scheduler.after(2 * prng.float() * rotMsMean, undefined, 'rot', next)
    }
    this.#isActive = true
    next()
  }

  end(): void {
    this.#isActive = false
  }

  /** Flips a bit in the bodies of a leaf. */
  flipBody(replica: SimulatedReplica, group: string, leaf: number): boolean {
    const files = (replica.disk.groups.get(group) ?? replica.disk).stores.trail
    const path = files.paths().find((each) => each === `tile/body/${String(leaf >> 8).padStart(3, '0')}`)
    let isFlipped = false
    if (path === undefined) return false
    files.damage(path, (bytes) => {
      const { offset, length } =
        bytes.length < packTableBytes ? { offset: 0, length: 0 } : readSlot(bytes, leaf % tileWidthMax)
      isFlipped = length > 0 && offset + length <= bytes.length && this.#claim(replica, [`${group} ${leaf}`])
      return isFlipped ? bytes.with(offset, bytes[offset]! ^ 1) : bytes
    })
    return isFlipped
  }

  #damage(replica: SimulatedReplica): void {
    const { prng, counts, fleet } = this.#world
    const [group, { stores }] = prng.pick([[toHex(group0), replica.disk] as const, ...replica.disk.groups])
    const paths = stores.trail.paths().filter((path) => !path.endsWith('.tmp'))
    if (paths.length === 0) return
    const path = prng.pick(paths)
    const how = prng.pick(['bit', 'bit', 'bit', 'sector', 'cut', 'file'] as const)
    let isLost = false
    stores.trail.damage(path, (bytes) => {
      if (bytes.length === 0) return bytes
      const at = how === 'file' ? 0 : prng.between(0, bytes.length - 1)
      const from = how === 'sector' ? at - (at % sectorBytes) : at
      const to = how === 'bit' ? at + 1 : how === 'sector' ? Math.min(bytes.length, from + sectorBytes) : bytes.length
      const file = `${group} ${path}`
      if (/^tile\/entries\/\d+$/.test(path) && bytes.length > (this.#intact.get(file)?.length ?? 0))
        this.#intact.set(file, bytes.slice())
      const { kind, parts } = partsIn(path, this.#intact.get(file) ?? bytes, from, to)
      if (
        !this.#claim(
          replica,
          parts.map((part) => `${group} ${part}`),
        )
      )
        return bytes
      const hasEnded = fleet.directory.entries.some(
        (entry) => toHex(entry.group) === group && entry.successors !== undefined,
      )
      for (const what of [`rot (${kind})`, `rot by ${how}`, ...(hasEnded ? ['rot in an ended log'] : [])])
        counts.add(what)
      // A write may be under way at the end of a trail, and needs its file.
      isLost = how === 'file' && kind !== 'end'
      if (how === 'bit') return bytes.with(at, bytes[at]! ^ (1 << prng.between(0, 7)))
      return how === 'sector'
        ? bytes.map((byte, i) => (i < from || i >= to ? byte : prng.uint32() & 0xff))
        : bytes.slice(0, at)
    })
    if (isLost) void stores.trail.remove(path)
  }

  #claim(replica: SimulatedReplica, parts: readonly string[]): boolean {
    if (parts.some((part) => (this.#owners.get(part) ?? replica) !== replica)) return false
    for (const part of parts) this.#owners.set(part, replica)
    replica.rotted = true
    return true
  }
}

/** The leaves, or other parts of a log, that have bytes between two offsets of a file. */
function partsIn(
  path: string,
  bytes: Uint8Array,
  from: number,
  to: number,
): { kind: string; parts: (string | number)[] } {
  const tile = path.startsWith('tile/') ? parseTilePath(path) : undefined
  if (tile === undefined || ('width' in tile && tile.width < tileWidthMax)) return { kind: 'end', parts: ['end'] }
  const { kind, index } = tile
  if (kind === 'hashes' && tile.level > 0) return { kind, parts: [path] }
  const overlaps = (start: number, length: number): boolean => start < to && start + length > from
  let offset = 0
  const isHit = (slot: number): boolean => {
    if (kind === 'hashes') return overlaps(slot * hashBytes, hashBytes)
    if (kind === 'entries') {
      const length = 2 + (bytes[offset] ?? 0) * 256 + (bytes[offset + 1] ?? 0)
      return overlaps((offset += length) - length, length)
    }
    if (bytes.length < packTableBytes || overlaps(slot * 8, 8)) return true
    const part = readSlot(bytes, slot)
    return overlaps(part.offset, part.length)
  }
  const slots = Array.from({ length: tileWidthMax }, (_, slot) => slot).filter(isHit)
  return { kind, parts: slots.map((slot) => index * tileWidthMax + slot) }
}

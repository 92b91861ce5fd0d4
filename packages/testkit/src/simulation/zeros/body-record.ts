/**
 * The workload's own record of each body that it has written, replaced or erased. It says which bodies a user may expect, from the
 * calls alone, and never asks the product's judge.
 */
import { equalBytes, invariant, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { bundleIn, group0 } from '@cipherlog/format'
import { bodyPath, bundlePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { readSlot, type MemoryDisk } from '@cipherlog/storage'
import type { SimulatedReplica } from '../world/simulated-replica.ts'

/** Log time may differ from the simulator's by this much. */
const clockSlackMs = 2000

export interface Place {
  /** In hex. */
  readonly group: string
  readonly generation: number
  readonly leaf: number
  readonly command: number
}

export interface RecordedBody extends Place {
  readonly namespace: string
  /** Undefined for an append. */
  readonly name: string | undefined
  readonly partition: string | undefined
  readonly subject: string | undefined
  readonly value: string
  /** When the call began that replaced or deleted it. An append ends when it is written. */
  endedAt: number
  erasure?: 'begun' | 'applied' | 'confirmed'
}

export interface StoredBody {
  readonly body: RecordedBody
  readonly path: string
  readonly offset: number
  readonly length: number
  readonly digest: Uint8Array
  /** Known once an intact copy has been seen. */
  bytes?: Uint8Array
}

export function placeOf(position: string): Place {
  const [, group, ...numbers] = /\/([0-9a-f]{32})\/(\d+)#(\d+)\.(\d+)$/.exec(position)!
  const [generation, leaf, command] = numbers.map(Number) as [number, number, number]
  return { group: group!, generation, leaf, command }
}

/** Trails by the ids of their groups in hex. */
export type Trails = ReadonlyMap<string, MemoryDisk>

export const trailsOn = ({ disk }: SimulatedReplica): Trails =>
  new Map([[toHex(group0), disk] as const, ...disk.groups].map(([group, { stores }]) => [group, stores.trail]))

export class BodyRecord {
  readonly bodies: RecordedBody[] = []
  /** The first of them, with their bytes in a pack. */
  readonly stored: StoredBody[] = []
  /** The positions of the erasing commands. */
  readonly erasures: Place[] = []
  /** The shortest retention that each namespace has had. */
  readonly #keepMs = new Map<string, number>()
  readonly #now: () => number

  constructor(now: () => number) {
    this.#now = now
  }

  keep(namespace: string, keepMs = Infinity): void {
    this.#keepMs.set(namespace, Math.min(keepMs, this.#keepMs.get(namespace) ?? Infinity))
  }

  isRequired({ namespace, endedAt, erasure }: RecordedBody): boolean {
    return erasure === undefined && endedAt + this.#keepMs.get(namespace)! > this.#now() + clockSlackMs
  }

  /** Finds the new bodies in the packs. Their leaves must be published. */
  async locate(replicas: readonly SimulatedReplica[]): Promise<void> {
    for (const body of this.bodies.slice(this.stored.length)) {
      const [{ group, leaf, command }, tile] = [body, Math.floor(body.leaf / tileWidthMax)]
      const holder = replicas.find(({ running }) => {
        const trail = running?.groups.trailOf(group)
        return trail !== undefined && trail.trailFrom <= leaf && leaf < Number(trail.checkpoint()?.split('\n')[1])
      })
      invariant(holder !== undefined, 'No node has an acknowledged leaf.', { group, leaf })
      const files = trailsOn(holder).get(group)!
      const [bundles, pack] = [(await files.readFile(bundlePath(tile)))!, (await files.readFile(bodyPath(tile)))!]
      const slot = readSlot(bundles, leaf % tileWidthMax)
      const { heads } = bundleIn(bundles.slice(slot.offset, slot.offset + slot.length))
      const offset = heads
        .slice(0, command)
        .reduce((sum, head) => sum + (head.ciphertext?.bytes ?? 0), readSlot(pack, leaf % tileWidthMax).offset)
      const { bytes: length, sha256: digest } = heads[command]!.ciphertext!
      this.stored.push({ body, path: bodyPath(tile), offset, length, digest })
    }
  }

  /** The bodies that are intact in some trails. All files are read before the first wait. */
  async intactIn(trails: Trails): Promise<Set<StoredBody>> {
    const packs = [...Map.groupBy(this.stored, ({ body, path }) => body.group + path).values()]
    const files = await Promise.all(packs.map(async ([first]) => trails.get(first!.body.group)?.readFile(first!.path)))
    return new Set(packs.flatMap((bodies, at) => bodies.filter((each) => isIntact(each, files[at]))))
  }
}

function isIntact(stored: StoredBody, pack: Uint8Array | undefined): boolean {
  const bytes = pack?.subarray(stored.offset, stored.offset + stored.length)
  if (bytes === undefined) return false
  if (stored.bytes === undefined && equalBytes(sha256(bytes), stored.digest)) stored.bytes = bytes.slice()
  return stored.bytes !== undefined && Buffer.compare(bytes, stored.bytes) === 0
}

/**
 * Writes the checkpoint and the policy chain to the trail, with the checkpoints of transition sizes that the chain
 * needs.
 */
import { BoundedCache, decode, DecodeError, type Clock } from '@cipherlog/core'
import { policyChain } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import { checkpointIn } from '@cipherlog/merkle/verify'
import type { TrailReader, TrailWriter } from '@cipherlog/storage'
import type { RootLog } from '../root/root-log.ts'

/** Number of closed batches for which the time until publication is measured. */
const timedBatchesMax = 256

/** The published state that a restart found in the trail. */
export interface Resumed {
  readonly checkpoint: string | undefined
  /** Checkpoints of transition sizes, from the published policy chain. */
  readonly transitions: readonly string[]
}

/** Reads the published state from the trail. */
export async function resumedFrom(trail: TrailReader): Promise<Resumed> {
  const file = await trail.file('policy-chain')
  const chain = await file?.read(0, file.size)
  const checkpoint = trail.checkpoint()
  try {
    return { checkpoint, transitions: chain === undefined ? [] : transitionNotesIn(chain) }
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error
    // The replica has copies of these notes, and the next checkpoint replaces the damaged file.
    return { checkpoint, transitions: [] }
  }
}

/** The checkpoints of transition sizes in a policy chain. */
export function transitionNotesIn(chain: Uint8Array): string[] {
  return decode(policyChain, chain)[1].flatMap(({ transitionCheckpoint: note }) => note ?? [])
}

export interface PublicationOptions {
  readonly ledger: Ledger
  readonly trailWriter: Pick<TrailWriter, 'publish'>
  /** Undefined if this log is the root log itself. */
  readonly root?: Pick<RootLog, 'policyChain'> | undefined
  readonly clock: Pick<Clock, 'monotonic'>
  /**
   * @param durationMs - the time since its batch was closed. Undefined if the batch is from an earlier run, or too old.
   */
  readonly onPublished: (size: number, durationMs: number | undefined) => void
}

export class Publication {
  readonly #options: PublicationOptions
  /** The checkpoint that was published when this replica started. */
  readonly resumedAt: string | undefined
  /**
   * Checkpoints of transition sizes, which the policy chain contains, and that of the newest backup point. Other
   * replicas ask for them.
   */
  readonly #transitions: Map<number, string>
  /** When batches were closed, by tree size. */
  readonly #closedAt = new BoundedCache<number, number>(timedBatchesMax)

  constructor(options: PublicationOptions, { checkpoint, transitions }: Resumed) {
    this.#options = options
    this.resumedAt = checkpoint
    this.#transitions = new Map(transitions.map((note) => [checkpointIn(note).size, note]))
    const size = checkpoint === undefined ? undefined : checkpointIn(checkpoint).size
    if (size !== undefined && size === options.ledger.backupPoint?.size) this.#transitions.set(size, checkpoint!)
  }

  /** The published checkpoint of a transition size. */
  transitionNote(size: number): string | undefined {
    return this.#transitions.get(size)
  }

  /** A group serves the policy chain of the root log, which names the signers of that log. */
  policyChain(): Uint8Array {
    return (
      this.#options.root?.policyChain() ??
      this.#options.ledger.registry.policyChain((size) => this.#transitions.get(size))
    )
  }

  closed(size: number): void {
    this.#closedAt.set(size, this.#options.clock.monotonic())
  }

  async publish(size: number, note: string): Promise<void> {
    const { trailWriter, ledger, clock, onPublished } = this.#options
    if (ledger.signers.setsFor(size).length > 1 || ledger.backupPoint?.size === size) this.#transitions.set(size, note)
    await trailWriter.publish({ checkpoint: note, size, policyChain: this.policyChain() })
    const closedAt = this.#closedAt.get(size)
    onPublished(size, closedAt === undefined ? undefined : clock.monotonic() - closedAt)
    this.#closedAt.deleteWhere((_at, old) => old <= size)
  }
}

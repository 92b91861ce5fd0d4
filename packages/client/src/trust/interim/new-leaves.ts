/**
 * Proves leaves that came without a proof, because no published checkpoint covers them yet. The answer for the newest one has
 * the hashes of those before it, so the reads of many new values share one request.
 */
import type { ProvenLeaf } from '@cipherlog/api'
import type { VerifiedCheckpoint } from '@cipherlog/registry'
import type { Connection } from '../../transport/connection.ts'
import type { LogView } from '../log-view.ts'
import { awaitProof, verifyRecord } from '../stored-command.ts'

export interface ProvenRecord {
  readonly record: Uint8Array
  readonly checkpoint: Pick<VerifiedCheckpoint, 'origin' | 'size'>
}

export class NewLeaves {
  readonly #view: LogView
  readonly #open: LogView['accept']
  /** The pending requests of each connection, by leaf. */
  readonly #pending = new WeakMap<Connection, Map<number, Promise<ProvenRecord>>>()
  /** The newest leaf that the reads of this tick need from a connection. */
  readonly #newest = new WeakMap<Connection, number>()

  /** @param open - verifies a checkpoint. */
  constructor(view: LogView, open: LogView['accept']) {
    this.#view = view
    this.#open = open
  }

  async prove(connection: Connection, leaf: ProvenLeaf): Promise<ProvenRecord> {
    const known = this.#fromTip(leaf)
    if (known !== undefined) return known
    this.#newest.set(connection, Math.max(leaf.leaf, this.#newest.get(connection) ?? 0))
    await Promise.resolve()
    const newest = Math.max(leaf.leaf, this.#newest.get(connection) ?? 0)
    const asked = [...(this.#pending.get(connection)?.keys() ?? [])].find((each) => each >= leaf.leaf) ?? newest
    if (asked >= newest) this.#newest.delete(connection)
    const proven = await this.#ask(connection, asked)
    return asked === leaf.leaf ? proven : (this.#fromTip(leaf) ?? this.#ask(connection, leaf.leaf))
  }

  #fromTip({ leaf, record }: ProvenLeaf): ProvenRecord | undefined {
    const { tip, origin } = this.#view.trusted
    const size = tip.sizeWith(leaf, record)
    return size === undefined ? undefined : { record, checkpoint: { origin, size } }
  }

  #ask(connection: Connection, leaf: number): Promise<ProvenRecord> {
    const pending = this.#pending.get(connection) ?? new Map<number, Promise<ProvenRecord>>()
    this.#pending.set(connection, pending)
    if (!pending.has(leaf))
      pending.set(
        leaf,
        this.#fetch(connection, leaf).finally(() => pending.delete(leaf)),
      )
    return pending.get(leaf)!
  }

  async #fetch(connection: Connection, leaf: number): Promise<ProvenRecord> {
    const { record, proof, extension } = await awaitProof(connection, this.#view, leaf)
    const checkpoint = await this.#open(connection, proof.checkpoint, extension)
    verifyRecord(checkpoint, leaf, record, proof.hashes)
    return { record, checkpoint }
  }
}

/**
 * Answers for clients whose trust policy asks for outside witnesses. They are the usual ones, but proven under the
 * newest checkpoint that witnesses have signed, and only these clients wait for it.
 */
import { CipherlogError, errorCode } from '@cipherlog/core'
import type { GroupNode } from '@cipherlog/api'
import type { TrailWriter } from '@cipherlog/storage'
import type { ProvenAnswers } from '../../node-api.ts'
import { WitnessedCheckpoint } from '../publish/witnessed-checkpoint.ts'
import { Reads, type ProofSource, type ReadsOptions } from './reads.ts'
import { RecordedCheckpoint } from './recorded-checkpoint.ts'

export interface WitnessedReadsOptions extends Pick<ProofSource, 'root'> {
  readonly trailWriter: Pick<TrailWriter, 'publishWitnessed'>
  /** Runs a read. A fault in it stops the replica. */
  readonly guarded: <T>(read: () => Promise<T>) => Promise<T>
  readonly nodes: () => readonly GroupNode[]
}

export class WitnessedReads {
  readonly checkpoint: WitnessedCheckpoint
  /** In a group only receipts differ: the root log attests the rest. */
  readonly answers: ProvenAnswers

  constructor(log: ReadsOptions, options: WitnessedReadsOptions) {
    const { root, trailWriter, guarded, nodes } = options
    const { trail, clock, ledger } = log
    const ask = <T>(read: () => Promise<T>): Promise<T> => guarded(read).catch(notWitnessed)
    this.checkpoint = new WitnessedCheckpoint(
      { witnessed: () => trail.witnessed(), publishWitnessed: (note) => trailWriter.publishWitnessed(note) },
      clock,
    )
    if (root !== undefined) {
      const recorded = new RecordedCheckpoint({ root, group: ledger.group, clock, newest: () => trail.checkpoint() })
      const reads = new Reads(log, { root: recorded.root, publisher: recorded, note: () => recorded.note })
      this.answers = { receipt: (...asked) => ask(() => reads.receipt(...asked)) }
      return
    }
    const reads = new Reads(log, { publisher: this.checkpoint, note: () => trail.witnessed() })
    this.answers = {
      checkpoint: () => ask(() => reads.checkpoint()),
      groups: async (routingKeys) => ({ ...(await ask(() => reads.groups(routingKeys))), nodes: nodes() }),
      receipt: (...asked) => ask(() => reads.receipt(...asked)),
      value: (query) => ask(() => reads.value(query)),
      values: (query) => ask(() => reads.many.values(query)),
      list: (query) => ask(() => reads.many.list(query)),
      history: (query) => ask(() => reads.older.history(query)),
      cell: (query) => ask(() => reads.cell(query)),
    } satisfies Required<ProvenAnswers>
  }
}

/** Blames the witnesses, because the replicas may already have published what the client waits for. */
function notWitnessed(error: unknown): never {
  if (errorCode(error) !== 'ERR_NOT_PUBLISHED') throw error
  throw new CipherlogError(
    'ERR_NOT_PUBLISHED',
    'Too few outside witnesses have signed this so far; ask again. If this persists, `cipherlog status` shows which witnesses do not sign.',
    { cause: error, details: { because: 'no-witnesses' } },
  )
}

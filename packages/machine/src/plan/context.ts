/**
 * Shared by the plans of all kinds of entries. Planning reads the replicated state and changes nothing. The plan's
 * function `run` changes the state when the entry is applied.
 */
import { DecodeError, encode, RefusedError } from '@cipherlog/core'
import { leafRecord, type LeafRecord } from '@cipherlog/format'
import type { ClientEntry, KeyRange, Registry } from '@cipherlog/registry'
import { sha256 } from '@cipherlog/crypto/hash'
import type { Cells } from '../cells/cells.ts'
import type { Admission, Effect, LeafContent, NeededProof, Proposal } from '../state/entry.ts'
import type { EnvelopeHints } from '../state/envelope-hints.ts'
import type { EnvelopeOwners } from '../state/envelopes.ts'
import type { Erasures } from '../state/erasures.ts'
import type { GroupLog } from '../logs/group-log.ts'
import type { IdempotencyKeys } from '../state/idempotency-keys.ts'
import type { LogRole } from '../logs/log-role.ts'
import type { Machines } from '../machines/built-in.ts'
import type { OpenedBundle } from './open-bundle.ts'
import type { Quarantines } from '../state/quarantines.ts'
import type { RootLog } from '../logs/root-log.ts'
import type { SeenTable } from '../state/seen-table.ts'
import type { EndedSessions, StoredAnswer } from '../state/sessions.ts'
import type { State } from '../state/state.ts'
import type { ValueMarks } from '../state/value-marks.ts'
import type { VersionUses } from '../state/version-uses.ts'
import type { DecisionChain } from '../transactions/decision-chain.ts'
import type { Locks } from '../transactions/locks.ts'

/** The replicated state. Some parts of it have rules of their own, in a file each. */
export interface PlanContext {
  readonly registry: Registry
  readonly state: State
  readonly cells: Cells
  readonly seen: SeenTable
  readonly machines: Machines
  readonly quarantines: Quarantines
  readonly envelopes: EnvelopeOwners
  /** Not replicated. */
  readonly envelopeHints: EnvelopeHints
  readonly valueMarks: ValueMarks
  readonly erasures: Erasures
  readonly idempotencyKeys: IdempotencyKeys
  readonly versionUses: VersionUses
  readonly endedSessions: EndedSessions
  readonly locks: Locks
  readonly decisionChain: DecisionChain
  readonly log: RootLog | GroupLog
  readonly group: Uint8Array
  readonly generation: number
}

/** How an entry is planned. */
export interface PlanMode {
  readonly logTime: number
  /** Operators have quarantined the entry, so it has no effect. */
  readonly quarantined: boolean
  /** The plan is for a leader that may append the entry. */
  readonly admission: boolean
  /** The bundle as an earlier plan decoded it. */
  readonly opened?: OpenedBundle | undefined
}

/** A plan, before the ledger binds it to its present state. Refusals are thrown. */
export type Planned =
  | { readonly outcome: 'duplicate'; readonly answer: StoredAnswer }
  | {
      readonly outcome: 'accepted'
      readonly proofs: readonly NeededProof[]
      readonly admission: Admission
      readonly run: Effect['run']
      readonly opened?: OpenedBundle | undefined
    }

/** Cost of every entry in ms: decoding, a signature, sessions, the leaf. */
export const entryCostMs = 0.3

/** Admission of entries that operators sign. */
export const operatorsWork: Admission = {
  owner: 'operators',
  costMs: entryCostMs,
  proofsOfRejected: [],
  inadmissible: undefined,
}

/** Only bundles have bodies. No signature would cover the body of any other entry. */
export function checkNoBody({ body }: Proposal): void {
  if (body.length === 0) return
  throw new DecodeError(
    'ERR_DECODE_BODY',
    `${body.length} bytes of body were sent with an entry that takes no body; leave them out.`,
  )
}

/**
 * The range of a log that serves data. Only such a log takes sessions and commands.
 * @throws RefusedError `ERR_GROUP_ENDED`.
 */
export function checkServes({ range }: Pick<LogRole, 'range'>): KeyRange {
  if (range !== undefined) return range
  throw new RefusedError(
    'ERR_GROUP_ENDED',
    'The log has handed its data over; read the directory of the root log, and ask the group of the key.',
  )
}

/** The leaf of an entry without bodies. */
export function leafWithoutBody(signed: Uint8Array, record: LeafRecord): LeafContent {
  return {
    record: encode(leafRecord, record),
    signed,
    trailBody: new Uint8Array(0),
    digest: record.digest,
    verdicts: record.verdicts ?? [],
  }
}

/**
 * The plan of an unsigned entry about groups.
 * @param change - changes the state when the entry is applied.
 * @param aborted - that field of the leaf record.
 */
export function acceptUnsigned(
  { group }: PlanContext,
  { kind, signed }: Proposal,
  change: (leafIndex: number) => void,
  aborted?: number[],
): Planned {
  return {
    outcome: 'accepted',
    proofs: [],
    admission: operatorsWork,
    run: (_proofs, stamp, leafIndex) => {
      change(leafIndex)
      return leafWithoutBody(signed, { kind, group, ...stamp, digest: sha256(signed), aborted })
    },
  }
}

/** @throws RefusedError `ERR_CLIENT_UNKNOWN` */
export function registeredClient(registry: Registry, id: Uint8Array): ClientEntry {
  const client = registry.client(id)
  if (client !== undefined) return client
  throw new RefusedError('ERR_CLIENT_UNKNOWN', 'The client is not registered; ask an operator to add it.')
}

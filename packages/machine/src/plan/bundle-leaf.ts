/** The leaf of a command bundle, and the records that follow from its verdicts alone. An auditor without bodies makes both. */
import { encode } from '@cipherlog/core'
import { leafKinds, leafRecord } from '@cipherlog/format'
import { numberAppends } from '../state/append-counters.ts'
import type { EntryStamp, LeafContent, Proposal } from '../state/entry.ts'
import type { PlanContext } from './context.ts'
import type { OpenedBundle } from './open-bundle.ts'
import { trailBodyOf } from './trail-body.ts'

export interface BundleEntry {
  readonly proposal: Proposal
  readonly opened: OpenedBundle
  readonly quarantined: boolean
}

export function leafOfBundle(
  context: PlanContext,
  { proposal, opened: { bundle, digest }, quarantined }: BundleEntry,
  decided: readonly number[],
  stamp: EntryStamp,
  leaf: number,
): LeafContent {
  if (quarantined) context.quarantines.recordQuarantined({ index: stamp.logIndex, digest }, leaf)
  context.versionUses.add(bundle.heads, decided)
  context.erasures.decided(bundle.heads, decided)
  return {
    record: encode(leafRecord, {
      kind: leafKinds.commandBundle,
      group: context.group,
      logIndex: stamp.logIndex,
      logTime: stamp.logTime,
      digest,
      client: bundle.client,
      session: bundle.session,
      firstSequence: bundle.firstSequence,
      sequenceCount: bundle.heads.length,
      epochs: bundle.heads.map((head) => head.keyEpoch),
      verdicts: [...decided],
      numbers: numberAppends(context, bundle.heads, decided, stamp.logTime),
    }),
    signed: proposal.signed,
    trailBody: trailBodyOf(context, proposal, bundle.heads, decided),
    digest,
    verdicts: decided,
  }
}

/**
 * What one serving log says about bodies in its own trail and in those of its predecessors. This file collects the facts from the
 * ledger, and `judgeBody` decides.
 */
import { decode } from '@cipherlog/core'
import { appendOperation, argumentsIn, expiryTime, leafRecord, verdicts, type BodyVerdict } from '@cipherlog/format'
import type { AskedBody } from '@cipherlog/format/peer-frame'
import { envelopeOperation, eraseOperation, type Ledger } from '@cipherlog/machine'
import { judgeBody, rangeContains, retentionOf, routingKeyOf, type BodyFacts, type KeyRange } from '@cipherlog/registry'
import type { AskedBodies, TrailReader } from '@cipherlog/storage'
import { logTimeAt } from '../trail-leaves.ts'
import type { EndedValue, ValueEnds } from './value-ends.ts'

/** A log whose ledger is on this node. */
export interface LocalLog {
  readonly ledger: Ledger
  /** Resolves once every entry that was acknowledged before the call is applied here. */
  readonly caughtUp: () => Promise<void>
  /** Its trail and those of its predecessors, by generation. A read must not fetch, because the fetch may wait for this verdict. */
  readonly trails: () => ReadonlyMap<number, TrailReader | undefined>
  /** Called with an error of its state. */
  readonly onFault?: (error: unknown) => void
}

export interface LogVerdict {
  /** `required` means that this log has no reason why the body may be missing. */
  readonly verdict: BodyVerdict
  /** Whether a successor that does not own the body can have a reason. */
  readonly concernsAll: boolean
}

export const noVerdict: LogVerdict = { verdict: 'unknown', concernsAll: false }

/** The facts that a log needs to judge these commands. */
export function askedBodiesOf(asked: AskedBodies, { erasures }: Pick<Ledger, 'erasures'>): AskedBody[] {
  const { leaf, entry, bundle, commands } = asked
  const { logTime: writtenAt, verdicts: decided = [] } = decode(leafRecord, entry)
  const present = new Set(asked.present)
  return commands.map((command) => {
    const head = bundle.heads[command]!
    if (present.has(command) || !erasures.canErase(head)) return { leaf, command, head }
    if (head.op !== 'put' || decided[command] !== verdicts.applied)
      return { leaf, command, head, writtenAt, endsAt: writtenAt }
    const expiry = head.args && argumentsIn(head.args)?.expiry
    return {
      leaf,
      command,
      head,
      writtenAt,
      endsAt: expiry && Math.min(Number.MAX_SAFE_INTEGER, expiryTime(expiry, writtenAt)),
    }
  })
}

/** Every group takes these commands. They have a body only if they are rejected. */
const isUnrouted = ({ head: { op, key } }: AskedBody): boolean =>
  op === envelopeOperation || (op === eraseOperation && key === undefined)

export const owns = (range: KeyRange, body: AskedBody): boolean =>
  isUnrouted(body) || rangeContains(range, routingKeyOf(body.head.namespace, body.head.key))

/** `erased` and `expired` are final. The caller may rely on `required` only if the ledger was current. */
export async function judgeInLog(
  log: LocalLog,
  generation: number,
  bodies: readonly AskedBody[],
  ends: ValueEnds,
): Promise<LogVerdict[]> {
  const trails = bodies.some(({ writtenAt }) => writtenAt !== undefined) ? laterTrails(log, generation) : []
  // A restore can set log time back, after bodies were dropped by the later time.
  let now = log.ledger.logTime
  for (const [each, trail] of trails) {
    if (each !== log.ledger.generation && trail !== undefined && trail.size > 0)
      now = Math.max(now, await logTimeAt(trail, trail.size - 1))
  }
  const { range, erasures, locks, retention: state, registry, treeSize, generation: own } = log.ledger
  if (range === undefined || generation > own) return bodies.map(() => noVerdict)
  const periods = retentionOf(registry)
  // For its own trail the ledger knows when each period took effect. A restore or a merge replaces the times of its predecessors.
  const hasGroups = registry.groups !== undefined && generation !== own
  const retention: BodyFacts['retention'] = {
    allowsDrop: (namespace, lifetime) => periods.allowsDrop(namespace, lifetime, hasGroups, now),
  }
  const hasErasures = erasures.newest !== undefined
  const searched: (EndedValue & { readonly at: number })[] = []
  const judged = bodies.map((body, at): LogVerdict => {
    const { leaf, command, head, writtenAt, endsAt = Infinity } = body
    if (generation === own && leaf >= treeSize) return noVerdict
    const position = { generation, leaf, command }
    const canErase = erasures.canErase(head)
    const isErased = (hasErasures && erasures.covers(head, position)) || locks.isAborted(generation, leaf)
    const judge = (endedAt?: number): BodyVerdict => {
      const lifetime = endedAt === undefined ? undefined : { writtenAt: writtenAt!, endedAt }
      // The node that asks has the record, and so judges a rejection itself.
      const facts = { canErase, isErased, isDiscarded: false, isComplete: true }
      return judgeBody(head, { ...facts, lifetime, retention, hasGroups })
    }
    const mayExpire = writtenAt !== undefined && periods.hasLimit(head.namespace)
    // Each successor drops records by its own log time.
    const isRecord = head.op === appendOperation || head.key === undefined || isUnrouted(body)
    const concernsAll = generation !== own && ((mayExpire && isRecord) || erasures.subjectOf(head) !== undefined)
    const hasEnded =
      mayExpire && (isRecord || generation === own || owns(range, body)) && state.hasEnded(head, position)
    const verdict = judge(hasEnded ? Math.min(now, endsAt) : undefined)
    if (hasEnded && !isRecord && verdict === 'required' && judge(writtenAt) === 'expired') {
      searched.push({
        at,
        head,
        position,
        newest: state.newestWrite(head),
        isOldEnough: (time) => judge(time) === 'expired',
      })
    }
    return { verdict, concernsAll }
  })
  if (searched.length === 0) return judged
  const found = await ends.find(searched, trails)
  for (const [number, { at }] of searched.entries()) {
    if (found[number] !== false) judged[at] = { ...judged[at]!, verdict: found[number] ? 'expired' : 'unknown' }
  }
  return judged
}

const laterTrails = (log: LocalLog, generation: number) =>
  [...log.trails()].filter(([each]) => each >= generation).sort(([a], [b]) => a - b)

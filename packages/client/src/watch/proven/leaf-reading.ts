/** The proven reading of a follower. It yields whole leaves, and says which of them are parts of transactions. */
import { BoundedCache, decode, toHex } from '@cipherlog/core'
import { leafRecord, verdicts, type AppendSelection, type CommandBundle } from '@cipherlog/format'
import { transactionId } from '@cipherlog/format/transaction'
import type { LogView } from '../../trust/log-view.ts'
import { servesNamespace } from '../../trust/logs.ts'
import { logTimeOf } from '../../trust/stored-command.ts'
import type { LogContext, StoredEntry } from '../log-entry.ts'
import type { Reading, Step } from '../reading.ts'
import { listedLeaves } from './listed-leaves.ts'
import type { Interest, ProvenLeaf } from './proven-leaves.ts'
import { provenReading } from './proven-reading.ts'
import { sharedLeaves } from './shared-leaves.ts'
import type { OrderedLeaf, Part } from './whole-transactions.ts'

/** A group holds at most 1,024 prepared bundles. */
const preparesMax = 16_384

export interface FollowedScope {
  readonly namespaces: readonly string[]
  /** One partition of the only namespace. */
  readonly selection?: AppendSelection | undefined
}

export interface FollowedLeaf {
  readonly origin: string
  readonly generation: number
  readonly leaf: number
  /** `origin#leaf`. */
  readonly position: string
  /** This log, or a successor. */
  readonly view: LogView
  /** The applied commands. */
  readonly entries: StoredEntry[]
}

export interface LeafStep extends FollowedLeaf, OrderedLeaf, Step, Pick<ProvenLeaf, 'hasNext'> {}

export function leafReading(
  whole: LogContext,
  { namespaces, selection }: FollowedScope,
  onPassed?: Interest['onPassed'],
): Reading<LeafStep> {
  const reading = provenReading(
    { ...whole, ...(selection && { selection }), withStored: true, needsEveryLog: true },
    namespaces,
  )
  // One log has all commands of a partition. A list lacks the parts that concern only other namespaces.
  const isPart = ({ transaction }: CommandBundle): boolean =>
    transaction !== undefined && selection === undefined && whole.isListed !== true
  const prepares = new BoundedCache<string, number>(preparesMax)
  const isFollowed = new Map<string, boolean>()

  async function partOf(group: string, { bundle, record, leaf }: ProvenLeaf): Promise<Part | undefined> {
    if (bundle === undefined || !isPart(bundle)) return undefined
    const descriptor = bundle.transaction!
    const transaction = toHex(transactionId(bundle.cluster, bundle.client, descriptor))
    const { digest, verdicts: decided } = decode(leafRecord, record)
    if (decided![0] === verdicts.prepared) prepares.set(toHex(digest), leaf)
    if (decided![0] !== verdicts.applied) return undefined
    const named = descriptor.groups.map(toHex)
    if (named.some((each) => !isFollowed.has(each))) {
      for (const entry of (await whole.view.logs.renew()).entries) {
        isFollowed.set(
          toHex(entry.group),
          namespaces.some((each) => servesNamespace(entry, each)),
        )
      }
    }
    // The directory of a replica that lags may lack a group.
    const groups = named.filter((each) => isFollowed.get(each) ?? true)
    return { transaction, group, groups, preparedAt: prepares.get(toHex(digest)) ?? leaf }
  }

  return {
    ...reading,
    proven: (source) =>
      listedLeaves(
        source,
        {
          wants: (bundle: CommandBundle) => isPart(bundle) || reading.wants(bundle),
          bodies: reading.filters.bodies,
          onPassed,
        },
        sharedLeaves,
      ),
    async stepsOf(context, read: ProvenLeaf & { readonly generation: number }, isLastResort, signal) {
      const { view } = context
      const { generation, leaf, hasNext = false } = read
      const origin = view.lineage.originOf(generation)
      const position = `${origin}#${leaf}`
      const all = (await reading.stepsOf(context, read, isLastResort, signal)) as StoredEntry[]
      const entries = all.filter(({ verdict }) => verdict === verdicts.applied)
      const part = await partOf(toHex(view.logAt(origin)!.group), read)
      const succeeds = (other: string): boolean => (view.logAt(other)?.generation ?? Infinity) < generation
      return [
        {
          origin,
          generation,
          leaf,
          position,
          resume: position,
          command: 0,
          logTime: logTimeOf(read.record),
          view,
          entries,
          part,
          succeeds,
          hasNext,
        },
      ]
    },
  }
}

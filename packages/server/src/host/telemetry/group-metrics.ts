/**
 * Fills the series of groups at each scrape.
 *
 * Invariant: only a group that serves and belongs on this node has series, so splits, merges and moves leave none behind.
 */
import { toHex } from '@cipherlog/core'
import type { Counter, Gauge } from 'prom-client'
import type { GroupMember } from '../../pipeline/group-member.ts'
import type { NodeLoad } from '../../pipeline/placement/node-load.ts'
import type { DiskUse } from '../../pipeline/placement/own-report.ts'
import type { Metrics } from './metrics.ts'

interface GroupSources {
  readonly selfId: string
  /** The members of this node, that of the root log first. */
  readonly members: () => readonly GroupMember[]
  readonly load: NodeLoad
  readonly disk: DiskUse
}

export function observeGroups(metrics: Metrics, { selfId, members, load, disk }: GroupSources): void {
  const assigned = (): string[] =>
    (members()[0]?.ledger.directory?.entries ?? [])
      .filter(
        (entry) =>
          entry.successors === undefined && entry.members.members.some(({ peerId }) => toHex(peerId) === selfId),
      )
      .map(({ group }) => toHex(group))
  const observe = (
    metric: Gauge<'group'> | Counter<'group'>,
    read: (member: GroupMember, group: string) => number,
  ): void => {
    // The library calls this property before it reads the values, but declares it only as an option.
    Object.assign(metric, {
      collect() {
        metric.reset()
        // A group that should run here and is damaged must still raise an alert.
        if (metric === metrics.groupHasLeader) for (const group of assigned()) metric.inc({ group }, 0)
        for (const member of members().slice(1)) {
          if (member.ledger.hasEnded) continue
          const group = toHex(member.ledger.group)
          metric.inc({ group }, read(member, group))
        }
      },
    })
  }
  observe(metrics.groupHasLeader, ({ replicator }) => Number(replicator.status().leaderId !== undefined))
  observe(metrics.groupIsLeader, ({ replicator }) => Number(replicator.status().role === 'leader'))
  observe(metrics.groupTreeSize, ({ ledger }) => ledger.treeSize)
  observe(metrics.groupPublishedSize, ({ replica }) => replica.publishedSize)
  observe(metrics.groupTrailFrom, ({ trail }) => trail.trailFrom)
  observe(metrics.groupStateBytes, ({ stateBytes }) => stateBytes)
  observe(metrics.groupDiskBytes, (_, group) => disk.ofGroup(group))
  observe(metrics.groupRequests, (_, group) => load.requestsOf(group))
  observe(metrics.groupLoad, (_, group) => load.lastMeasured?.ofGroup(group) ?? 0)
}

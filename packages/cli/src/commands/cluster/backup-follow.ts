/** `cipherlog backup --follow`: keeps a folder within seconds of the running cluster. */
import { openAdmin } from '@cipherlog/cluster/members/local-members'
import { shown } from '@cipherlog/common/shown-path'
import { connectAsNode } from '@cipherlog/recovery/backup/replicas'
import { clusterOf, type ChosenNode } from '@cipherlog/recovery/backup/run/session'
import { followCluster } from '@cipherlog/recovery/follow/follow-cluster'
import type { Context } from '../../session/context.ts'
import { withReadOnlyLog } from '../../session/session.ts'

interface FollowArguments {
  /** The node whose key and addresses are used; default: those of the cluster directory. */
  readonly node: ChosenNode | undefined
  readonly historyMs: number | undefined
  readonly once: boolean
}

export async function follow(
  context: Context,
  folder: string,
  { node, historyMs, once }: FollowArguments,
): Promise<void> {
  const { output, directory } = context
  return followCluster(folder, {
    cluster: await clusterOf(context, node),
    historyMs,
    once,
    // The files are read each time, because a restore or a replacement changes keys and addresses.
    connect: async () =>
      node === undefined
        ? (await withReadOnlyLog(context, (log) => openAdmin(directory, log))).replicas()
        : connectAsNode(node.configFile),
    signal: context.stopSignal(),
    warn: (sentence) => output.warn(sentence),
    onCurrent: (state) =>
      output.result(
        { folder, ...state },
        `${shown(folder)} has every write up to ${new Date(state.completeUntil).toISOString()}.`,
      ),
  })
}

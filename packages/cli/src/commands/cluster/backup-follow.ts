/** `cipherlog backup --follow`: keeps a folder within seconds of the running cluster. */
import { errorCode } from '@cipherlog/core'
import type { ClusterClient } from '@cipherlog/server'
import { listedIn, logOf, othersOf, replicaOf } from '@cipherlog/recovery/backup/replicas'
import { openAdmin } from '@cipherlog/cluster/members/local-members'
import { followCluster } from '@cipherlog/recovery/follow/follow-cluster'
import type { Context } from '../../session/context.ts'
import { withReadOnlyLog } from '../../session/session.ts'
import { shown } from '@cipherlog/common/shown-path'

interface FollowArguments {
  readonly cluster: Uint8Array
  /** The node whose key and addresses are used; default: those of the cluster directory. */
  readonly configFile: string | undefined
  readonly historyMs: number | undefined
  readonly once: boolean
}

export function follow(
  context: Context,
  folder: string,
  { cluster, configFile, historyMs, once }: FollowArguments,
): Promise<void> {
  const { output, directory } = context
  return followCluster(folder, {
    cluster,
    historyMs,
    once,
    // The files are read each time, because a restore or a replacement changes keys and addresses.
    connect: async () =>
      configFile === undefined
        ? (await withReadOnlyLog(context, (log) => openAdmin(directory, log))).replicas()
        : connectAsNode(configFile),
    signal: context.stopSignal(),
    warn: (sentence) => output.warn(sentence),
    onCurrent: (state) =>
      output.result(
        { folder, ...state },
        `${shown(folder)} has every write up to ${new Date(state.completeUntil).toISOString()}.`,
      ),
  })
}

async function connectAsNode(configFile: string): Promise<ClusterClient[]> {
  try {
    const log = await logOf(configFile)
    return await listedIn(log, configFile).finally(() => log.close())
  } catch (error) {
    if (errorCode(error) === undefined) throw error
    // Without a quorum of the root log, the nodes in the settings may still have writes that the backup lacks.
    const known = [(await replicaOf(configFile)) ?? [], await othersOf(configFile)].flat()
    if (known.length === 0) throw error
    return known
  }
}

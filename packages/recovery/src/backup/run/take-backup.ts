/** Takes a backup: of the running cluster, of one stopped node, or of all that several stopped nodes hold. */
import { existsSync } from 'node:fs'
import { resolve, sep } from 'node:path'
import { claimStore, type StoreOptions } from '@cipherlog/auditor/kept-store'
import { replicaSource } from '@cipherlog/cluster/named-files'
import { UsageError } from '@cipherlog/common/exit-codes'
import { requireWritable } from '@cipherlog/common/files'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError } from '@cipherlog/core'
import type { ClusterClient } from '@cipherlog/server'
import { checkedBackup, fromIntactReplica, requireAllBodies, requireAllGroups } from '../checked-backup.ts'
import { fetchBackup, type FetchedBackup, type FetchOptions } from '../fetch-backup.ts'
import { acceptedByQuorum } from '../losses/accepted-losses.ts'
import { addBackupTo, isFullCheckDue, makeBackup } from '../kept-backups.ts'
import { requireNamedFiles } from '../named-files.ts'
import { encrypterTo } from '../age-keys.ts'
import { Nodes } from '../../follow/nodes.ts'
import { clusterOf, type BackupSession, type ChosenNode, type TakeOptions, type TakenBackup } from './session.ts'
import { openReplicas, type Replicas } from './running-nodes.ts'
import { rescue, howToComplete, copyStopped } from './stopped-nodes.ts'

/** @throws CipherlogError unless the backup is complete and has passed its checks. Its message says if the copy was kept. */
export async function takeBackup(session: BackupSession, folder: string, options: TakeOptions): Promise<TakenBackup> {
  const taken = await copyNodes(session, folder, options)
  requireWhole(taken.folder, taken)
  return taken
}

function requireWhole(folder: string, made: Omit<TakenBackup, 'folder'>): void {
  requireAllBodies(folder, made)
  const written = `The backup in ${shown(folder)} was written`
  if (made.hasCaughtUp === false) {
    const message = `${written}, but no quorum confirmed that its replica is up to date, so it may lack the newest writes. No confirmed backup was removed. Check \`cipherlog cluster status\`, and back up again. If the majority is lost for good, stop this node, and back up its disk without --keep.`
    throw new CipherlogError('ERR_UNAVAILABLE', message, { details: { folder } })
  }
  requireNamedFiles(folder, made.filesLacking)
  if (made.checked !== 'files') return
  const message = `${written}, but its verdicts and wrapped keys were not checked, because the log has an application's own state machine. Set CIPHERLOG_MACHINES_DIR to the folder of its module, and back up again.`
  throw new CipherlogError('ERR_FILE', message, { details: { folder } })
}

async function copyNodes(session: BackupSession, folder: string, options: TakeOptions): Promise<TakenBackup> {
  const { nodes, keep, recipients = [], older, force, published } = options
  if (keep === undefined) await requireWritable(folder)
  if (recipients.length > 0) await encrypterTo(recipients)
  const [node] = nodes
  if (node === undefined && (older ?? force ?? published) !== undefined) {
    throw new UsageError('--older, --force and --published are for stopped nodes; name them with --node.')
  }
  if (published === true && nodes.length > 1) throw new UsageError('--published copies one node; give --node once.')
  // The lock of a data directory refuses a node that runs although it must be stopped.
  const mustBeStopped =
    nodes.length > 1 || (older ?? force ?? published) !== undefined || (node && !existsSync(node.configFile))
  const store = options.store === undefined ? undefined : await openStore(session, resolve(options.store), folder, node)
  const replicas = mustBeStopped ? undefined : await openReplicas(session, node)
  if (replicas === undefined) {
    if (keep !== undefined || recipients.length > 0) {
      const message = `Node ${node!.name} does not run. Start it, or copy its disk into a new folder, without --keep and --encrypt-to.`
      throw mustBeStopped
        ? new UsageError('--keep and --encrypt-to are for a running cluster; leave them out.')
        : new CipherlogError('ERR_UNAVAILABLE', message)
    }
    return published === true ? copyStopped(session, folder, node!, store) : rescue(session, folder, nodes, options)
  }
  const fetchFrom =
    (first: ClusterClient) =>
    (to: string, earlier: readonly string[], isEnough: Required<FetchOptions>['isEnough']): Promise<FetchedBackup> =>
      fetchBackup(first, {
        to,
        earlier,
        others: async () => [...(await replicas.others()), replicas.first].filter((each) => each !== first),
        mark: (after) => replicas.mark(after),
        isEnough,
        onProgress: session.showBar(),
      })
  const files = [replicaSource(() => Promise.resolve([replicas.first])), replicaSource(() => replicas.others())]
  const onProgress = session.showSteps()
  const warn = (text: string): void => session.output.warn(text)
  const makeFrom = async (
    first: ClusterClient,
    to: string,
    earlier: readonly string[],
    previous: readonly string[],
    keepsGaps: boolean,
  ) =>
    checkedBackup({
      keepsGaps,
      target: folder,
      to,
      earlier,
      previous,
      bases: async ({ hasCaughtUp }) => ({ nodes: await signers(replicas, hasCaughtUp, warn), warn }),
      acceptedOf: async ({ logs, lostValues }) =>
        acceptedByQuorum(await signers(replicas, true, warn), logs, lostValues),
      recipients,
      fetch: fetchFrom(first),
      cluster: await clusterOf(session, node),
      files,
      store: store && { ...store, replaysAll: keep !== undefined && (await isFullCheckDue(folder, keep)) },
      onProgress,
    })
  const sources = [replicas.first, ...(node === undefined ? await replicas.others() : [])]
  const make = (to: string, earlier: readonly string[], previous: readonly string[] = []) =>
    fromIntactReplica(sources, to, (first, keepsGaps) => makeFrom(first, to, earlier, previous, keepsGaps), warn)
  try {
    if (keep === undefined) {
      const made = await makeBackup(folder, make)
      requireAllGroups(made, howToComplete(folder))
      return { folder, ...made }
    }
    const { made, path, removed, spared } = await addBackupTo(
      folder,
      keep,
      async (to, earlier, previous) => {
        const contents = await make(to, earlier, previous)
        requireAllGroups(contents, 'No older backup was removed. Start a node that has the group, and try again.')
        return contents
      },
      ({ filesLacking }) => filesLacking.length > 0,
    )
    // The alert for an old backup must fire if the job keeps making partial copies.
    requireWhole(path, made)
    await replicas.tell(made.time)
    return { folder: path, ...made, removed, spared }
  } finally {
    await replicas.close()
  }
}

/** The replicas that are asked for the digests of their states. Without a quorum, the log cannot say which others there are. */
async function signers(replicas: Replicas, hasQuorum: boolean, warn: (text: string) => void) {
  const nodes = new Nodes(async () => [replicas.first, ...(hasQuorum ? await replicas.others() : [])], warn)
  await nodes.connect()
  return nodes
}

/** Checks the folder of `--store` before anything is copied. */
async function openStore(
  session: BackupSession,
  folder: string,
  target: string,
  node: ChosenNode | undefined,
): Promise<StoreOptions> {
  if ((folder + sep).startsWith(target + sep) || target.startsWith(folder + sep)) {
    throw new UsageError('The store is trusted and is not encrypted, so give it a folder apart from the backups.')
  }
  const store = { folder, cluster: await clusterOf(session, node), warn: (text: string) => session.output.warn(text) }
  await claimStore(store)
  return store
}

/** Connects a backup to the running replicas, and sets the moment at which many logs are copied. */
import type { Cipherlog } from '@cipherlog/client'
import { openAdmin } from '@cipherlog/cluster/members/local-members'
import { CipherlogError, pollUntil, systemClock } from '@cipherlog/core'
import { Operator } from '@cipherlog/operator'
import type { ClusterClient } from '@cipherlog/server'
import type { FetchOptions } from '../fetch-backup.ts'
import { submitBackupBarrier, type BackupPoint } from '../backup-barrier.ts'
import { keysOf, listedIn, logOf, othersOf, replicaOf } from '../replicas.ts'
import type { BackupSession, ChosenNode } from './session.ts'

/** Connections to the running replicas. */
export interface Replicas {
  readonly first: ClusterClient
  readonly others: () => Promise<readonly ClusterClient[]>
  /** For a cluster with many logs: sets the moment at which they are copied, and waits until all have reached it. */
  readonly mark: FetchOptions['mark']
  /** Reports the time of the newest backup, so that a node can warn if none follows. */
  readonly tell: (time: number) => Promise<void>
  readonly close: () => Promise<void>
}

/** @param node - undefined: any that does not lead. @returns undefined if that node does not run. */
export async function openReplicas(
  session: BackupSession,
  node: ChosenNode | undefined,
): Promise<Replicas | undefined> {
  const opened: ClusterClient[] = []
  let ownLog: Promise<Cipherlog> | undefined
  const logBy = ({ configFile }: ChosenNode): Promise<Cipherlog> => (ownLog ??= logOf(configFile))
  const all = async (): Promise<readonly ClusterClient[]> => {
    const found =
      node === undefined
        ? await (await session.withLog((log) => openAdmin(session.directory, log))).replicas()
        : await listedIn(await logBy(node), node.configFile)
    opened.push(...found)
    return found
  }
  const first = node === undefined ? (await all())[0] : await replicaOf(node.configFile)
  if (first === undefined) {
    if (node !== undefined) return undefined
    throw new CipherlogError(
      'ERR_UNAVAILABLE',
      'No replica answers; check that they are running with `cipherlog cluster status`.',
    )
  }
  if (node !== undefined) opened.push(first)
  const others = async (): Promise<readonly ClusterClient[]> =>
    (node === undefined ? opened : await all()).filter((client) => client !== first)
  return {
    first,
    others,
    async tell(time) {
      if (node !== undefined && opened.length === 1) opened.push(...(await othersOf(node.configFile)))
      // One that does not answer now is told the next time.
      await Promise.allSettled(opened.map((client) => client.backup(`/${time}`, { method: 'POST' })))
    },
    async mark(after) {
      session.output.progress('Waiting for all groups …')
      const noteGap = ({ gap }: BackupPoint): void => void (gap && session.output.warn(gapNotes[gap]))
      const byOperator = async (): Promise<void> =>
        noteGap(await session.withOperator((operator, log) => submitBackupBarrier(operator, log)))
      if (node === undefined) return byOperator()
      const log = await logBy(node)
      const { threshold } = log.view.current.registry.operators
      if (threshold > 1) {
        const message = `${threshold} operators have to sign the moment at which many logs are copied; run this command where their keys are, without --node.`
        throw new CipherlogError('ERR_KEY_MISSING', message)
      }
      const byNode = async () =>
        submitBackupBarrier(new Operator(log, { signers: [] }), log, await keysOf(node.configFile))
      const point = await byNode()
      if (point.isNew) return noteGap(point)
      // The folder of the cluster has an operator's key.
      if (node.files !== undefined) return byOperator()
      // The present point lacks what was written or erased since, so a later one is needed, whoever sets it.
      const tooOld = after ?? log.view.current.registry.lastBackup
      session.output.note('A node may set one backup point in ten minutes. Waiting for the next one …')
      const later = await pollUntil(systemClock, laterPointLimits, async () => {
        const next = await byNode()
        return (next.isNew || log.view.current.registry.lastBackup > tooOld) && next
      })
      if (later !== undefined) return noteGap(later)
      throw new CipherlogError(
        'ERR_TIMEOUT',
        'This node may not set a later backup point. Check the clocks of the nodes.',
      )
    },
    async close() {
      for (const client of opened) client.close()
      await (await ownLog)?.close()
    },
  }
}

/** A node may set one backup point in ten minutes. */
const laterPointLimits = { msMax: 12 * 60_000, pollMs: 5_000 }

const mayHaveGap = 'This backup may contain a write and lack an earlier write of another program to another group'

const gapNotes = {
  rules: `${mayHaveGap}. To prevent this, raise the rules with \`cipherlog cluster rules 4\`.`,
  announcement: `${mayHaveGap}, because it was slow to begin or met another key event. Back up again to prevent this.`,
}

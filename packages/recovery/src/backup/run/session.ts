/** The input and the result of a backup. */
import type { Cipherlog } from '@cipherlog/client'
import { readProfile } from '@cipherlog/client/profile'
import type { NodeFiles } from '@cipherlog/cluster/layout'
import { readTrustPolicy } from '@cipherlog/common/files'
import type { Operator } from '@cipherlog/operator'
import type { BackupContents } from '@cipherlog/server'
import type { Completed } from '../checked-backup.ts'
import type { FetchedBackup } from '../fetch-backup.ts'
import type { Spared } from '../kept-backups.ts'
import type { Display } from '../../display.ts'
import { dataOf } from '../replicas.ts'

export interface BackupSession extends Display {
  /** The cluster directory. A backup through the folder of a node does not need it. */
  readonly directory: string
  /** Connects with the keyring of that directory. */
  readonly withLog: <T>(use: (log: Cipherlog) => Promise<T>) => Promise<T>
  readonly withOperator: <T>(use: (operator: Operator, log: Cipherlog) => Promise<T>) => Promise<T>
}

export interface ChosenNode {
  /** As the user has named it. */
  readonly name: string
  readonly configFile: string
  /** Undefined for a folder outside the cluster directory. */
  readonly files: NodeFiles | undefined
}

export interface TakeOptions {
  /** The nodes to copy. Without any, a follower of the running cluster is copied. */
  readonly nodes: readonly ChosenNode[]
  /** Adds the backup to a series, and keeps this many. */
  readonly keep?: number | undefined
  /** The age public keys to encrypt to. */
  readonly recipients?: readonly string[] | undefined
  /** The folder that keeps the replayed state. */
  readonly store?: string | undefined
  /** With stopped nodes: the earlier backups that supply what they lack. */
  readonly older?: readonly string[] | undefined
  /** With stopped nodes: accepts the losses that the plan names. */
  readonly force?: boolean | undefined
  /** Copies a stopped node only up to its published checkpoint. */
  readonly published?: boolean | undefined
}

export type TakenBackup = BackupContents &
  Partial<FetchedBackup> &
  Completed & {
    readonly folder: string
    readonly removed?: readonly string[]
    readonly spared?: readonly Spared[]
    readonly asOf?: number
  }

/** The id of the cluster, from the user's own files. A replica could name any. */
export async function clusterOf(
  { directory }: Pick<BackupSession, 'directory'>,
  node: ChosenNode | undefined,
): Promise<Uint8Array> {
  if (node !== undefined) return (await dataOf(node.configFile)).cluster
  return (await readTrustPolicy((await readProfile(directory)).trustPolicyFile)).cluster
}

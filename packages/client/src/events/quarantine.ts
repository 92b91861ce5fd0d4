/**
 * Prepares a quarantine, with which operators make replicas reject an entry of any log (docs/internals/design.md
 * "Quarantine").
 */
import { CipherlogError, RefusedError, toHex } from '@cipherlog/core'
import { buildQuarantine } from '@cipherlog/registry'
import type { Cipherlog } from '../cipherlog.ts'
import type { OpenLog } from '../trust/logs.ts'
import { newestBatchRecord } from '../trust/stored-command.ts'

/** An entry at which replicas have paused, as their status and the finding `applying-paused` report it. */
export interface PausedEntry {
  readonly index: number
  /** 32 bytes. */
  readonly digest: Uint8Array
  /** In a cluster with many logs, the group whose log contains the entry, as 32 hex digits. Default: the root log. */
  readonly group?: string | undefined
}

/**
 * @returns the bytes that operators sign, and the log that takes them.
 * @throws CipherlogError `ERR_QUARANTINE_LATE`; RefusedError `ERR_QUARANTINE_ENTRY` if no such group serves.
 */
export async function prepareQuarantine(
  { view }: Cipherlog,
  { index, digest, group }: PausedEntry,
): Promise<{ readonly bytes: Uint8Array; readonly log: OpenLog }> {
  const { registry, batchRecord } = await view.refresh()
  const { root } = view.logs
  const log = group === undefined || group === toHex(root.view.group) ? root : await servingGroup(view, group)
  const { logIndex: coveredTo } =
    log === root ? batchRecord : await log.replicas.read((connection) => newestBatchRecord(connection, log.view))
  if (coveredTo >= index) {
    throw new CipherlogError(
      'ERR_QUARANTINE_LATE',
      `A published checkpoint covers log entry ${index}, so it is permanent; repair the replicas that stop at it.`,
      { details: { index, coveredTo } },
    )
  }
  const { cluster, operatorSetVersion } = registry
  const context = { cluster, group: log.view.group, generation: log.view.generation, operatorSetVersion }
  return { bytes: buildQuarantine(context, { index, digest }), log }
}

async function servingGroup({ logs }: Cipherlog['view'], group: string): Promise<OpenLog> {
  const entry = (await logs.servingGroups()).find((each) => toHex(each.group) === group)
  if (entry !== undefined) return logs.of(entry)
  throw new RefusedError(
    'ERR_QUARANTINE_ENTRY',
    `No group ${group} serves data; take its id from the finding of a replica that has paused.`,
    { details: { group } },
  )
}

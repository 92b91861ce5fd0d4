/**
 * The backup barrier: a key event `backup` that gives all logs of a cluster a common backup point. Each group is copied
 * up to the leaf at which it syncs that event. An announcement first makes all groups watch for the event, so that the
 * backup never has a write without those that were acknowledged before it began.
 */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cipherlog } from '@cipherlog/client'
import { CipherlogError, decode, errorCode, pollUntil, systemClock, toHex } from '@cipherlog/core'
import { batchRecord, type GroupEntry, type NodeKeys } from '@cipherlog/format'
import type { Operator } from '@cipherlog/operator'
import { announcedBackupsSince, backupAnnouncedMsMax, signAsNode } from '@cipherlog/registry'

/** Time for a group to answer its order, and for all groups to follow the event. */
const msMax = 60_000
const pollMs = 250

/** Whether a node has groups. Only then do its logs need a common moment. */
export function hasGroups(dataDir: string): boolean {
  const folder = join(dataDir, 'groups')
  return existsSync(folder) && readdirSync(folder).length > 0
}

export interface BackupPoint {
  /** False if the node may not sign yet, so soon after the last backup. */
  readonly isNew: boolean
  /** The reason why a new backup point may have a write and lack an earlier one in another group. */
  readonly gap?: 'rules' | 'announcement'
}

/**
 * Resolves once every replica that answers has published the backup point of each group that it has.
 * @param node - signs in place of an operator.
 */
export async function submitBackupBarrier(operator: Operator, log: Cipherlog, node?: NodeKeys): Promise<BackupPoint> {
  const start = performance.now()
  const signing = { node, end: start + msMax }
  const mayAnnounce = (await log.view.refresh()).registry.rulesVersion >= announcedBackupsSince
  const announcement = mayAnnounce ? await submitBackupEvent(operator, 'announceBackup', signing) : undefined
  if (announcement !== undefined) await syncedByAll(log, announcement, signing.end)
  const backup = await submitBackupEvent(operator, 'backup', signing)
  const isInTime = performance.now() - start < backupAnnouncedMsMax
  await syncedByAll(log, backup ?? log.view.current.registry.lastBackup, performance.now() + msMax)
  if (backup === undefined) return { isNew: false }
  if (!mayAnnounce) return { isNew: true, gap: 'rules' }
  // An event in between may be the backup of another command, which ends the announcement.
  return announcement === backup - 1 && isInTime ? { isNew: true } : { isNew: true, gap: 'announcement' }
}

async function syncedByAll(log: Cipherlog, event: number, end: number): Promise<void> {
  for (const entry of [undefined, ...(await log.view.logs.renew()).entries.slice(1)]) {
    if (entry?.successors !== undefined) continue
    const limits = { msMax: end - performance.now(), pollMs }
    if (!(await pollUntil(systemClock, limits, () => hasSynced(log, entry, event)))) throw notSynced(entry)
  }
}

/** `ERR_GROUP_ORDER`: a group is being split or merged. The others: somebody else has signed an event at the same time. */
const transient: ReadonlySet<string | undefined> = new Set([
  'ERR_GROUP_ORDER',
  'ERR_REGISTRY_NUMBER',
  'ERR_REGISTRY_PREVIOUS',
])

/** @returns the number of the key event; undefined if the node may not sign yet. */
async function submitBackupEvent(
  operator: Operator,
  type: 'announceBackup' | 'backup',
  { node, end }: { readonly node: NodeKeys | undefined; readonly end: number },
): Promise<number | undefined> {
  for (;;) {
    try {
      if (node === undefined) return (await operator.submit({ type })).number
      const event = await operator.build({ type, node: node.peerId })
      return (await operator.propose(signAsNode(event, node.answer))).number
    } catch (error) {
      const code = errorCode(error)
      if (code === 'ERR_REGISTRY_BACKUP') return undefined
      if (!transient.has(code) || performance.now() > end) throw error
      await sleep(pollMs)
    }
  }
}

/** @param entry - the entry of a group; undefined: the root log. */
async function hasSynced(log: Cipherlog, entry: GroupEntry | undefined, number: number): Promise<boolean> {
  const { replicas } = entry === undefined ? log : await log.view.logs.of(entry)
  const known = await Promise.all(
    replicas.addresses.map(async (address) => {
      try {
        const { lastLeaf } = await replicas.connection(address).checkpoint()
        return decode(batchRecord, lastLeaf).registryHead.number
      } catch (error) {
        // This replica is down, or does not have the group.
        if (errorCode(error) === undefined) throw error
        return undefined
      }
    }),
  )
  const answers = known.filter((each) => each !== undefined)
  return answers.length > 0 && answers.every((each) => each >= number)
}

function notSynced(entry: GroupEntry | undefined): CipherlogError {
  const which = entry === undefined ? 'The root log' : `Group ${toHex(entry.group)}`
  return new CipherlogError(
    'ERR_TIMEOUT',
    `${which} has not published the key event of the backup yet; check with \`cipherlog cluster status\` that a quorum of its nodes is running.`,
  )
}

/**
 * Tells whether the target of an erasure or an export ever had data, so that a misspelt one does not pass for an empty one. The
 * answer is one replica's claim.
 *
 * Invariant: an erasure alone is no history. Otherwise the repetition of a call that has missed its data would succeed.
 */
import { errorCode } from '@cipherlog/core'
import { manifestsPartition, mayHaveFiles } from '@cipherlog/value/file-manifest'
import type { NameScope } from '../keys/names.ts'
import { lastWrite } from '../read/key-history.ts'
import { readWithDeadline } from '../transport/read-retries.ts'
import { eraseOperation } from '../values/subject.ts'
import type { LogContext } from '../watch/log-entry.ts'
import { partitionHistory } from '../watch/partition-history.ts'

/** A name, the name of a file, or a whole partition with its files. */
export type HistoryTarget = NameScope & { readonly name?: string; readonly file?: string }

/** The errors of a client that has the right to erase, and no right or key to read. */
const mayNotLook = ['ERR_POLICY_READ', 'ERR_KEY_MISSING']

/** Whether any of the targets ever had a write, also one that is gone since. Undefined if this client may not look. */
export async function hasHistory(log: LogContext, targets: readonly HistoryTarget[]): Promise<boolean | undefined> {
  let found: false | undefined = false
  for (const target of targets) {
    try {
      if (await wasEverWritten(log, target)) return true
    } catch (error) {
      if (!mayNotLook.includes(errorCode(error) ?? '')) throw error
      found = undefined
    }
  }
  return found
}

async function wasEverWritten(log: LogContext, { name, file, ...scope }: HistoryTarget): Promise<boolean> {
  const { namespace, partition = '' } = scope
  const manifests = { namespace, partition: manifestsPartition(partition) }
  const ofName = (where: NameScope, each: string) =>
    readWithDeadline(log.replicas, {}, async () => (await lastWrite(log.reader.context, where, each)) !== undefined)
  if (name !== undefined) return ofName(scope, name)
  if (file !== undefined) return ofName(manifests, file)
  const isKv = log.view.current.registry.namespace(namespace)?.machine === 'kv'
  for (const each of isKv && mayHaveFiles(partition) ? [scope, manifests] : [scope]) {
    for await (const { op } of partitionHistory(log, each, { signal: undefined, headsOnly: true }))
      if (op !== eraseOperation) return true
  }
  return false
}

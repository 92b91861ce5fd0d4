/**
 * Opens a ledger on the state of a snapshot. A majority has confirmed the manifest's digest. But the replica that made
 * the snapshot may have been faulty, or this replica may have been misled. So everything that can be checked is checked
 * before the state is activated.
 *
 * The checks cover every record by itself, open sessions against their clients, all signatures of key events and their
 * head against the batch record, every cell against the state root, and the tree against the manifest's root.
 *
 * No root covers kv values, names of cells, envelopes, answers of sessions, quotas, idempotency keys and older rows of
 * `seen`. For these the majority is trusted.
 */
import { CipherlogError, decode, equalBytes, readU64, toHex, VerificationError } from '@cipherlog/core'
import { storedClientSessions, storedSeen, type OpenedSnapshotManifest } from '@cipherlog/format'
import { Ledger, type LedgerOptions } from './ledger.ts'
import { stateKeys } from './state/state-keys.ts'
import { recordProblem } from './logs/state-records.ts'
import type { State } from './state/state.ts'

/** Errors that say that this software lacks something or that its disk fails. They say nothing about the snapshot. */
const otherFaults: ReadonlySet<string> = new Set([
  'ERR_RULES_UNKNOWN',
  'ERR_MACHINE_UNKNOWN',
  'ERR_STORAGE_FAILED',
  'ERR_STORAGE_CLOSED',
])

/**
 * Opens the ledger of an installed snapshot.
 * @param state - exactly the snapshot's pairs without its trail edge.
 * @throws VerificationError `ERR_SNAPSHOT_STATE` if they are not a state of that batch record: discard the snapshot.
 * @throws CipherlogError `ERR_RULES_UNKNOWN`, `ERR_MACHINE_UNKNOWN`: install newer software.
 */
export async function openSnapshot(
  state: State,
  snapshot: OpenedSnapshotManifest,
  options: LedgerOptions,
): Promise<Ledger> {
  await checkRecords(state)
  let ledger: Ledger | undefined
  try {
    ledger = await Ledger.open(state, options)
    if (ledger === undefined) throw refused('lacks the record of its ledger')
    checkAgainst(ledger, state, snapshot)
    return ledger
  } catch (error) {
    if (error instanceof RangeError) throw refused(error.message, error)
    if (!(error instanceof CipherlogError) || otherFaults.has(error.code)) throw error
    if (error.code === 'ERR_SNAPSHOT_STATE') throw error
    throw refused(error.message, error)
  }
}

/**
 * Checks every record by itself, and that every open session exists. With a session missing, a command could be applied
 * twice.
 */
async function checkRecords(state: State): Promise<void> {
  /** Open sessions whose record has not come yet, by client. The clients' records come first. */
  const open = new Map<string, Set<number>>()
  for await (const [key, value] of state.iterate(new Uint8Array(0))) {
    const problem = recordProblem(key, value)
    if (problem !== undefined) throw refused(`has a bad record ${toHex(key.subarray(0, 64))}: ${problem}`)
    // Session records of the root log (h, s), and of groups, whose keys include the group id (H, S).
    const letter = String.fromCharCode(key[0]!)
    const owner = toHex(key.subarray(1, letter === 'H' || letter === 'S' ? 33 : 17))
    if (letter === 'h' || letter === 'H') open.set(owner, new Set(decode(storedClientSessions, value).open))
    if ((letter === 's' || letter === 'S') && open.get(owner)?.delete(readU64(key, 1 + owner.length / 2)) !== true) {
      throw refused(`has a session of client ${owner} that is not open`)
    }
  }
  for (const [client, { size }] of open) if (size > 0) throw refused(`lacks an open session of client ${client}`)
}

function checkAgainst(ledger: Ledger, state: State, { manifest, record }: OpenedSnapshotManifest): void {
  const { registry } = ledger
  const seen = state.get(stateKeys.seen(manifest.treeSize))
  const facts: readonly (readonly [what: string, holds: boolean])[] = [
    ['cluster', equalBytes(registry.cluster, manifest.cluster)],
    ['group', equalBytes(ledger.group, manifest.group)],
    ['generation', ledger.generation === manifest.generation],
    ['tree size', ledger.treeSize === manifest.treeSize],
    ['root', equalBytes(ledger.newestBatch(manifest.batchRecord).rootHash, manifest.rootHash)],
    ['rules', registry.rulesVersion === record.rulesVersion],
    ['newest checkpoint', seen !== undefined && equalBytes(decode(storedSeen, seen).rootHash, manifest.rootHash)],
    // A set's event and its transition size are in the same batch, so no transition is pending at a batch record.
    ['cosigner transition', !registry.transitionPending],
  ]
  const wrong = facts.find(([, holds]) => !holds)
  if (wrong !== undefined) throw refused(`has a different ${wrong[0]} than its manifest`)
}

function refused(reason: string, cause?: unknown): VerificationError {
  return new VerificationError(
    'ERR_SNAPSHOT_STATE',
    `The snapshot's state is not the one that its manifest names: it ${reason}. Discard it and fetch another one.`,
    { cause, details: { reason } },
  )
}

/** Errors of storage: one class for each decision of the caller. */
import { CipherlogError, toHex } from '@cipherlog/core'

/** Causes that an operator can remove. */
export type StorageProblem = 'full' | 'forbidden' | 'readOnly'

/**
 * A write or sync failed, or a store could not be opened (`ERR_STORAGE_FAILED`). The node must stop. After a failed
 * fsync the kernel may have dropped the data and marked the page clean, so a later success proves nothing
 * ("fsyncgate").
 */
export class StorageFailedError extends CipherlogError {
  override readonly name = 'StorageFailedError'
  /** Undefined: the operator has to examine the disk. Also in `details`. */
  readonly problem: StorageProblem | undefined
  constructor(what: string, cause: unknown) {
    const problem = storageProblemOf(cause)
    const message =
      problem === undefined
        ? `Writing ${what} failed; stop this node, check its disk, then start it again.`
        : `${remedies[problem](what)}, then start this node again.`
    super('ERR_STORAGE_FAILED', message, { cause, ...(problem === undefined ? {} : { details: { problem } }) })
    this.problem = problem
  }
}

const remedies: Readonly<Record<StorageProblem, (what: string) => string>> = {
  full: (what) => `There is no space left for ${what}; free some on its disk`,
  forbidden: (what) => `This process may not use ${what}; let its user read and write there`,
  readOnly: (what) => `The disk of ${what} is read-only; mount it writable, and find out why it was not`,
}

const problems: readonly (readonly [problem: StorageProblem, codes: readonly string[], words: RegExp])[] = [
  ['full', ['ENOSPC', 'EDQUOT'], /No space left on device|quota exceeded/i],
  ['forbidden', ['EACCES', 'EPERM'], /Permission denied|Operation not permitted/i],
  ['readOnly', ['EROFS'], /Read-only file system/i],
]

/** LevelDB's errors hold the system's message, but no code. */
export function storageProblemOf(cause: unknown): StorageProblem | undefined {
  for (let error = cause; error instanceof Error; error = error.cause) {
    const { code, message } = error as NodeJS.ErrnoException
    const found = problems.find(([, codes, words]) => codes.includes(code ?? '') || words.test(message))
    if (found !== undefined) return found[0]
  }
  return undefined
}

/** Runs `open` for a store. An error of the disk gets a code and a sentence that says what to do. */
export async function opening<T>(what: string, open: () => Promise<T>): Promise<T> {
  try {
    return await open()
  } catch (error) {
    throw error instanceof CipherlogError ? error : new StorageFailedError(what, error)
  }
}

/** The store was used after `close()` (`ERR_STORAGE_CLOSED`). */
export class StorageClosedError extends CipherlogError {
  override readonly name = 'StorageClosedError'
  constructor(what: string) {
    super('ERR_STORAGE_CLOSED', `The ${what} is closed; open it again.`)
  }
}

/**
 * The log is damaged in a record that may have been acknowledged, and no second copy on this disk repairs it
 * (`ERR_WAL_CORRUPT`). Nothing was truncated.
 */
export class WalCorruptError extends CipherlogError {
  override readonly name = 'WalCorruptError'
  constructor(segment: string, offset: number, reason: string, cause?: unknown) {
    super(
      'ERR_WAL_CORRUPT',
      `${segment} at byte ${offset}: ${reason}. Nothing was truncated; restore this replica from its peers as a new member.`,
      { cause, details: { segment, offset, reason } },
    )
  }
}

/** An entry's payload no longer has its digest (`ERR_WAL_PAYLOAD_DAMAGED`, `details.index`); its header is intact. */
export class WalPayloadDamagedError extends CipherlogError {
  override readonly name = 'WalPayloadDamagedError'
  readonly index: number
  constructor(index: number, segment: string, offset: number, cause?: unknown) {
    super(
      'ERR_WAL_PAYLOAD_DAMAGED',
      `${segment} at byte ${offset}: the payload of entry ${index} is damaged; fetch it from a peer.`,
      { cause, details: { index, segment, offset } },
    )
    this.index = index
  }
}

/**
 * The batch comes from a leader that was deposed (`ERR_WAL_FENCED`): its fencing term is older than the newest one in
 * this log. None of it was written.
 */
export class WalFencedError extends CipherlogError {
  override readonly name = 'WalFencedError'
  constructor(fencingTerm: number, newest: number) {
    super(
      'ERR_WAL_FENCED',
      `A write of term ${fencingTerm} came after one of term ${newest}; stop the process that still writes for the old term.`,
      { details: { fencingTerm, newest } },
    )
  }
}

/** The log was opened read-only because of damage (`ERR_WAL_READ_ONLY`). */
export class WalReadOnlyError extends CipherlogError {
  override readonly name = 'WalReadOnlyError'
  constructor() {
    super(
      'ERR_WAL_READ_ONLY',
      'The log is damaged and was opened for reading only; repair the replica under the policy truncateToLastGood, or replace it.',
    )
  }
}

/** The payload does not fit the damaged entry (`ERR_WAL_REPAIR_MISMATCH`, `details.index`). Ask another peer. */
export class WalRepairMismatchError extends CipherlogError {
  override readonly name = 'WalRepairMismatchError'
  constructor(index: number, term: number) {
    super(
      'ERR_WAL_REPAIR_MISMATCH',
      `The payload does not have the length and SHA-256 of entry ${index} of term ${term}; ask another peer.`,
      { details: { index, term } },
    )
  }
}

/**
 * The trail's files end below the size in the database, or have a gap below it (`ERR_TRAIL_SHORT`). At its next start a
 * replica rebuilds its trail.
 */
export class TrailShortError extends CipherlogError {
  override readonly name = 'TrailShortError'
  constructor(path: string, treeSize: number, reason: string, remedy = 'start this replica, which rebuilds its trail') {
    super('ERR_TRAIL_SHORT', `${path} ${reason}, but the trail must hold ${treeSize} leaves; ${remedy}.`, {
      details: { path, treeSize },
    })
  }
}

/** A trail file is damaged (`ERR_TRAIL_DAMAGED`). An open trail reports that as `ERR_UNAVAILABLE`, and has the file repaired. */
export class TrailDamagedError extends CipherlogError {
  override readonly name = 'TrailDamagedError'
  constructor(path: string, reason: string) {
    super(
      'ERR_TRAIL_DAMAGED',
      `${path} ${reason}; keep the folder of the trail, check the disk, and run \`cipherlog node fsck\`.`,
      {
        details: { path },
      },
    )
  }
}

/** A file of a state store is damaged or missing (`ERR_STATE_DAMAGED`). Nothing in that store can be trusted. */
export class StateDamagedError extends CipherlogError {
  override readonly name = 'StateDamagedError'
  declare readonly details: { readonly file: string; readonly reason: string }
  constructor({ file, reason }: StateDamagedError['details']) {
    super(
      'ERR_STATE_DAMAGED',
      `${file} is damaged (${reason}); check the disk and start this node: it rebuilds its state.`,
      {
        details: { file, reason },
      },
    )
  }
}

/** There is no whole snapshot of this digest (`ERR_SNAPSHOT_UNKNOWN`). It never existed here, or it was pruned. */
export class SnapshotUnknownError extends CipherlogError {
  override readonly name = 'SnapshotUnknownError'
  constructor(digest: Uint8Array) {
    super('ERR_SNAPSHOT_UNKNOWN', `This replica has no snapshot ${toHex(digest)}; ask it for its newest one.`, {
      details: { digest: toHex(digest) },
    })
  }
}

/** The bytes of a snapshot have changed on this disk (`ERR_SNAPSHOT_DAMAGED`). Remove it. */
export class SnapshotDamagedError extends CipherlogError {
  override readonly name = 'SnapshotDamagedError'
  constructor(digest: Uint8Array, chunk: number, cause?: unknown) {
    super('ERR_SNAPSHOT_DAMAGED', `Chunk ${chunk} of snapshot ${toHex(digest)} is damaged; remove the snapshot.`, {
      cause,
      details: { digest: toHex(digest), chunk },
    })
  }
}

/**
 * The leaf is before the beginning of the trail, which began with a snapshot and is not backfilled yet
 * (`ERR_TRAIL_NOT_HERE`).
 */
export class TrailNotHereError extends CipherlogError {
  override readonly name = 'TrailNotHereError'
  constructor(path: string, trailFrom: number) {
    super('ERR_TRAIL_NOT_HERE', `${path} is not here: this trail begins at leaf ${trailFrom}; ask another replica.`, {
      details: { path, trailFrom },
    })
  }
}

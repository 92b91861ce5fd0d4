/**
 * A group as the log that a writer or reader works on. The root log names its members, and they sign for it. Key events
 * come from the root log's registry.
 */
import { BoundedCache, CipherlogError, decode, equalBytes, PolicyError, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  groupReceipt,
  leafRecord as leafRecordCodec,
  successorStart,
  unsignedLeaf,
  type CosignerSet,
  type GroupEntry,
  type SuccessorStart,
} from '@cipherlog/format'
import { checkpointIn, parseTlogProof } from '@cipherlog/merkle/verify'
import {
  receiptBytesMax,
  isLostLeaf,
  isLostTree,
  tailOf,
  verifyCheckpointOrEnd,
  type VerifiedCheckpoint,
} from '@cipherlog/registry'
import type { Connection } from '../transport/connection.ts'
import type { Directory } from './directory.ts'
import type { Extension } from './interim/tip.ts'
import type { TrustedState } from './trusted-state.ts'
import type { Lineage } from './lineage.ts'
import { isSameLog, type LogId, type LogView, type SeenCommand } from './log-view.ts'
import type { Logs } from './logs.ts'
import type { ProvenView, RegistryView } from './registry-view.ts'
import { verifyRecord } from './stored-command.ts'

/** The number of cached checkpoints of ended logs. All leaves of such a log are proven by its last checkpoint. */
const openedMax = 16

/** Time to wait until the first leaf of a new group is published. */
const startMsMax = 5_000

export interface GroupViewOptions {
  readonly root: RegistryView
  /** The newest directory that this client has proven. */
  readonly directory: () => Directory
  /** Fetches a newer directory from the root log. */
  readonly renew: () => Promise<unknown>
  /** Asks one replica after the other for its directory, until the condition holds or all were asked. */
  readonly renewUntil: (holds: () => boolean) => Promise<void>
  /** Verifies a checkpoint of the root log with the help of one of its replicas. */
  readonly openRoot: (note: string) => Promise<VerifiedCheckpoint>
  readonly entry: GroupEntry
  /** Proves the newest checkpoint of the group. */
  readonly newest: () => Promise<unknown>
  readonly trusted: TrustedState
  /** The client's trusted state of each predecessor of this group, the newest first. */
  readonly before: readonly (LogId & { readonly trusted: TrustedState })[]
  /** Builds the lineage, which only readers of the log need. */
  readonly lineage: () => Lineage
}

export class GroupView implements LogView {
  readonly group: Uint8Array
  readonly generation: number
  readonly trusted: TrustedState
  readonly logTime = undefined
  #lineage: Lineage | undefined
  readonly #options: GroupViewOptions
  readonly #opened = new BoundedCache<string, Promise<VerifiedCheckpoint>>(openedMax)

  constructor(options: GroupViewOptions) {
    const { entry, trusted } = options
    this.#options = options
    this.group = entry.group
    this.generation = entry.generation
    this.trusted = trusted
  }

  get lineage(): Lineage {
    return (this.#lineage ??= this.#options.lineage())
  }

  /** Proves the first leaf of this log, which records when it began and where its predecessors ended. */
  async proveStart(connection: Connection): Promise<SuccessorStart> {
    await this.accept(connection, (await connection.checkpoint()).checkpoint)
    const { signed } = await connection.leaf(0)
    const { leafRecord, tlogProof } = decode(groupReceipt, await connection.receipt(0, startMsMax), receiptBytesMax)
    const { checkpoint, proof } = parseTlogProof(tlogProof)
    verifyRecord(await this.accept(connection, checkpoint), 0, leafRecord, proof)
    const { digest } = decode(leafRecordCodec, leafRecord)
    if (!equalBytes(sha256(signed), digest)) {
      throw new VerificationError(
        'ERR_VERIFY_LEAF',
        'The replica returned the wrong first leaf of the group; ask another replica.',
      )
    }
    return decode(successorStart, decode(unsignedLeaf, signed)[0])
  }

  get logs(): Logs {
    return this.#options.root.logs
  }

  get signers(): CosignerSet {
    return this.#entry.members
  }

  get #entry(): GroupEntry {
    return this.#options.directory().of(this) ?? this.#options.entry
  }

  get current(): ProvenView {
    return this.#options.root.current
  }

  get freshOrUndefined(): ProvenView | undefined {
    return this.#options.root.freshOrUndefined
  }

  fresh(): Promise<ProvenView> {
    return this.#options.root.fresh()
  }

  /** Also refreshes the directory, because the members of the group may have changed. */
  async refresh(): Promise<ProvenView> {
    await this.#options.renew()
    await this.#options.newest()
    return this.#options.root.refresh()
  }

  catchUp(): Promise<void> | undefined {
    return this.#options.root.catchUp()
  }

  find<T>(select: (view: ProvenView) => T | undefined): Promise<T | undefined> {
    return this.#options.root.find(select)
  }

  /** A group syncs only key events that the root log has published. */
  past(): Promise<ProvenView> {
    return this.#options.root.refresh()
  }

  lastSeen(namespace: string, key: Uint8Array): SeenCommand | undefined {
    const here = this.trusted.position(namespace, key)
    if (here !== undefined) return { ...here, group: this.group, generation: this.generation }
    for (const { trusted, group, generation } of this.#options.before) {
      const seen = trusted.position(namespace, key)
      if (seen === undefined) continue
      const end = this.#options.directory().of({ group, generation })?.recorded
      if (
        end === undefined ||
        (seen.leaf < end.treeSize && !isLostLeaf(tailOf(this.current.policy, trusted.origin), seen.leaf))
      )
        return { ...seen, group, generation }
      if (this.#acceptsLossesOf(group)) continue
      return { ...seen, group, generation, lostAt: `${trusted.origin}#${seen.leaf}.${seen.command}` }
    }
    return this.#options.root.lastSeen(namespace, key)
  }

  /** An operator who raises the policy's generation has accepted the losses of the restores up to it. */
  #acceptsLossesOf(group: Uint8Array): boolean {
    const { groupStarts, trustPolicy } = this.current.policy
    return groupStarts.some(
      ({ start: { generation, groups = [] } }) =>
        generation <= trustPolicy.generation && groups.some((ended) => equalBytes(ended.group, group)),
    )
  }

  /** Accepts any log of the cluster, because a command for a key is stored only in logs that served the key. */
  logAt(origin: string): LogId | undefined {
    return this.logs.named(origin)
  }

  async accept(connection: Connection, note: string, extension?: Extension): Promise<VerifiedCheckpoint> {
    const checkpoint = await this.#verify(this, note)
    const { size: treeSize, rootHash } = checkpoint
    const offered = { treeSize, rootHash, checkpoint: note }
    const head = this.trusted.newest
    // The client has accepted the loss of such a head, or it would not have come this far.
    if (head !== undefined && isLostTree(tailOf(this.current.policy, checkpoint.origin), head)) return checkpoint
    if (head === undefined) await this.trusted.setHead({ ...this.current.registry.head, ...offered })
    else if (treeSize >= head.treeSize || !this.#isEndedAt(treeSize))
      await this.trusted.advance(connection, offered, extension)
    return checkpoint
  }

  /**
   * Whether the root log has recorded this size as the end of the group. After a restore, the client may have seen later
   * leaves, which no replica has any more.
   */
  #isEndedAt(treeSize: number): boolean {
    const { successors, recorded } = this.#entry
    return successors !== undefined && recorded?.treeSize === treeSize
  }

  open(connection: Connection, note: string): Promise<VerifiedCheckpoint> {
    const { origin } = checkpointIn(note)
    const log = this.logAt(origin)
    if (log === undefined || isSameLog(log, this)) return this.accept(connection, note)
    let opened = this.#opened.get(note)
    if (opened === undefined) {
      const { root, openRoot } = this.#options
      opened = equalBytes(log.group, root.group) ? openRoot(note) : this.#verify(log, note)
      this.#opened.set(note, opened)
      opened.catch(() => this.#opened.delete(note))
    }
    return opened
  }

  /**
   * Verifies against the members in the directory. If that fails, the directory is refreshed, because they may have
   * changed.
   */
  async #verify(log: LogId, note: string): Promise<VerifiedCheckpoint> {
    const { directory, renew, renewUntil, root } = this.#options
    const verify = (): VerifiedCheckpoint => {
      const entry = directory().of(log)
      if (entry === undefined) {
        throw new PolicyError('ERR_POLICY_ORIGIN', 'The root log names no such group; ask another replica.')
      }
      const checkpoint = verifyCheckpointOrEnd(root.current.policy, entry, note)
      const { recorded } = entry
      if (recorded?.treeSize === checkpoint.size && !equalBytes(recorded.rootHash, checkpoint.rootHash)) {
        throw new VerificationError(
          'ERR_VERIFY_SPLIT_VIEW',
          'The group has signed a different tree from the one that the root log has recorded; keep both: they show a fork.',
          { details: { note, recorded } },
        )
      }
      return checkpoint
    }
    try {
      return verify()
    } catch (error) {
      if (!(error instanceof CipherlogError) || error.code === 'ERR_VERIFY_SPLIT_VIEW') throw error
      await renew()
      // The replica that has answered may lag behind the root log's newest directory.
      await renewUntil(() => !lacksCosigners(verify))
      return verify()
    }
  }
}

/** Whether a checkpoint has too few signatures of the known members. Any other error is passed on. */
function lacksCosigners(verify: () => unknown): boolean {
  try {
    verify()
    return false
  } catch (error) {
    if (error instanceof PolicyError && error.code === 'ERR_POLICY_QUORUM') return true
    throw error
  }
}

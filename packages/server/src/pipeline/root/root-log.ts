/**
 * The view that the groups of a node have of the root log: its newest published attestation, and its key events. The
 * member of the root log in the same process answers. A node without one could ask others, because each answer proves
 * itself.
 */
import { CipherlogError, decode, equalBytes, toHex, utf8 } from '@cipherlog/core'
import {
  batchRecord,
  groupCheckpoints,
  leafKinds,
  leafRecord,
  unsignedLeaf,
  type EntryProof,
  type GroupEntry,
  type Seen,
} from '@cipherlog/format'
import { checkpointIn, formatCheckpoint, formatTlogProof } from '@cipherlog/merkle/verify'
import { backupAnnouncedMsMax, originOfGroup } from '@cipherlog/registry'
import type { TrailReader } from '@cipherlog/storage'
import type { ProvenAnswers } from '../../node-api.ts'
import type { ReplicaAddress } from '../../replicator.ts'
import { proveLeaf } from '../trail-leaves.ts'
import type { GroupMember } from '../group-member.ts'
import { packLeaves } from '../erase/erased-leaves.ts'
import { RootDecisions } from '../transactions/root-decisions.ts'

/** Packs that are searched for a group's checkpoint. Waiting clients cause the search, so it must not grow with the log. */
const searchedPacksMax = 8

/** The calls with which a replica of the root log proves what it has published. */
type ProvenRoot = Required<Pick<ProvenAnswers, 'checkpoint' | 'groups'>>

/** The signed statement of the root log about its key events and its directory, at a published checkpoint. */
export interface RootAttestation {
  /** The last leaf of the checkpoint. */
  readonly batchRecord: Uint8Array
  /** Proof of that leaf, with the checkpoint. */
  readonly tlogProof: string
  readonly policyChain: Uint8Array
  /** Number of the newest key event. */
  readonly registryNumber: number
  /** Number of the key event that named the newest cosigners of the root log. */
  readonly cosignersNumber: number
  /** The entry of the group that asks; undefined if the root log has none. */
  readonly entry: EntryProof | undefined
  /** The entry of the group that an order merges into that one. */
  readonly neighbour: EntryProof | undefined
}

export interface RootLog {
  /** Number of the newest key event, published or not. */
  readonly registryNumber: number
  /** The addresses of a node in the root log. */
  addressOf(peerId: string): ReplicaAddress | undefined
  /** Number of the order that waits for the group's answer, as the directory says. */
  orderOf(group: Uint8Array): number | undefined
  /** Whether the right neighbour of a group has answered the order to merge the two. */
  hasNeighbourAnswered(group: Uint8Array): boolean
  /** Whether the left neighbour of a group, on this node, still copies the values of an earlier merge. */
  isLeftCopying(group: Uint8Array): boolean
  /** Its decisions about transactions. */
  readonly decisions: RootDecisions
  policyChain(): Uint8Array
  /**
   * Waits until the newest directory is published.
   * @param group - 16 bytes. @throws CipherlogError `ERR_NOT_PUBLISHED`, `ERR_UNAVAILABLE`: ask again soon.
   */
  attestation(group: Uint8Array): Promise<RootAttestation>
  /** The attestation at the newest checkpoint that outside witnesses have signed. @throws as {@link RootLog.attestation} */
  witnessedAttestation(group: Uint8Array): Promise<RootAttestation>
  /** Asks for the newest checkpoint of a group to be recorded within seconds instead of a minute. */
  recordSoon(group: Uint8Array): void
  /**
   * The note of a group's checkpoint that the root log has recorded; undefined if it is not among the newest leaves here. A group
   * that grows is recorded every minute.
   */
  recordedNote(group: Uint8Array, recorded: Seen): Promise<string | undefined>
  /**
   * The attestation at the newest backup, if that is newer than the key events that a group has. Syncing it gives the
   * group its backup point.
   * @param known - number of the newest of these events.
   * @throws as {@link RootLog.attestation}
   */
  backupAttestation(known: number): Promise<RootAttestation | undefined>
  /**
   * The number of the newest `backup` event. While the announcement lasts, a quorum of the root log confirms it first.
   * @param announcement - the number of an `announceBackup` event. @throws as a linearizable read.
   */
  newestBackup(announcement: number): Promise<number>
  /** Signed key events from number `from` on, at most `count`. */
  keyEvents(from: number, count: number): Promise<readonly Uint8Array[]>
}

/** The groups on this node. Each is named by its id in hex. */
interface LocalGroups {
  find(group: string): Pick<GroupMember, 'isCopying'> | undefined
  recordSoon(group: string): void
}

export function rootLogOf(
  member: Pick<GroupMember, 'ledger' | 'replica' | 'trail' | 'wholeTrail' | 'addresses'>,
  groups: LocalGroups,
): RootLog {
  const entryOf = (group: Uint8Array | undefined): GroupEntry | undefined =>
    group && member.ledger.directory?.entries.find((each) => equalBytes(each.group, group))
  const neighbourOf = (group: Uint8Array): GroupEntry | undefined => {
    const change = entryOf(group)?.order?.change
    return change?.type === 'merge' && !equalBytes(change.with, group) ? entryOf(change.with) : undefined
  }
  const attestationFrom = async (answers: ProvenRoot, group: Uint8Array): Promise<RootAttestation> => {
    const { checkpoint, policyChain, lastLeaf, proof } = await answers.checkpoint()
    const { size } = checkpointIn(checkpoint)
    const { registryHead, stateRoot } = decode(batchRecord, lastLeaf)
    const { directory } = member.ledger
    if (directory !== undefined && !equalBytes(stateRoot?.[1] ?? new Uint8Array(0), directory.root()[1])) {
      // A newer batch record is published soon, and this waits for it.
      await answers.groups()
      return attestationFrom(answers, group)
    }
    const prove = (entry: GroupEntry | undefined) => entry && directory!.prove(entry.number)
    return {
      batchRecord: lastLeaf,
      tlogProof: formatTlogProof({ index: size - 1, proof, checkpoint }),
      policyChain,
      registryNumber: registryHead.number,
      cosignersNumber: member.ledger.signers.sets.at(-1)!.eventNumber,
      entry: prove(entryOf(group)),
      neighbour: prove(neighbourOf(group)),
    }
  }
  return {
    get registryNumber() {
      return member.ledger.registry.head.number
    },
    decisions: new RootDecisions(member),
    addressOf: (peerId) => member.addresses.get(peerId),
    orderOf(group) {
      const entry = entryOf(group)
      return entry?.successors === undefined ? entry?.order?.number : undefined
    },
    hasNeighbourAnswered(group) {
      const neighbour = neighbourOf(group)
      // If the neighbour has refused, the order is gone.
      return neighbour === undefined || neighbour.endedAt !== undefined
    },
    isLeftCopying(group) {
      const { from } = entryOf(group) ?? {}
      const left = member.ledger.directory?.entries.find(
        ({ to, successors }) =>
          successors === undefined && to !== undefined && from !== undefined && equalBytes(to, from),
      )
      return left !== undefined && groups.find(toHex(left.group))?.isCopying === true
    },
    policyChain: () => member.replica.policyChain(),
    keyEvents: (from, count) => member.replica.keyEvents(from, count),
    backupAttestation: (known) => backupAttestation(member, known),
    async newestBackup(announcement) {
      const announcedAt = member.ledger.registry.event(announcement)?.logTime ?? Infinity
      if (member.ledger.logTime <= announcedAt + backupAnnouncedMsMax) await member.replica.caughtUp()
      return member.ledger.registry.lastBackup
    },
    attestation: (group) => attestationFrom(member.replica, group),
    // The witnessed answers of the root log include both calls.
    witnessedAttestation: (group) => attestationFrom(member.replica.witnessedReads.answers as ProvenRoot, group),
    recordSoon: (group) => groups.recordSoon(toHex(group)),
    recordedNote: (group, recorded) =>
      noteInTrail(member.trail, originOfGroup(member.ledger.registry, entryOf(group)!), recorded),
  }
}

async function noteInTrail(
  trail: TrailReader,
  origin: string,
  { treeSize: size, rootHash }: Seen,
): Promise<string | undefined> {
  const text = formatCheckpoint({ origin, size, rootHash })
  const newest = Math.floor((trail.size - 1) / packLeaves)
  const oldest = Math.max(Math.ceil(trail.trailFrom / packLeaves), newest - searchedPacksMax + 1)
  for (let pack = newest; pack >= oldest; pack--) {
    for (const leaf of await trail.searchSigned(pack, utf8(text))) {
      if (decode(leafRecord, await trail.readEntry(leaf)).kind !== leafKinds.checkpoints) continue
      const { checkpoints } = decode(groupCheckpoints, decode(unsignedLeaf, await trail.readSigned(leaf))[0])
      const found = checkpoints.find(({ checkpoint }) => checkpoint.startsWith(text))
      if (found !== undefined) return found.checkpoint
    }
  }
  return undefined
}

/**
 * The attestation of the root log at the newest backup. A group syncs it with a leaf of its own, which becomes the group's backup
 * point. The attestation names no later tree of the root log, because the backup contains none.
 * @param known - number of the newest key event that the group has.
 * @returns undefined if the group has synced the newest backup.
 * @throws CipherlogError `ERR_NOT_PUBLISHED`, `ERR_UNAVAILABLE`: ask again soon.
 */
async function backupAttestation(
  { ledger, replica, trail }: Pick<GroupMember, 'ledger' | 'replica' | 'trail'>,
  known: number,
): Promise<RootAttestation | undefined> {
  const { backupPoint, signers } = ledger
  if (backupPoint === undefined || known >= backupPoint.event) return undefined
  const { checkpoint: newest, policyChain } = await replica.checkpoint()
  // A replica that joined later lacks the checkpoint of the backup point. The newest one proves the same leaf.
  const note = replica.backupPointNote() ?? newest
  const checkpoint = checkpointIn(note)
  if (checkpoint.size < backupPoint.size) {
    throw new CipherlogError('ERR_NOT_PUBLISHED', 'The root log has not published the newest backup yet; ask again.')
  }
  const index = backupPoint.size - 1
  const batchRecord = await trail.readEntry(index)
  const proof = await proveLeaf(trail, index, batchRecord, checkpoint)
  return {
    batchRecord,
    tlogProof: formatTlogProof({ index, proof, checkpoint: note }),
    policyChain,
    registryNumber: backupPoint.event,
    cosignersNumber: signers.sets.at(-1)!.eventNumber,
    entry: undefined,
    neighbour: undefined,
  }
}

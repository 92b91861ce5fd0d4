/**
 * The logs of a cluster's groups, followed as the root log is. The groups and their signers are verified under a
 * checkpoint of the root log (docs/reference/formats/group-directory.md). The addresses of their members are one
 * replica's unverified claim.
 */
import { fromBinary, type MessageShape } from '@bufbuild/protobuf'
import { GetGroupsResponseSchema } from '@cipherlog/api'
import {
  concatBytes,
  decode,
  emptyBytes,
  encode,
  fromBase64,
  PolicyError,
  toBase64,
  toHex,
  utf8ToString,
} from '@cipherlog/core'
import { entryProof, splitOrigin, type GroupEntry, type TrustPolicy } from '@cipherlog/format'
import { CompactRange, inclusionProof, tileHeight } from '@cipherlog/merkle/tree'
import { formatTlogProof, leafHash, noteBytesMax, tileWidthMax } from '@cipherlog/merkle/verify'
import {
  hasDirectory,
  isLostTree,
  openDirectory,
  openEntry,
  openLastBatch,
  openPolicyChain,
  openRootAttestation,
  originOfGroup,
  tailOf,
  verifyCheckpointOrEnd,
  type PolicyView,
} from '@cipherlog/registry'
import {
  atOnceMax,
  endOf,
  fault,
  followLog,
  logToRead,
  recordingFaults,
  tilesOf,
  type Faults,
  type GroupWord,
  type KnownLog,
  type LogToRead,
  type SeenLog,
  type ShownLog,
  type View,
  type WatchDepth,
} from './followed-log.ts'
import type { RemoteTrail } from './remote-trail.ts'

/** The list of groups that a replica shows. */
export interface GroupList {
  /** The checkpoint of the root log under which it holds. */
  readonly view: View
  readonly policy: PolicyView
  /** By number; the first is that of the root log. */
  readonly entries: readonly GroupEntry[]
  /** The proof of each entry, by number. */
  readonly wordOf: (number: number) => Promise<GroupWord>
  /** By hex of the peer id, as the replica says. */
  readonly addresses: ReadonlyMap<string, string>
}

export interface GroupReport {
  /** 32 hex digits. */
  readonly group: string
  /** Undefined: no member shows a log that can be accepted. */
  readonly size: number | undefined
  /** Whether others have its data now. */
  readonly ended: boolean
  /** By the URL of the trail. */
  readonly problems: Readonly<Record<string, string>>
}

/**
 * @returns undefined if the root log says that there are no groups, and for other bytes: a static host may answer every question with
 *   a page of its own.
 * @throws CipherlogError if the list is not the one that the root log names.
 */
export function openGroupList(bytes: Uint8Array, policy: PolicyView, policyChain: Uint8Array): GroupList | undefined {
  const answer = parse(bytes)
  if (answer === undefined) return undefined
  const { checkpoint: note, lastLeaf, proof, entries: encoded, nodes } = answer
  const checkpoint = policy.verifyCheckpoint(note)
  const batch = openLastBatch(checkpoint, answer)
  if (!hasDirectory(batch)) return undefined
  const entries = openDirectory(encoded, batch)
  const tree = new CompactRange()
  const tiles = new Map<string, Uint8Array>()
  for (const entry of encoded) {
    tree.append(leafHash(entry), (level, index, hash) => {
      if (level % tileHeight !== 0) return
      const tile = `${level / tileHeight}/${Math.floor(index / tileWidthMax)}`
      tiles.set(tile, concatBytes(tiles.get(tile) ?? emptyBytes, hash))
    })
  }
  const rootTlogProof = formatTlogProof({ index: checkpoint.size - 1, proof, checkpoint: note })
  return {
    view: { checkpoint, signed: { checkpoint: note, policyChain } },
    policy,
    entries,
    wordOf: async (number) => {
      const path = await inclusionProof(number, encoded.length, (level, index) => tiles.get(`${level}/${index}`)!)
      const proven = { entry: encoded[number]!, entryCount: encoded.length, path }
      return { entry: toBase64(encode(entryProof, proven)), rootBatchRecord: toBase64(lastLeaf), rootTlogProof }
    },
    addresses: new Map(nodes.map(({ peerId, apiAddress }) => [peerId, apiAddress])),
  }
}

function parse(bytes: Uint8Array): MessageShape<typeof GetGroupsResponseSchema> | undefined {
  try {
    return fromBinary(GetGroupsResponseSchema, bytes)
  } catch {
    return undefined
  }
}

/** Whether the newest batch of the root log says that there are groups. */
export async function hasGroups(trail: RemoteTrail, { checkpoint }: View): Promise<boolean> {
  const treeSize = checkpoint.size
  const leafIndex = treeSize - 1
  const [tile, offset] = [Math.floor(leafIndex / tileWidthMax), leafIndex % tileWidthMax]
  const lastLeaf = (await trail.readEntries(tile, offset + 1))[offset]
  if (lastLeaf === undefined) throw fault('lacks records of its tree')
  const proof = await inclusionProof(leafIndex, treeSize, tilesOf(trail, treeSize))
  return hasDirectory(openLastBatch(checkpoint, { lastLeaf, proof }))
}

export interface GroupLogsOptions {
  /** The trail of the root log, on the hosts that the user has named. */
  readonly trails: readonly RemoteTrail[]
  readonly trustPolicy: TrustPolicy
  readonly depth: WatchDepth
}

interface FollowedGroups {
  readonly reports: readonly GroupReport[]
  readonly seen: Readonly<Record<string, SeenLog>>
  /** Those whose end is known. */
  readonly logs: readonly LogToRead[]
}

/**
 * Looks at every group of a list.
 * @param seen - by origin, from before.
 * @throws VerificationError `ERR_VERIFY_SPLIT_VIEW` with evidence.
 */
export async function followGroups(
  list: GroupList,
  seen: Readonly<Record<string, SeenLog>>,
  options: GroupLogsOptions,
): Promise<FollowedGroups> {
  const now = { ...seen }
  const groups = list.entries.slice(1)
  const reports: GroupReport[] = []
  const logs: LogToRead[] = []
  for (let at = 0; at < groups.length; at += atOnceMax) {
    const some = groups.slice(at, at + atOnceMax).map(async (entry): Promise<GroupReport> => {
      const origin = originOfGroup(list.policy, entry)
      const problems: Faults = new Map()
      const { log, shown } = await followGroup(list, { entry, origin, known: seen[origin] }, options, problems)
      const ended = entry.successors !== undefined
      const end = (ended ? entry.recorded : undefined) ?? (log && endOf(log))
      // A host may still have the leaves that a restore has given up. To note them now would raise an alarm at the next look.
      if (log !== undefined && log.size <= end!.treeSize) now[origin] = log
      if (end !== undefined) logs.push(logToRead(origin, shown, end, ended))
      return {
        group: toHex(entry.group),
        size: log?.size,
        ended,
        problems: Object.fromEntries(problems),
      }
    })
    reports.push(...(await Promise.all(some)))
  }
  return { reports, seen: now, logs }
}

interface FollowedGroup {
  readonly entry: GroupEntry
  readonly origin: string
  readonly known: SeenLog | undefined
}

async function followGroup(
  list: GroupList,
  { entry, origin, known }: FollowedGroup,
  { trails, trustPolicy, depth }: GroupLogsOptions,
  problems: Faults,
): Promise<{ readonly log: SeenLog | undefined; readonly shown: readonly ShownLog[] }> {
  const log = splitOrigin(origin).folder
  const isLost = (checkpoint: string): boolean => isLostTree(tailOf(list.policy, origin), endOf({ checkpoint }))
  const end = entry.successors && entry.recorded
  if (known !== undefined && (isLost(known.checkpoint) || known.size > (end?.treeSize ?? Infinity))) {
    const message = `A restore has lost leaves of ${origin} that this monitor has seen. To accept that, remove the state file, by default audit-watch.json beside the trust policy.`
    throw new PolicyError('ERR_POLICY_RESTORED', message, { details: { origin, knownCheckpoint: known.checkpoint } })
  }
  const group = await list.wordOf(entry.number)
  const { policyChain } = list.view.signed
  const ask = (host: RemoteTrail): Promise<ShownLog | undefined> => {
    const trail = host.beside(log)
    return recordingFaults(problems, trail.url, async (): Promise<ShownLog | undefined> => {
      const bytes = await trail.get('checkpoint', noteBytesMax)
      // It has never been a member, or the group has not published anything yet.
      if (bytes === undefined) return undefined
      const note = utf8ToString(bytes)
      if (isLost(note)) throw fault('shows leaves that a rescue has lost')
      const checkpoint = verifyCheckpointOrEnd(list.policy, entry, note)
      const published: View = { checkpoint, signed: { checkpoint: note, policyChain, group } }
      return { trail, published, others: [], known: () => known && openSeen(known, trustPolicy) }
    })
  }
  const shownBy = async (peers: Iterable<string>): Promise<ShownLog[]> =>
    (await Promise.all(hostsOf(peers, list, trails).map(ask))).filter((each) => each !== undefined)
  const ofMembers = await shownBy(entry.members.members.map(({ peerId }) => toHex(peerId)))
  // The trail of an ended group moves with its successors.
  const hasMoved = ofMembers.length === 0 && entry.successors !== undefined
  const shown = hasMoved ? await shownBy(list.addresses.keys()) : ofMembers
  return { log: await followLog(shown, depth, problems), shown }
}

/** These nodes where the list says they are, and copies that the user has named. */
function hostsOf(peers: Iterable<string>, { addresses }: GroupList, trails: readonly RemoteTrail[]): RemoteTrail[] {
  const at = (address: string | undefined): string[] =>
    address !== undefined && /^https?:$/.test(URL.canParse(address) ? new URL(address).protocol : '')
      ? [new URL(address).origin]
      : []
  const nodes = new Set([...addresses.values()].flatMap(at))
  const own = [...peers].flatMap((peerId) => at(addresses.get(peerId)))
  return [...new Set(own)]
    .map((url) => trails[0]!.at(url))
    .concat(trails.filter(({ url }) => !nodes.has(new URL(url).origin)))
}

/** The checkpoint that was seen before, verified again with the data that was stored with it. */
function openSeen({ checkpoint: note, policyChain: chain, group, records }: SeenLog, trust: TrustPolicy): KnownLog {
  const policyChain = fromBase64(chain)
  const policy = openPolicyChain(policyChain, { ...trust, witnessesRequired: 0 })
  const { entry, rootBatchRecord, rootTlogProof } = group!
  const { batchRecord: word } = openRootAttestation(policy, fromBase64(rootBatchRecord), rootTlogProof)
  const checkpoint = verifyCheckpointOrEnd(policy, openEntry(decode(entryProof, fromBase64(entry)), word), note)
  return { view: { checkpoint, signed: { checkpoint: note, policyChain, group } }, records }
}

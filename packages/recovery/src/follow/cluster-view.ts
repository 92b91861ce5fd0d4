/** Turns the claims of the nodes into what operators and quorums have signed: the logs of the cluster, and their checkpoints. */
import { BoundedCache, encode, equalBytes, toBase64, toHex } from '@cipherlog/core'
import { group0, groupEntry, type CosignerSet, type GroupEntry, type Seen } from '@cipherlog/format'
import {
  directoryHash,
  hasDirectory,
  openDirectory,
  openLastBatch,
  openPolicyChain,
  originOfGroup,
  policyOfCluster,
  verifyCheckpointOrEnd,
  type PolicyView,
  type VerifiedCheckpoint,
} from '@cipherlog/registry'
import { groupTrailName, olderTrailName, rootTrailName } from '@cipherlog/storage/backup-folder'
import { descendantsOf } from '../rescued-logs/rebuilt-log.ts'
import { unlessInvalid } from '../rescued-logs/trail-copy.ts'
import { faulty, type Claim, type Nodes } from './nodes.ts'

export interface KnownLog {
  /** Predecessors have lower numbers. A number stays the same until the cluster is restored. */
  readonly number: number
  readonly folder: string
  readonly origin: string
  /** In hex. */
  readonly group: string
  readonly members: CosignerSet
  /** Undefined for a root log. */
  readonly entry: GroupEntry | undefined
  /** Set if the log gets no further leaf. */
  readonly end: Seen | undefined
  /** The logs that have taken over its data. */
  readonly successors: KnownLog[]
}

export interface Note extends VerifiedCheckpoint {
  readonly text: string
}

export interface ClusterView {
  readonly policy: PolicyView
  readonly policyChain: Uint8Array
  /** By number. */
  readonly logs: readonly KnownLog[]
  readonly root: KnownLog
  /** The checkpoint under which the logs are as listed. */
  readonly rootNote: Note
  /** The largest signed size of the root log. Its directory may be unknown. */
  readonly rootSizeMax: number
  /** Those of the newest generation. */
  readonly claims: readonly Claim[]
}

export class ClusterViewer {
  readonly #cluster: Uint8Array
  readonly #nodes: Nodes
  readonly #policies = new BoundedCache<string, PolicyView>(16)
  readonly #refused = new BoundedCache<string, true>(16)
  readonly #notes = new BoundedCache<string, Note>(4096)
  /** By root hash. A node's directory can be ahead of its checkpoint, so an earlier round may have brought the right one. */
  readonly #directories = new BoundedCache<string, readonly Uint8Array[]>(16)

  constructor(cluster: Uint8Array, nodes: Nodes) {
    this.#cluster = cluster
    this.#nodes = nodes
  }

  /** @returns undefined if no node has given a valid checkpoint together with its directory. */
  async look(): Promise<ClusterView | undefined> {
    const opened = (await this.#nodes.claims())
      .flatMap((claim) => this.#nodes.verify(claim.node, () => this.#open(claim)) ?? [])
      .sort(
        (a, b) =>
          b.policy.generation - a.policy.generation ||
          b.policy.cosignerSets.length - a.policy.cosignerSets.length ||
          newestFirst(a.rootNote, b.rootNote),
      )
    const current = opened.filter(({ policy }) => policy.origin === opened[0]!.policy.origin)
    for (const { claim, policy, rootNote, batch } of current) {
      const encoded = hasDirectory(batch) ? this.#directories.get(toHex(batch.stateRoot![1])) : []
      if (encoded === undefined) continue
      const logs = logsOf(policy, hasDirectory(batch) ? openDirectory(encoded, batch) : [])
      return {
        policy,
        policyChain: claim.policyChain,
        logs,
        root: logs[policy.groupStarts.length]!,
        rootNote,
        rootSizeMax: current[0]!.rootNote.size,
        claims: current.map((each) => each.claim),
      }
    }
    return undefined
  }

  /** Ignores the nodes that send this chain from now on. */
  refuse(policyChain: Uint8Array): void {
    this.#refused.set(toBase64(policyChain), true)
  }

  #open(claim: Claim) {
    const name = toBase64(claim.policyChain)
    if (this.#refused.get(name)) throw faulty('Its policy chain names other leaves than the log has')
    const policy = this.#policies.get(name) ?? openPolicyChain(claim.policyChain, policyOfCluster(this.#cluster))
    this.#policies.set(name, policy)
    const text = claim.trails.find(({ folder }) => folder === rootTrailName)?.checkpoint ?? ''
    const rootNote = { ...policy.verifyCheckpoint(text), text }
    const { origin, size: treeSize } = rootNote
    if (origin !== policy.origin || treeSize < (policy.cosignerSets.at(-1)!.transitionSize ?? 0))
      throw faulty('Its checkpoint is older than its policy chain')
    const batch = openLastBatch(rootNote, { lastLeaf: claim.batchRecord, proof: claim.path })
    const encoded = claim.directory.map((entry) => encode(groupEntry, entry))
    if (encoded.length > 0) this.#directories.set(toHex(directoryHash(encoded)), encoded)
    return { claim, policy, rootNote, batch }
  }

  /** The valid notes of a log, the best first. Around a move, honest nodes also have notes of other members. */
  notesOf({ policy, claims, root, rootNote }: ClusterView, log: KnownLog): Note[] {
    if (log === root) return [rootNote]
    const { entry, origin, end, members } = log
    const signers = members.members.map(({ cosignerKey }) => toBase64(cosignerKey)).join()
    const notes = claims.flatMap((claim) => {
      const text = headOf(claim, log)?.checkpoint
      if (text === undefined) return []
      const verify = () => ({ ...(entry ? verifyCheckpointOrEnd(policy, entry, text) : policy.verifyEnd(text)), text })
      const note = this.#notes.get(signers + text) ?? unlessInvalid(verify)
      if (note?.origin !== origin) return []
      this.#notes.set(signers + text, note)
      return [note]
    })
    if (end === undefined) return notes.sort(newestFirst)
    // A lost group may have gone on after the end that its restore has named.
    return notes
      .filter(({ size, rootHash }) => size > end.treeSize || equalBytes(rootHash, end.rootHash))
      .sort((a, b) => a.size - b.size)
  }
}

const newestFirst = (a: Note, b: Note): number => b.size - a.size || b.cosignedAtSeconds - a.cosignedAtSeconds

function logsOf(policy: PolicyView, entries: readonly GroupEntry[]): KnownLog[] {
  const generations = [0, ...policy.groupStarts.map(({ start }) => start.generation)]
  const roots = generations.map((generation, number): KnownLog => ({
    number,
    folder: generation === policy.generation ? rootTrailName : olderTrailName(generation),
    origin: policy.originOf(generation),
    group: toHex(group0),
    members: policy.cosignerSets.at(-1)!.set,
    entry: undefined,
    end: policy.endOf(generation)?.start.end,
    successors: [],
  }))
  const groups = entries.slice(1).map((entry, i): KnownLog => ({
    number: roots.length + i,
    folder: groupTrailName(toHex(entry.group)),
    origin: originOfGroup(policy, entry),
    group: toHex(entry.group),
    members: entry.members,
    entry,
    end: (entry.successors ?? entry.endedAt) === undefined ? undefined : entry.recorded,
    successors: [],
  }))
  const byId = new Map(groups.map((log) => [log.group, log]))
  const after = ({ successors = [] }: GroupEntry): KnownLog[] => successors.flatMap((id) => byId.get(toHex(id)) ?? [])
  for (const log of groups) log.successors.push(...after(log.entry!))
  for (const [i, log] of roots.entries())
    log.successors.push(...(generations[i] === entries[0]?.generation ? after(entries[0]!) : roots.slice(i + 1, i + 2)))
  return [...roots, ...groups]
}

export const headOf = ({ trails }: Claim, { folder }: KnownLog) => trails.find((each) => each.folder === folder)

export const isMember = ({ node }: Claim, { members }: KnownLog): boolean =>
  members.members.some(({ tlsKey }) => equalBytes(tlsKey, node.tlsKey))

/** The logs that have the data of a log now. */
export const ownersOf = (log: KnownLog): KnownLog[] =>
  [...descendantsOf(log)].filter(({ successors }) => successors.length === 0)

export const titleOf = ({ entry, group }: KnownLog): string => (entry ? `group ${group}` : 'the root log')

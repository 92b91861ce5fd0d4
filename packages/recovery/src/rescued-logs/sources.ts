/** The inputs of a rescue: the disks of stopped nodes, and backups. All of it is a claim until a replay has verified it. */
import { LeafReader, type TrailSource } from '@cipherlog/audit'
import { Remarks, TrailReader, type Tables } from '@cipherlog/audit/internal'
import { CipherlogError, decode, emptyBytes, encode, equalBytes, toHex, utf8ToString } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  bundleIn,
  entryKinds,
  group0,
  logEntry,
  logEntryBytesMax,
  policyChain,
  splitBodies,
  type PolicyChainLink,
  type TrustPolicy,
} from '@cipherlog/format'
import { followedEvents } from '@cipherlog/format/group-leaves'
import type { Proposal, State } from '@cipherlog/machine'
import { noteBytesMax } from '@cipherlog/merkle/verify'
import {
  decodeKeyEvent,
  openGenesis,
  openPolicyChain,
  policyChainBytesMax,
  type OpenedKeyEvent,
  type PolicyView,
} from '@cipherlog/registry'
import type { BackupEnds } from './backup-ends.ts'
import { chainAsLogged } from './logged-chain.ts'
import { checkpointIfValid, TrailCopy, unlessInvalid } from './trail-copy.ts'

/** The entries of one log in a write-ahead log, committed or not. */
export interface HeldEntries {
  readonly baseIndex: number
  /** The entries after `baseIndex`. */
  readonly refs: readonly {
    readonly index: number
    readonly term: number
    readonly kind: number
    readonly time: number
  }[]
  /** Undefined if the payload is damaged. */
  readonly payload: (index: number) => Promise<Uint8Array | undefined>
}

/** The entries of each log in an open write-ahead log. */
export function heldEntries(
  wal: { read(group: Uint8Array, from: number, to: number, bytesMax: number): Promise<{ payload: Uint8Array }[]> },
  contents: {
    readonly groups: readonly Uint8Array[]
    group(id: Uint8Array): Omit<HeldEntries, 'payload'> & { readonly holes: HeldEntries['refs'] }
  },
): Map<string, HeldEntries> {
  return new Map(
    contents.groups.map((group) => {
      const { baseIndex, refs, holes } = contents.group(group)
      const damaged = new Set(holes.map(({ index }) => index))
      const payload = async (index: number) =>
        damaged.has(index) ? undefined : (await wal.read(group, index, index, 1))[0]!.payload
      return [toHex(group), { baseIndex, refs, payload }]
    }),
  )
}

export interface RescueSource {
  /** For the plan. */
  readonly name: string
  /** The trail of the newest root log comes first. */
  readonly trails: readonly {
    /** In hex. */
    readonly group: string
    readonly files: TrailSource
    /** For a trail that an earlier rescue has finished: its last cosigned note, and the number of leaves that survivors held. */
    readonly rescued?: { readonly checkpoint?: string | undefined; readonly held: number } | undefined
  }[]
  /** The sizes in the manifest of a backup. */
  readonly listed?: BackupEnds['listed']
  /** It is a single backup, whose logs were copied at one backup point. */
  readonly endsTogether?: boolean
  /** A follower may be writing to it. */
  readonly isFollowed?: boolean
  /** By group in hex. A backup has none, and only the leaves under its checkpoints count. */
  readonly entries?: ReadonlyMap<string, HeldEntries>
  /** Wraps of content keys, in any order. */
  readonly wraps: () => AsyncIterable<Uint8Array>
  /** The signed key events that the groups have followed. They are read after the wraps. */
  readonly keyEvents?: () => Iterable<Uint8Array>
}

export interface OpenedSources {
  /** From the longest policy chain. */
  readonly policy: PolicyView
  readonly signedGenesis: Uint8Array
  readonly links: readonly PolicyChainLink[]
  readonly copies: readonly TrailCopy[]
  /** Those of the sources of the newest generation. */
  readonly ends: readonly BackupEnds[]
  /** The write-ahead logs of the newest generation. */
  readonly logs: readonly (HeldEntries & { readonly source: string; readonly group: string })[]
  /** By their SHA-256. */
  readonly wraps: State
  readonly events: KnownEvents
}

/** Key events from anywhere. Only the chain of digests from a cosigned registry head selects among them. */
export class KnownEvents {
  readonly #byDigest = new Map<string, OpenedKeyEvent>()

  /** @param isOfLog - the event is from a trail, whose leaf covers its signatures too. */
  add(signed: Uint8Array, isOfLog = false): void {
    const opened = unlessInvalid(() => decodeKeyEvent(signed))
    if (opened && (isOfLog || !this.#byDigest.has(toHex(opened.digest))))
      this.#byDigest.set(toHex(opened.digest), opened)
  }

  /** All events with a higher number. Only their own signatures speak for them. */
  after(number: number): Uint8Array[] {
    return [...this.#byDigest.values()].filter(({ event }) => event.number > number).map(({ signed }) => signed)
  }

  /** The events after a number up to a head, in order; undefined if one is missing. */
  upTo(head: { readonly number: number; readonly digest: Uint8Array }, after: number): OpenedKeyEvent[] | undefined {
    const found: OpenedKeyEvent[] = []
    for (let { digest } = head; found.length < head.number - after; digest = found.at(-1)!.event.previous) {
      const event = this.#byDigest.get(toHex(digest))
      if (event === undefined) return undefined
      found.push(event)
    }
    return found.reverse()
  }
}

/** @throws CipherlogError `ERR_BACKUP_TRAIL` */
export async function openSources(
  sources: readonly RescueSource[],
  trustPolicy: TrustPolicy,
  tables: Tables,
): Promise<OpenedSources> {
  const chains = await Promise.all(sources.map((source) => chainOf(source, trustPolicy)))
  const valid = chains
    .filter((chain) => chain !== undefined)
    .sort((a, b) => b.policy.generation - a.policy.generation || b.links.length - a.links.length)
  const [newest] = valid
  if (newest === undefined)
    throw unusable(
      'No source has a valid policy chain of this cluster; name another node or a backup. A restored node has none until it has run',
    )
  const [copies, logs]: [TrailCopy[], OpenedSources['logs'][number][]] = [[], []]
  const ends: BackupEnds[] = []
  const [wraps, events] = [tables.create(), new KnownEvents()]
  const addWraps = (bytes: Uint8Array): Promise<void> => (wraps.put(sha256(bytes), bytes), tables.settle())
  for (const [i, source] of sources.entries()) {
    const { generation, groupStarts } = (chains[i] ?? newest).policy
    const start = groupStarts.at(-1)
    if (start !== undefined && !newest.policy.groupStarts.some(({ digest }) => equalBytes(digest, start.digest))) {
      throw unusable(`${source.name} comes from another restore than the newest source; leave one of them out`)
    }
    const isCurrent = generation === newest.policy.generation
    for (const [at, { group, files, rescued }] of source.trails.entries()) {
      const open = () => TrailReader.open(files, new Remarks())
      const reader = await open()
      const bytes = await readTop(reader, 'checkpoint', noteBytesMax)
      const own = bytes && unlessInvalid(() => utf8ToString(bytes))
      const note = rescued ? rescued.checkpoint : own
      const isPublished = source.entries === undefined && rescued === undefined
      const origin =
        at === 0 && group === toHex(group0) ? newest.policy.originOf(generation) : checkpointIfValid(own)?.origin
      copies.push(
        new TrailCopy(reader, {
          source: source.name,
          group,
          origin,
          note,
          isPublished,
          isCurrent,
          reopen: source.isFollowed === true ? open : undefined,
          held: rescued?.held,
        }),
      )
    }
    const rootSize = source.endsTogether === true ? copies.at(-source.trails.length)?.claimed?.size : undefined
    if (isCurrent) ends.push({ name: source.name, listed: source.listed ?? [], rootSize })
    for await (const bytes of source.wraps()) await addWraps(bytes)
    for (const [group, held] of isCurrent ? (source.entries ?? []) : []) {
      logs.push({ ...held, source: source.name, group })
      for (const { index, kind } of held.refs) {
        if (kind === entryKinds.keyEvent) events.add(proposalOf(kind, await held.payload(index))?.signed ?? emptyBytes)
        if (kind !== entryKinds.commandBundle && kind !== entryKinds.registry) continue
        const proposal = proposalOf(kind, await held.payload(index))
        const found =
          proposal && unlessInvalid(() => (kind === entryKinds.registry ? eventsIn(proposal) : wrapsIn(proposal)))
        for (const bytes of found ?? []) await (kind === entryKinds.registry ? events.add(bytes) : addWraps(bytes))
      }
    }
    for (const signed of source.keyEvents?.() ?? []) events.add(signed)
  }
  // A source from before a restore may go on with leaves that the restore has dropped.
  copies.sort((a, b) => Number(b.of.isCurrent) - Number(a.of.isCurrent))
  const signedAt = async (origin: string, index: number): Promise<Uint8Array | undefined> => {
    for (const copy of copies.filter((each) => each.isOf(origin))) {
      const leaf = await copy.leaf(index)
      copy.release()
      if (leaf !== undefined) return leaf.signed
    }
    return undefined
  }
  let logged: Uint8Array | undefined
  for (const { policy, bytes } of valid)
    if (policy.generation === newest.policy.generation) logged ??= await chainAsLogged(bytes, trustPolicy, signedAt)
  return { ...(logged ? openChain(logged, trustPolicy) : newest), copies, ends, logs, wraps, events }
}

function openChain(bytes: Uint8Array, trustPolicy: TrustPolicy) {
  const [signedGenesis, links] = decode(policyChain, bytes, policyChainBytesMax)
  return { policy: openPolicyChain(bytes, trustPolicy), signedGenesis, links, bytes }
}

/** If the file is damaged, the genesis in leaf 0 stands in for it. The replay then names any link that no source has. */
async function chainOf({ name, trails: [root] }: RescueSource, trustPolicy: TrustPolicy) {
  if (root === undefined) return undefined
  const file = await readTop(await TrailReader.open(root.files, new Remarks()), 'policy-chain', policyChainBytesMax)
  const first = (await (await LeafReader.open(root.files)).leaf(0, 1))?.signed
  for (const bytes of [file, first && unlessInvalid(() => openGenesis(first)) && encode(policyChain, [first, []])]) {
    try {
      if (bytes) return openChain(bytes, trustPolicy)
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      if (error.code === 'ERR_POLICY_GENESIS') throw unusable(`${name} belongs to another cluster; leave it out`)
    }
  }
  return undefined
}

async function readTop(reader: TrailReader, path: string, bytesMax: number): Promise<Uint8Array | undefined> {
  return (await reader.sizeOf(path)) === undefined ? undefined : reader.whole(path, bytesMax)
}

/** Undefined for an entry that does not decode, which has no effect on any replica. */
export function proposalOf(kind: number, payload: Uint8Array | undefined): Proposal | undefined {
  const entry = payload && unlessInvalid(() => decode(logEntry, payload, logEntryBytesMax))
  return entry && { kind, signed: entry[0], body: entry[1] }
}

const eventsIn = ({ body }: Proposal): Uint8Array[] => (body.length === 0 ? [] : decode(followedEvents, body))

const wrapsIn = ({ signed, body }: Proposal): Uint8Array[] =>
  splitBodies(bundleIn(signed).heads, body).flatMap(({ wraps }) => (wraps === undefined ? [] : [wraps]))

export const unusable = (sentence: string): CipherlogError => new CipherlogError('ERR_BACKUP_TRAIL', `${sentence}.`)

/**
 * Collects who did what from the verified leaves of a cluster's logs, for audits and for the monitor.
 *
 * Invariants:
 * - The entries do not depend on the order in which the logs are read. So labels and namespaces are resolved at the end.
 * - Memory grows with the key events, and with the days on which a client erases in a namespace, but not with the commands.
 */
import { BoundedCache, counted, decode, fromHex, toHex } from '@cipherlog/core'
import {
  erasuresOf,
  leafKinds,
  parsePosition,
  quarantine,
  signedQuarantine,
  splitOrigin,
  successorStart,
  verdicts,
  type KeyOperation,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { nameKeyVersionOf } from '@cipherlog/format/name-key'
import {
  checkOperation,
  claimOperation,
  countOperation,
  decodeKeyEvent,
  shownName,
  type PolicyView,
} from '@cipherlog/registry'
import {
  timeOf,
  type ErasureEntry,
  type RevocationEntry,
  type TimelineClient,
  type TimelineEntry,
  type TimelineFacts,
} from './entries.ts'
import { keyEventInWords, keyEventNaming, labelIn, nameIn } from './key-event-words.ts'

type Moment = Pick<TimelineFacts, 'position' | 'logTime'>

interface Namespace {
  readonly keyset: string
  /** The number and the log time of the key event that has created it. */
  readonly event: number
  readonly createdAt: number
  /** It has an application's own machine, in which the names of built-in operations mean nothing. */
  readonly isOwn: boolean
}

/** The applied commands of a client in a namespace: those that write a record in a built-in machine, and all but envelopes. */
type Written = [records: number, commands: number]

type Revocation = Moment & Pick<RevocationEntry, 'event' | 'reason'>

/** What a monitor keeps between its runs, as JSON. All ids are in hex. */
export interface TimelineState {
  readonly labels: readonly (readonly [id: string, label: string])[]
  readonly namespaces: readonly (readonly [name: string, Namespace])[]
  readonly written: readonly (readonly [client: string, readonly (readonly [namespace: string, Written])[]])[]
  readonly revocations: readonly (readonly [client: string, Revocation])[]
  /** The revoked clients whose entries had a partial count. */
  readonly partlyCounted: readonly string[]
  /** The newest erasures that have been counted. */
  readonly counted: readonly string[]
  /** The generation of the newest restore that has its entry. */
  readonly generation: number
}

/** The erasures that have been counted. Every group erases a subject, which must count once. */
interface CountedErasures {
  get(name: string): true | undefined
  set(name: string, value: true): void
}

interface Erasures extends Moment, Pick<ErasureEntry, 'erases' | 'count' | 'until' | 'partitionIds'> {
  readonly client: string | undefined
  readonly namespace: string | undefined
  readonly keyset: string | undefined
  /** The versions of the name key that have blinded the ids. Nothing links the ids of one name under two versions. */
  readonly nameKeys: ReadonlySet<number | undefined>
}

const dayMs = 86_400_000
const partitionIdsMax = 100
const namesSaidMax = 5
/** Without a table. Beyond it, a repeated erasure can count again, and none is left out. */
const erasuresRememberedMax = 100_000
/** In the state of a monitor, whose run can end between the groups that erase one subject. */
const erasuresSavedMax = 256
const writesNoRecord = new Set(['envelope', 'erase', checkOperation, claimOperation, countOperation])

/** Stands for the label of an id until all logs are read. No quoted text has a control character. */
const placeholderOf = (id: Uint8Array): string => `\0${toHex(id)}\0`

export class Timeline {
  readonly #labels: Map<string, string>
  readonly #namespaces: Map<string, Namespace>
  readonly #written: Map<string, Map<string, Written>>
  readonly #revocations: Map<string, Revocation>
  #generation: number
  readonly #partlyCounted: Set<string>
  readonly #counted: CountedErasures
  readonly #newestCounted = new Set<string>()

  /** The entries since the last {@link take}, with placeholders for labels. */
  #drafts: { readonly entry: TimelineEntry; readonly keyset?: string | undefined }[] = []
  readonly #erasures = new Map<string, Erasures>()
  /** The clients that were revoked or have written since then. A group accepts writes until it learns of a revocation. */
  readonly #changed = new Set<string>()

  constructor({ state, counted }: { state?: TimelineState | undefined; counted?: CountedErasures } = {}) {
    this.#labels = new Map(state?.labels)
    this.#namespaces = new Map(state?.namespaces)
    this.#written = new Map(state?.written.map(([client, counts]) => [client, new Map(counts)]))
    this.#revocations = new Map(state?.revocations)
    this.#partlyCounted = new Set(state?.partlyCounted)
    this.#generation = state?.generation ?? 0
    this.#counted = counted ?? new BoundedCache<string, true>(erasuresRememberedMax)
    for (const name of state?.counted ?? []) this.#count(name)
  }

  get state(): TimelineState {
    return {
      labels: [...this.#labels],
      namespaces: [...this.#namespaces],
      written: [...this.#written].map(([client, counts]) => [client, [...counts]]),
      revocations: [...this.#revocations],
      partlyCounted: [...this.#partlyCounted],
      counted: [...this.#newestCounted],
      generation: this.#generation,
    }
  }

  /** The policy chain names every restore of the cluster, also if the trail of its generation is not at hand. */
  seeRestores(policy: Pick<PolicyView, 'groupStarts' | 'originOf'>): void {
    for (const { generation, startedAt, oldOrigin, end, rescue } of policy.groupStarts.map(({ start }) => start)) {
      if (generation <= this.#generation) continue
      this.#generation = generation
      const did =
        rescue === undefined
          ? 'restored the cluster from a backup'
          : 'restored the cluster, and signed the ends of its logs'
      const says = `Operators ${did}. Generation ${generation} continues after ${end.treeSize} leaves of the root log, and any later ones are lost.`
      const at = { position: `${policy.originOf(generation)}#0.0`, logTime: startedAt }
      const facts = { origin: oldOrigin, treeSize: end.treeSize, isRescue: rescue !== undefined }
      this.#drafts.push({ entry: { kind: 'restore', ...at, namespaces: [], ...facts, says } })
    }
  }

  seeLoss(at: Moment, namespace: string): void {
    const says = `A value that was written to ${shownName(namespace)} at this time is lost, which you have accepted.`
    this.#drafts.push({ entry: { kind: 'loss', ...at, namespaces: [namespace], says } })
  }

  /** Takes each leaf once, except those that a restore has lost. @throws DecodeError */
  see(origin: string, index: number, leaf: VerifiedLeaf): void {
    const { kind, signed, bundle, decided, logTime } = leaf
    if (kind === leafKinds.batchRecord) return
    const at = (command = 0): Moment => ({ position: `${origin}#${index}.${command}`, logTime })
    const client = bundle && toHex(bundle.client)
    if (kind === leafKinds.keyEvent && decided[0] !== verdicts.quarantined) {
      const { number, operation } = decodeKeyEvent(signed).event
      this.#seeKeyEvent(at(), number, operation)
    } else if (kind === leafKinds.quarantine) {
      const { index: logIndex } = decode(quarantine, decode(signedQuarantine, signed)[0])
      const says = `Operators quarantined the entry with log index ${logIndex}, which therefore has no effect.`
      this.#drafts.push({ entry: { kind: 'quarantine', ...at(), namespaces: [], logIndex, says } })
    }
    for (const [command, { namespace, op }] of bundle?.heads.entries() ?? []) {
      if (decided[command] !== verdicts.applied || op === 'envelope') continue
      const counts = this.#written.get(client!) ?? new Map<string, Written>()
      const [records, commands] = counts.get(namespace) ?? [0, 0]
      this.#written.set(client!, counts.set(namespace, [records + (writesNoRecord.has(op) ? 0 : 1), commands + 1]))
      this.#changed.add(client!)
    }
    const { names, subjects, partitions } = erasuresOf(leaf)
    for (const { namespace, key, command } of names)
      this.#seeErasure(at(command), key, { erases: 'name', client, namespace, keyset: undefined })
    for (const { namespace, key, command } of partitions)
      this.#seeErasure(at(command), key, { erases: 'partition', client, namespace, keyset: undefined })
    for (const { namespace, keyset, subject, command } of subjects)
      this.#seeErasure(at(command), subject, { erases: 'subject', client, namespace, keyset: keyset && toHex(keyset) })
  }

  #seeKeyEvent(at: Moment, event: number, operation: KeyOperation): void {
    if (operation.type === 'backup' || operation.type === 'announceBackup') return
    if (operation.type === 'revokeClient') {
      this.#revocations.set(toHex(operation.client), { ...at, event, reason: operation.reason })
      this.#changed.add(toHex(operation.client))
      return
    }
    if (operation.type === 'restoreGroup') {
      const { origin, end } = decode(successorStart, operation.start).predecessors[0]!
      const { group } = splitOrigin(origin)
      const says = `Operators restored the group ${group}. Its successor continues after ${end.treeSize} leaves, and any later ones are lost.`
      const facts = { origin, treeSize: end.treeSize, group, isRescue: false }
      this.#drafts.push({ entry: { kind: 'restore', ...at, namespaces: [], ...facts, says } })
      return
    }
    const label = labelIn(operation)
    if (label !== undefined) this.#labels.set(...label)
    const isNamespace = operation.type === 'createNamespace'
    const keyset = 'keyset' in operation ? toHex(operation.keyset) : undefined
    if (isNamespace) {
      const isOwn = operation.application !== undefined
      this.#namespaces.set(operation.name, { keyset: keyset!, event, createdAt: at.logTime, isOwn })
    }
    const entry: TimelineEntry = {
      kind: 'key event',
      ...at,
      event,
      operation: operation.type,
      namespaces: isNamespace ? [operation.name] : 'namespace' in operation ? [operation.namespace] : [],
      ...('client' in operation && { client: { id: toHex(operation.client) } }),
      says: keyEventNaming(operation, placeholderOf),
    }
    this.#drafts.push({ entry, keyset: isNamespace ? undefined : keyset })
  }

  #seeErasure(at: Moment, erased: Uint8Array, by: Pick<Erasures, 'erases' | 'client' | 'namespace' | 'keyset'>): void {
    const [id, day] = [toHex(erased), Math.floor(at.logTime / dayMs)]
    const { erases, client, namespace, keyset } = by
    const name = `${day} ${client} ${erases} ${keyset ?? namespace} ${id}`
    // The machine of the namespace is known only at the end, and an application's own must not hide a true erasure.
    const [ownName, key] = [`${name} ${namespace}`, `${day} ${client} ${erases} ${keyset} ${namespace}`]
    const isKnownBuiltIn = namespace === undefined || this.#namespaces.get(namespace)?.isOwn === false
    const isNew = this.#counted.get(name) === undefined && this.#counted.get(ownName) === undefined
    this.#count(isKnownBuiltIn ? name : ownName)
    const found = { ...at, ...by, until: at.logTime, count: isNew ? 1 : 0 }
    const partitionIds = erases === 'partition' ? [id] : []
    const nameKeys = new Set([nameKeyVersionOf(erased)])
    this.#erasures.set(key, merged(this.#erasures.get(key), { ...found, partitionIds, nameKeys }))
  }

  #count(name: string): void {
    this.#counted.set(name, true)
    if (this.#newestCounted.add(name).size > erasuresSavedMax)
      this.#newestCounted.delete(this.#newestCounted.values().next().value!)
  }

  /**
   * The entries since the last call, oldest first. A revocation is repeated if further writes of its client were read, and once its
   * count is no longer partial.
   * @param isCountPartial - some logs were not read.
   */
  take(isCountPartial: boolean): TimelineEntry[] {
    const revoked = [...this.#changed.union(isCountPartial ? new Set<string>() : this.#partlyCounted)].filter((id) =>
      this.#revocations.has(id),
    )
    if (isCountPartial) for (const id of revoked) this.#partlyCounted.add(id)
    else this.#partlyCounted.clear()
    const entries = [
      ...this.#drafts.map(({ entry, keyset }) => ({
        ...entry,
        ...(keyset !== undefined &&
          'event' in entry && { namespaces: this.#namespacesOf(keyset, ({ event }) => event < entry.event) }),
        ...(entry.client && { client: this.#clientOf(entry.client.id) }),
        says: entry.says.replaceAll(/\p{Cc}(\w+)\p{Cc}/gu, (_, id: string) => nameIn(this.#labels, id)),
      })),
      ...revoked.map((client) => this.#revocationOf(client, isCountPartial)),
      ...this.#takeErasures(),
    ]
    this.#drafts = []
    this.#changed.clear()
    return entries.sort((a, b) => compareMoments(a, b) || rankOf(a) - rankOf(b) || (a.says < b.says ? -1 : 1))
  }

  #revocationOf(id: string, isCountPartial: boolean): RevocationEntry {
    const revocation = this.#revocations.get(id)!
    const written = [...(this.#written.get(id) ?? [])]
      .map(([namespace, counts]) => ({ namespace, records: counts[this.#namespaces.get(namespace)?.isOwn ? 1 : 0] }))
      .filter(({ records }) => records > 0)
      .sort((a, b) => (a.namespace < b.namespace ? -1 : 1))
    const counts = written.map(({ namespace, records }) => `${counted(records, 'record')} in ${shownName(namespace)}`)
    const client = this.#clientOf(id)
    const revokes = keyEventInWords(
      { type: 'revokeClient', client: fromHex(id), reason: revocation.reason },
      this.#labels,
    )
    const it = isCountPartial ? 'In the logs that were read, it' : 'It'
    const says = `${revokes} ${it} had written ${counts.length === 0 ? 'no record' : new Intl.ListFormat('en-GB').format(counts)}.`
    const namespaces = written.map(({ namespace }) => namespace)
    return { kind: 'revocation', ...revocation, namespaces, client, written, isCountPartial, says }
  }

  #takeErasures(): ErasureEntry[] {
    const byKeyset = new Map<string, Erasures>()
    for (const each of this.#erasures.values()) {
      const { logTime, client, erases, namespace, keyset } = each
      if (client !== undefined && this.#namespaces.get(namespace!)?.isOwn === true) continue
      const key = `${Math.floor(logTime / dayMs)} ${client} ${erases} ${keyset ?? namespace}`
      byKeyset.set(key, merged(byKeyset.get(key), each))
    }
    this.#erasures.clear()
    // A monitor has reported the others before.
    const fresh = [...byKeyset.values()].filter(({ count }) => count > 0)
    return fresh.map(({ client, namespace, keyset, nameKeys, ...facts }) => {
      // The command that erases a subject names any one namespace of its keyset.
      const ofKeyset =
        keyset === undefined ? [] : this.#namespacesOf(keyset, ({ createdAt }) => createdAt <= facts.until)
      const namespaces = [...new Set([namespace ?? [], ofKeyset].flat())].sort()
      const who = client === undefined ? 'A restore' : nameIn(this.#labels, client)
      const where =
        namespaces.length === 0 ? 'in all namespaces' : `of ${listed(namespaces.map((name) => shownName(name)))}`
      const last =
        facts.count > 1 && timeOf(facts.until) !== timeOf(facts.logTime) ? `, until ${timeOf(facts.until)}` : ''
      const erased = `${counted(facts.count, facts.erases)} ${where}${last}`
      const doubt =
        facts.erases === 'partition'
          ? 'The files of a partition count as another.'
          : nameKeys.size > 1 && `One ${facts.erases} can count once for each of ${nameKeys.size} name keys.`
      const says = facts.count > 1 && doubt ? `${who} erased at most ${erased}. ${doubt}` : `${who} erased ${erased}.`
      return { kind: 'erasure', ...facts, namespaces, ...(client && { client: this.#clientOf(client) }), says }
    })
  }

  #clientOf(id: string): TimelineClient {
    const label = this.#labels.get(id)
    return label === undefined ? { id } : { id, label }
  }

  #namespacesOf(keyset: string, existed: (namespace: Namespace) => boolean): string[] {
    const found = [...this.#namespaces].filter(([, each]) => each.keyset === keyset && existed(each))
    return found.map(([name]) => name).sort()
  }
}

function merged(a: Erasures | undefined, b: Erasures): Erasures {
  if (a === undefined) return b
  return {
    ...(compareMoments(a, b) < 0 ? a : b),
    until: Math.max(a.until, b.until),
    count: a.count + b.count,
    nameKeys: a.nameKeys.union(b.nameKeys),
    partitionIds: [...new Set([...a.partitionIds, ...b.partitionIds])].sort().slice(0, partitionIdsMax),
  }
}

function compareMoments(a: Moment, b: Moment): number {
  if (a.logTime !== b.logTime) return a.logTime - b.logTime
  const [x, y] = [parsePosition(a.position), parsePosition(b.position)]
  return (
    splitOrigin(x.origin).generation - splitOrigin(y.origin).generation || x.leaf - y.leaf || x.command! - y.command!
  )
}

/** The erasures that a restore lists have its position, and follow it. */
const rankOf = ({ kind }: TimelineEntry): number => (kind === 'erasure' ? 1 : 0)

function listed(parts: readonly string[]): string {
  const further = parts.length - namesSaidMax
  const said = further > 1 ? [...parts.slice(0, namesSaidMax), `${further} further namespaces`] : parts
  return new Intl.ListFormat('en-GB').format(said)
}

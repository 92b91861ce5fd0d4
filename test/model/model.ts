/**
 * The guarantees of the documentation, as plain lists and maps. The model imports nothing of the product, and it knows nothing of
 * groups, keys, nodes or failures: none of them may change what an application reads.
 *
 * Time is counted in whole hours, and passes only in {@link Model.wait}.
 */
import { PollModel, type StoredPoll } from './poll-model.ts'
import type { AddedRows } from './statistics-model.ts'

export interface Target {
  readonly namespace: string
  readonly partition?: string | undefined
  /** Empty in a namespace of the machine `log`. */
  readonly name: string
}

export interface WholePartition {
  readonly partition: string
  readonly namespaces: readonly string[]
}

/** A name, a partition, or a subject. */
export type Erasure = Target | WholePartition | string

export interface Write extends Target {
  readonly op: 'put' | 'delete' | 'append'
  readonly value?: unknown
  readonly subject?: string | undefined
  /** Of an append. */
  readonly tags?: Readonly<Record<string, string>> | undefined
  /** Hour from which the value is absent. */
  readonly expiresAt?: number | undefined
  /** The write applies only if the name's value is at this position. `null` demands that the name is absent. */
  readonly ifPosition?: string | null | undefined
}

/** A write that the cluster has acknowledged. */
export interface Command extends Write {
  readonly position: string
  readonly hour: number
  /** No reader may get the content, and no disk may keep it. */
  isErased: boolean
  /** Its subject or its partition was erased, so even a deletion must not show its name. */
  isNameErased?: true
  isSubjectErased?: true
  /** The namespace's retention has passed, so replicas may drop the content at any time. */
  mayBeDropped: boolean
  /** No node has the content, and the operator has accepted that. */
  isLost?: boolean
}

/** One upload of a file. */
export interface FileVersion extends Target, Pick<Write, 'subject' | 'expiresAt'> {
  /** Determines the bytes. */
  readonly n: number
  readonly size: number
  /** A piece of each part's ciphertext, in hex. */
  readonly pieces: string[]
  /** Undefined unless the upload has succeeded. */
  position?: string
  isDeleted?: true
  isErased?: true
}

export const filesNamespace = 'scans'
export const permanentNamespace = 'minutes'

export interface PermanentLog {
  /** The term. */
  hours: number
  readonly events: { readonly partition: string; readonly value: number; readonly hour: number; isErased: boolean }[]
}

export interface Contribution {
  readonly namespace: string
  readonly cell: string
  readonly values: readonly number[]
  readonly position: string
  readonly client: string
}

export interface Sum {
  readonly values: readonly number[]
  readonly count: number
}

/** A set in which an addition wins over a removal that did not know of it. */
export interface MergingSet {
  /** Items by a tag that is unique for each addition. */
  readonly added: Map<number, string>
  readonly removed: Set<number>
}

/** The owner of an idempotency key, the key, and a text that is equal for commands that do the same. */
export interface Keyed {
  readonly client: string
  readonly namespace: string
  readonly key: string
  readonly content: string
}

export type Verdict =
  | { readonly is: 'applied' }
  | { readonly is: 'duplicate'; readonly position: string }
  | {
      readonly is:
        | 'ERR_REJECTED_CHANGED'
        | 'ERR_REJECTED_REPEATED'
        | 'ERR_RULE_BROKEN'
        | 'ERR_RULE_ERASED'
        | 'ERR_NOT_UNIQUE'
    }

export interface Bounds {
  readonly prefix?: string | undefined
  readonly from?: string | undefined
  readonly to?: string | undefined
}

/** `mail` is unique. */
export type IndexName = 'team' | 'mail' | 'tags'

/** Everything that a backup holds. */
interface Stored {
  readonly commands: Command[]
  readonly contributions: Contribution[]
  readonly idempotencyKeys: Map<string, { readonly content: string; readonly position: string; readonly hour: number }>
  indexes: { readonly namespace: string; readonly name: IndexName }[]
  /** Hours for which a namespace keeps old content. */
  readonly retention: Map<string, number>
  /** Whether the log declares an expiry for `events`. */
  isDeclared: boolean
  /** Positions that each consumer is done with. */
  readonly consumed: Map<string, Set<string>>
  /** All uploads, the oldest first, once the namespace of files exists. */
  files?: FileVersion[]
  /** Present once the permanent log exists. */
  permanent?: PermanentLog
  /** The calls that have added rows, once the statistics exist. No erasure and no retention changes them. */
  addedRows?: AddedRows[]
  /** The last hour in which an upload was killed. */
  uploadKilledAt?: number
  /** The copy of the merging set that is on the log. */
  sharedSet: MergingSet | undefined
  /** The client that was invited and is not revoked. */
  guest: string | undefined
  /** The client that may only write, as long as it has that grant. */
  writer?: string | undefined
  /** The newest poll, and the id of the key of all polls. */
  poll?: StoredPoll
  trusteesKeyset?: Uint8Array
  /** The replicated machines, once their namespaces exist. */
  replicated?: Map<string, StoredMachine>
  /** The names of an application's own state machine, once its namespace exists. */
  tickets?: Map<string, { readonly state: number; readonly value: number; readonly position: string }>
}

export interface StoredMachine {
  /** The number of each command, with the version that governed it. */
  readonly commands: string[]
  readonly skip: string[]
  /** The first result of each command, by its number. */
  readonly answers: Map<number, { readonly result: string; readonly hour: number }>
  release: { readonly version: number; readonly loads?: boolean; readonly chooses?: boolean }
}

/** A right that was taken away: all rights of a client, its grant to write, or the use of a key version with this fingerprint. */
export type Revocation =
  | { readonly of: 'client' | 'grant'; readonly client: string }
  | { readonly of: 'key'; readonly namespace: string; readonly fingerprint: string }

export interface Backup {
  readonly stored: Stored
  readonly erasureCount: number
  readonly revocationCount: number
}

/** The subject under which the merging set is stored. */
export const subjectOfSet = 'ada'
/** The namespace with a rule: the field `n` of a name rises with each put, by at most {@link riseMax}. */
export const ruledNamespace = 'stock'
export const riseMax = 1000
const idempotencyHours = 8 * 24

export class Model {
  hour = 0
  stored: Stored
  readonly polls = new PollModel()
  /** The offline copies of the merging set, by device. */
  readonly #copies = new Map<string, MergingSet>()
  /** What each write that names its author or its reason says, by its position. */
  readonly authors = new Map<string, { readonly by: string | undefined; readonly reason: string }>()
  /** A restore undoes none of these. */
  readonly erasures: Erasure[] = []
  readonly revocations: Revocation[] = []
  #tags = 0

  constructor(retention: Readonly<Record<string, number>>) {
    this.stored = {
      commands: [],
      contributions: [],
      idempotencyKeys: new Map(),
      indexes: [],
      retention: new Map(Object.entries(retention)),
      isDeclared: false,
      consumed: new Map(),
      sharedSet: undefined,
      guest: undefined,
    }
  }

  // Writes

  /** The verdict on writes that are applied together. */
  verdict(writes: readonly Write[], keyed?: Keyed): Verdict {
    const first = keyed && this.stored.idempotencyKeys.get(idOfKey(keyed))
    if (first !== undefined && this.hour < first.hour + idempotencyHours) {
      return first.content === keyed!.content
        ? { is: 'duplicate', position: first.position }
        : { is: 'ERR_REJECTED_REPEATED' }
    }
    const holds = (write: Write): boolean =>
      write.ifPosition === undefined || write.ifPosition === (this.get(write)?.position ?? null)
    if (!writes.every(holds)) return { is: 'ERR_REJECTED_CHANGED' }
    if (writes.some((write) => this.#takesMail(write, writes))) return { is: 'ERR_NOT_UNIQUE' }
    return { is: writes.map((write) => this.#breach(write)).find((code) => code !== undefined) ?? 'applied' }
  }

  /** Whether a record that the writes leave alone has the address of this write, in a namespace where that is unique. */
  #takesMail(write: Write, writes: readonly Write[]): boolean {
    const { namespace } = write
    if (!this.stored.indexes.some((index) => index.namespace === namespace && index.name === 'mail')) return false
    return this.values(namespace).some(
      (other) => haveSameMail(other, write) && !writes.some((each) => isSameName(each, other)),
    )
  }

  hasDuplicates(namespace: string): boolean {
    const values = this.values(namespace)
    return values.some((a) => values.some((b) => a !== b && haveSameMail(a, b)))
  }

  /** An erased value is still the one that the next put must follow, until the name is deleted. */
  #breach(write: Write): 'ERR_RULE_BROKEN' | 'ERR_RULE_ERASED' | undefined {
    if (write.namespace !== ruledNamespace || write.op !== 'put') return undefined
    const last = this.versions(write).at(-1)
    if (last?.op === 'put' && last.isErased) return 'ERR_RULE_ERASED'
    const numberOf = (each: Write | undefined): number => (each?.value as { n: number } | undefined)?.n ?? 0
    const rise = numberOf(write) - numberOf(last)
    return rise >= 1 && rise <= riseMax ? undefined : 'ERR_RULE_BROKEN'
  }

  apply(write: Write, position: string): void {
    // A deletion shows the name, so it belongs to the subject of the name's last command.
    const last = write.op === 'delete' ? this.versions(write).at(-1) : undefined
    const subject = write.subject ?? (last?.isSubjectErased ? undefined : last?.subject)
    this.stored.commands.push({ ...write, subject, position, hour: this.hour, isErased: false, mayBeDropped: false })
    this.#applyRetention()
  }

  useKey(keyed: Keyed, position: string): void {
    this.stored.idempotencyKeys.set(idOfKey(keyed), { content: keyed.content, position, hour: this.hour })
  }

  /** The write that `update` makes: it keeps the subject and the expiry of the value that it changes. */
  updateOf(target: Target, value: unknown): Write {
    const { subject, expiresAt } = this.get(target) ?? {}
    return { ...targetOf(target), op: 'put', value, subject, expiresAt }
  }

  add(contribution: Contribution): void {
    this.stored.contributions.push(contribution)
  }

  /** Erases all versions of a name, or everything under a subject or in a partition. Later writes stay. */
  erase(what: Erasure): void {
    this.erasures.push(what)
    this.#erase(what)
  }

  #erase(what: Erasure): void {
    const covers = (each: Command | FileVersion): boolean =>
      typeof what === 'string'
        ? each.subject === what
        : 'name' in what
          ? isSameName(each, what)
          : isInPartition(each, what)
    for (const command of this.stored.commands.filter(covers)) {
      command.isErased = true
      if (typeof what === 'string') command.isSubjectErased = true
      if (typeof what === 'string' || !('name' in what)) command.isNameErased = true
    }
    for (const file of this.stored.files?.filter(covers) ?? []) file.isErased = true
    for (const event of this.stored.permanent?.events ?? [])
      event.isErased ||= covers({ namespace: permanentNamespace, partition: event.partition, name: '' } as Command)
    if (what === subjectOfSet) this.stored.sharedSet = undefined
  }

  revoke(revocation: Revocation): void {
    this.revocations.push(revocation)
    this.#revoke(revocation)
  }

  #revoke(revocation: Revocation): void {
    if (revocation.of === 'key') return
    if (this.stored.guest === revocation.client) this.stored.guest = undefined
    if (this.stored.writer === revocation.client) this.stored.writer = undefined
  }

  // Reads

  /** All commands of a name, the oldest first. */
  versions(target: Target): Command[] {
    return this.stored.commands.filter((command) => isSameName(command, target))
  }

  get(target: Target): Command | undefined {
    const newest = this.versions(target).at(-1)
    return newest !== undefined && isPresent(newest, this.hour) ? newest : undefined
  }

  file(target: Target): FileVersion | undefined {
    const file = this.stored.files?.findLast((each) => each.position !== undefined && isSameName(each, target))
    return file?.isErased || file?.isDeleted || this.hour >= (file?.expiresAt ?? Infinity) ? undefined : file
  }

  /** The newest command of a name at the moment of another command, and whether the name had its value then. */
  at(target: Target, moment: Command): { readonly command: Command | undefined; readonly isPresent: boolean } {
    const { commands } = this.stored
    const command = commands.slice(0, commands.indexOf(moment) + 1).findLast((each) => isSameName(each, target))
    return { command, isPresent: command !== undefined && isPresent(command, moment.hour) }
  }

  /** The values of all partitions of a namespace, in the order of their names' bytes. */
  values(namespace: string, { prefix = '', from, to }: Bounds = {}): Command[] {
    return this.stored.commands
      .filter((command) => command.namespace === namespace && this.get(command) === command)
      .filter(({ name }) => name.startsWith(prefix))
      .filter(({ name }) => (from === undefined || order(name, from) >= 0) && (to === undefined || order(name, to) < 0))
      .sort((a, b) => order(a.name, b.name))
  }

  /** The appends of one partition that have all of these tags, the oldest first. */
  appends({ namespace, partition, tags = {} }: Pick<Write, 'namespace' | 'partition' | 'tags'>): Command[] {
    return this.versions({ namespace, partition, name: '' }).filter((command) =>
      Object.entries(tags).every(([name, value]) => command.tags?.[name] === value),
    )
  }

  /** The contributions to a cell up to and including one of any cell, the oldest first. */
  contributions(namespace: string, cell: string, until?: Contribution): Contribution[] {
    const { contributions } = this.stored
    return contributions
      .slice(0, until && contributions.indexOf(until) + 1)
      .filter((each) => each.namespace === namespace && each.cell === cell)
  }

  sum(namespace: string, cell: string, until?: Contribution): Sum | undefined {
    const all = this.contributions(namespace, cell, until)
    const values = all[0]?.values.map((_, i) => all.reduce((sum, each) => sum + each.values[i]!, 0))
    return values && { values, count: all.length }
  }

  /** The positions of the lost values that no erasure or retention explains. */
  holes(): string[] {
    return this.stored.commands
      .filter(({ isLost, isErased, mayBeDropped }) => isLost && !isErased && !mayBeDropped)
      .map(({ position }) => position)
  }

  /** The positions that the operator has accepted as lost, which users give to their proven readers and audits. */
  acceptedLosses(): string[] {
    return this.stored.commands.filter(({ isLost }) => isLost).map(({ position }) => position)
  }

  // The merging set

  addItem(device: string, item: string): void {
    this.#copy(device).added.set(++this.#tags, item)
  }

  removeItem(device: string, item: string): void {
    const { added, removed } = this.#copy(device)
    for (const [tag, each] of added) if (each === item) removed.add(tag)
  }

  /** Merges a device's copy with the one on the log. @returns the items of the result, sorted. */
  sync(device: string): string[] {
    const copy = this.#copy(device)
    for (const [tag, item] of this.stored.sharedSet?.added ?? []) copy.added.set(tag, item)
    for (const tag of this.stored.sharedSet?.removed ?? []) copy.removed.add(tag)
    this.stored.sharedSet = structuredClone(copy)
    return [...new Set([...copy.added].flatMap(([tag, item]) => (copy.removed.has(tag) ? [] : [item])))].sort()
  }

  #copy(device: string): MergingSet {
    if (!this.#copies.has(device)) this.#copies.set(device, { added: new Map(), removed: new Set() })
    return this.#copies.get(device)!
  }

  // Time, retention and backups

  wait(hours: number): void {
    this.hour += hours
    this.#applyRetention()
  }

  setRetention(namespace: string, hours: number): void {
    this.stored.retention.set(namespace, hours)
    this.#applyRetention()
  }

  #applyRetention(): void {
    for (const command of this.stored.commands) {
      const hours = this.stored.retention.get(command.namespace)
      if (hours === undefined) continue
      const versions = this.versions(command)
      const replacedAt = versions[versions.indexOf(command) + 1]?.hour ?? Infinity
      const oldSince = command.op === 'put' ? Math.min(replacedAt, command.expiresAt ?? Infinity) : command.hour
      if (this.hour >= oldSince + hours) command.mayBeDropped = true
    }
  }

  backup(): Backup {
    const { stored, erasures, revocations } = this
    return { stored: structuredClone(stored), erasureCount: erasures.length, revocationCount: revocations.length }
  }

  /** Loses everything after the backup, except the erasures and revocations. */
  restore({ stored, erasureCount }: Backup): void {
    this.stored = structuredClone(stored)
    for (const what of this.erasures.slice(erasureCount)) this.#erase(what)
    for (const revocation of this.revocations) this.#revoke(revocation)
    this.#applyRetention()
  }

  /** As {@link Model.restore}, for the commands of some namespaces only. @returns these commands. */
  restoreNamespaces(backup: Backup, namespaces: readonly string[]): Command[] {
    const present = this.stored
    this.restore(backup)
    const restored = this.stored.commands.filter(({ namespace }) => namespaces.includes(namespace))
    const commands = present.commands.flatMap((command) =>
      namespaces.includes(command.namespace)
        ? restored.filter(({ position }) => position === command.position)
        : command,
    )
    this.stored = { ...present, commands }
    return restored
  }
}

export function isSameName(a: Target, b: Target): boolean {
  return a.namespace === b.namespace && a.partition === b.partition && a.name === b.name
}

export function isInPartition(target: Target, { partition, namespaces }: WholePartition): boolean {
  return target.partition === partition && namespaces.includes(target.namespace)
}

export function targetOf({ namespace, partition, name }: Target): Target {
  return { namespace, partition, name }
}

function haveSameMail(a: Write, b: Write): boolean {
  const mailOf = ({ value }: Write) => (value as { mail?: string } | undefined)?.mail
  return mailOf(a) !== undefined && mailOf(a) === mailOf(b) && a.partition === b.partition
}

function isPresent({ op, isErased, expiresAt = Infinity }: Command, hour: number): boolean {
  return op === 'put' && !isErased && hour < expiresAt
}

function idOfKey({ client, namespace, key }: Keyed): string {
  return `${client} ${namespace} ${key}`
}

function order(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b))
}

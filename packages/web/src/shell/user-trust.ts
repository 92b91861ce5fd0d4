/**
 * Everything that the user trusts: a trust policy, her own receipts and disclosures, her partition id, and earlier checkpoints.
 * All tabs judge by it, and the header shows it.
 *
 * Invariants: an item stays until the user removes it, and a file that conflicts with an item is refused.
 */
import { equalBytes, fromHex, toHex } from '@cipherlog/core'
import { decodeTrustPolicy, encodeTrustPolicy, policyOfCluster } from '@cipherlog/registry'
import type { Known } from '@cipherlog/verify/evidence'
import type { EarlierCheckpoint } from '@cipherlog/verify/evidence/earlier'
import type { PinnedTrust, TextStore, TrustStore } from './pinned-trust.ts'

/** What the page keeps of a file that the user vouches for. It has no plaintext and no key. */
export interface KeptFile {
  readonly name: string
  /** The hash of the genesis in hex. A checkpoint has only its beginning. */
  readonly cluster: string
  /** Only for a trust policy: the file. */
  readonly policy?: Uint8Array
  /** Only for a receipt whose bundle has not come yet: the file. */
  readonly receipt?: Uint8Array
  /** One bundle can hold the events of several tenants, and each tenant knows the number of its own command. */
  readonly partitions: readonly {
    readonly id: string
    readonly namespace: string
    readonly commands: readonly number[]
  }[]
  readonly checkpoints: readonly EarlierCheckpoint[]
  /** Only for the disclosure of an event, or the receipt of a bundle with one partition. */
  readonly event?: Known['event']
}

interface Kept {
  readonly files: readonly (KeptFile & { readonly since: number })[]
  /** The id that the user has typed, or chosen among those of a bundle. */
  readonly chosenId?: string | undefined
}

export interface UserTrustOptions {
  /**
   * The store of this browser tab. Chromium gives all pages on a disk one `localStorage`, so any HTML attachment could put a
   * policy there.
   */
  readonly session: TextStore
  /** A policy also stays with the node that the page shows, for later visits. */
  readonly pins: TrustStore
  readonly node: string | undefined
  readonly now: () => number
  readonly onChange: () => void
}

const key = 'cipherlog kept'
const clusterDigits = 64

export class UserTrust {
  readonly #options: UserTrustOptions
  #kept: Kept

  constructor(options: UserTrustOptions) {
    this.#options = options
    this.#kept = JSON.parse(options.session.getItem(key) ?? '{"files":[]}', (_, value: { hex?: string } | null) =>
      value?.hex === undefined ? value : fromHex(value.hex),
    ) as Kept
  }

  get files(): readonly KeptFile[] {
    return this.#kept.files
  }

  /** The policy by which everything is judged. A receipt or a disclosure gives one without witnesses. */
  get cluster(): (PinnedTrust & { readonly file?: KeptFile }) | undefined {
    const { node, pins } = this.#options
    const { files } = this.#kept
    const pinned = node === undefined ? undefined : pins.pinned(node)
    const file =
      files.find(({ policy }) => policy !== undefined) ??
      files.find(({ cluster }) => cluster.length === clusterDigits && !isPolicyOf(pinned, cluster))
    if (file === undefined) return pinned
    const bytes = file.policy ?? encodeTrustPolicy(policyOfCluster(fromHex(file.cluster)))
    return { policy: decodeTrustPolicy(bytes), bytes, by: 'user', since: file.since, file }
  }

  get partitionId(): string | undefined {
    const [only, ...others] = this.#possibleIds() ?? []
    return others.length === 0 ? only : undefined
  }

  /** That of the user's partition, if one of her files shows it. */
  get namespace(): string | undefined {
    const { partitionId } = this
    return this.files.flatMap(({ partitions }) => partitions).find(({ id }) => id === partitionId)?.namespace
  }

  get chosenId(): string | undefined {
    return this.#kept.chosenId
  }

  /** Not empty if the user must still say which command of her bundle is hers. */
  get choices(): KeptFile['partitions'] {
    const ids = this.#possibleIds() ?? []
    const { partitions = [] } = this.files.find((file) => file.partitions.length > 0) ?? {}
    return ids.length > 1 ? partitions.filter(({ id }) => ids.includes(id)) : []
  }

  get checkpoints(): EarlierCheckpoint[] {
    return this.files.flatMap(({ checkpoints }) => checkpoints)
  }

  /** A text that changes whenever a verdict could. */
  get state(): string {
    return textOf([this.cluster?.bytes, this.cluster?.by, this.#kept])
  }

  /** Whether an item says all that the file says. */
  has(file: KeptFile): boolean {
    return this.files.some((own) => isCoveredBy(file, own))
  }

  /** Why the file cannot be trusted beside the other items, as the end of a sentence about it. Undefined if it can. */
  conflictWith({ cluster, policy, partitions }: KeptFile): string | undefined {
    const trusted = this.cluster?.by === 'user' ? this.cluster : undefined
    const clusters = [...this.files.map((file) => file.cluster), ...(trusted ? [toHex(trusted.policy.cluster)] : [])]
    if (clusters.some((own) => !own.startsWith(cluster) && !cluster.startsWith(own))) return 'is of another cluster'
    const hasPolicy = trusted !== undefined && (trusted.file === undefined || trusted.file.policy !== undefined)
    if (policy !== undefined && hasPolicy && !equalBytes(policy, trusted.bytes)) return 'differs from your trust policy'
    const ids = this.#possibleIds()
    const isOther = ids !== undefined && partitions.length > 0 && !partitions.some(({ id }) => ids.includes(id))
    return isOther ? "is of somebody else's events" : undefined
  }

  /** Adds the file, or returns its conflict. A file that is given again replaces its item, as a receipt does with its bundle. */
  keep(file: KeptFile): string | undefined {
    const conflict = this.conflictWith(file)
    if (conflict !== undefined) return conflict
    const { node, pins, now } = this.#options
    if (file.policy !== undefined && node !== undefined) pins.pin(node, file.policy, 'user')
    const others = this.#kept.files.filter((own) => !isCoveredBy(own, file))
    const isNew = !others.some((own) => isCoveredBy(file, own))
    this.#save({ ...this.#kept, files: isNew ? [...others, { ...file, since: now() }] : others })
    return undefined
  }

  /** @param file - undefined: the policy that the user loaded in an earlier visit. */
  remove(file: KeptFile | undefined): void {
    const { node, pins } = this.#options
    const isPinned = file === undefined || file.policy !== undefined
    if (isPinned && node !== undefined && pins.pinned(node)?.by === 'user') pins.unpin(node)
    const files = this.#kept.files.filter((own) => own !== file)
    const wasChoice = file !== undefined && file.partitions.length > 1
    this.#save({ files, chosenId: wasChoice ? undefined : this.#kept.chosenId })
  }

  /** @param id - 32 hex digits, or undefined to remove the choice. */
  chooseId(id: string | undefined): void {
    this.#save({ ...this.#kept, chosenId: id?.toLowerCase() })
  }

  /** Replaces all items by the cluster of the page's node, as at a first visit. */
  startAgain(cluster: Uint8Array): void {
    this.#options.pins.pinFirst(this.#options.node!, cluster)
    this.#save({ files: [] })
  }

  /** The ids that fit every item. Undefined if no item names one. */
  #possibleIds(): string[] | undefined {
    const { files, chosenId } = this.#kept
    const lists = files.map(({ partitions }) => partitions.map(({ id }) => id)).filter(({ length }) => length > 0)
    if (chosenId !== undefined) lists.push([chosenId])
    return lists[0] && [...new Set(lists[0])].filter((id) => lists.every((ids) => ids.includes(id)))
  }

  #save(kept: Kept): void {
    this.#options.session.setItem(key, textOf(kept))
    this.#kept = kept
    this.#options.onChange()
  }
}

const isPolicyOf = (pinned: PinnedTrust | undefined, cluster: string): boolean =>
  pinned?.by === 'user' && toHex(pinned.policy.cluster) === cluster

const textOf = (kept: unknown): string =>
  JSON.stringify(kept, (_, value: unknown) => (value instanceof Uint8Array ? { hex: toHex(value) } : value))

/** Whether `other` says all that `file` says. */
const isCoveredBy = (file: KeptFile, other: KeptFile): boolean =>
  other.cluster.startsWith(file.cluster) &&
  textOf([file.policy, file.checkpoints]) === textOf([other.policy, other.checkpoints]) &&
  (file.partitions.length === 0 || textOf(file.partitions) === textOf(other.partitions))

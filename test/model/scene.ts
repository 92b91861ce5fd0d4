/** One run: the cluster, the model, and what the application keeps from one step to the next. */
import { join } from 'node:path'
import type { Cipherlog, Done, Keyring, WatchEntry } from '@cipherlog/client'
import type { MergingSet } from '@cipherlog/merging'
import { Operator } from '@cipherlog/operator'
import { commandEntrance, libraryEntrance, type Entrance } from './entrances.ts'
import { Model, type Backup, type Command } from './model.ts'
import { Copies } from './operations/copies.ts'
import type { RunningInstance } from './operations/replicated.ts'
import { Shelf } from './recovery/shelf.ts'
import { Safe } from './safe.ts'
import { retention, type Cluster, type Interruption } from './world/cluster.ts'

/**
 * `veteran` has run since the start, `fresh` is opened for one step, and `admin` makes the changes. These three are one client.
 * `guest` is another client, with a folder of its own; without one, the veteran takes its steps.
 */
export const handles = ['veteran', 'fresh', 'admin', 'guest'] as const
export type Handle = (typeof handles)[number]

export interface RunningWatch {
  readonly namespace: string | undefined
  readonly entries: WatchEntry[]
  readonly stop: () => Promise<void>
}

export interface KeptBackup {
  readonly path: string
  /** A moment at which the cluster had exactly the data of the backup. */
  readonly time?: number
  readonly model: Backup
  readonly history: { readonly restores: number }
}

/** A client that runs from a secret. */
export interface Service {
  readonly name: string
  readonly secret: string
  /** The namespaces that the operator wants it to read. A restore does not change that wish. */
  reads: readonly string[]
}

export class Scene {
  readonly model = new Model(retention)
  readonly cluster: Cluster
  readonly safe: Safe
  readonly copies = new Copies(this)
  /** Only histories use it. */
  readonly shelf = new Shelf()
  /** Makes the changes of access. */
  readonly entrance: Entrance
  /** The operations that were not skipped, in their order. */
  readonly taken: string[] = []
  /** The restores with `--fast`, those that had a base, and those in which one was altered. */
  readonly fastRestores = { all: 0, withBase: 0, altered: 0 }
  /** For files of this run. */
  readonly folder: string
  /** Ends the run. For failures of work in the background. */
  readonly fail: (error: unknown) => void
  /** Facts that decide which answers the docs allow. */
  readonly history = {
    hasGroups: false,
    hasSplit: false,
    hasNewNameKey: false,
    restores: 0,
    hasVectors: false,
    hasKit: false,
    hasForgery: false,
    hasChangedKey: false,
  }
  readonly kept = {
    /** Pieces of what was sent for each position. */
    bytes: new Map<string, { readonly ciphertext: Buffer | undefined; readonly wraps: readonly Buffer[] }>(),
    /** Positions of writes that were made at the same time as others. Different groups give them no order. */
    concurrent: new Set<string>(),
    /** The results of writes, for their receipts. */
    writes: new Map<string, Done>(),
    /** Disclosures that were made, with what they have shown. */
    disclosures: [] as { readonly disclosure: Uint8Array; readonly shown: unknown }[],
    /** Erasures that the present generation has acknowledged, and the pieces that must leave the disks. */
    erasures: [] as Done[],
    erasedBytes: new Map<string, Buffer>(),
    /** Pieces of rejected and aborted ciphertexts, which only a node's write-ahead log, state and snapshots may have. */
    discardedBytes: new Map<string, Buffer>(),
    /** Sends the last write with an idempotency key again. */
    repeat: undefined as (() => Promise<void>) | undefined,
    /** Readers of the log, by namespace. */
    readers: new Map<string | undefined, { after: string | undefined; readonly seen: Set<string> }>(),
    /** Lists that were begun, with the names that have been there ever since. */
    lists: new Map<string, { after: string | undefined; readonly seen: string[]; lasting: Command[] }>(),
    watches: [] as RunningWatch[],
    copies: new Map<string, MergingSet>(),
    /** The running instances of a replicated machine. */
    instances: [] as RunningInstance[],
    /** The keyrings of the people who only take part in polls. */
    keyrings: new Map<string, Keyring>(),
    /** The backups that a restore can use, the oldest first. */
    backups: [] as KeptBackup[],
    /** The nodes may still be copying the history from the source of a fast restore. */
    isCopyingHistory: false,
    /** Signing requests that were written and not submitted. */
    requests: [] as { readonly file: string; readonly isOfNames: boolean }[],
    service: undefined as Service | undefined,
    /** The secrets of all services by their names, also of those that a restore has lost. */
    secrets: new Map<string, string>(),
    /** Every secret that the service `job` has had. */
    jobSecrets: [] as string[],
    /** One for each stolen secret. The operator's own keyring is stolen as often at the end. */
    ownThefts: [] as Interruption[],
    /** The secrets that `keys destroy` has removed. */
    destroyed: [] as Uint8Array[],
  }
  readonly #open = new Map<string, Cipherlog>()
  #count = 0

  constructor(cluster: Cluster, folder: string, fail: (error: unknown) => void, byLibrary: boolean) {
    this.entrance = byLibrary ? libraryEntrance(this) : commandEntrance(this)
    this.cluster = cluster
    this.folder = folder
    this.fail = fail
    this.safe = new Safe(cluster, join(folder, 'safe'))
  }

  /** A number that this run has not used. */
  next(): number {
    return ++this.#count
  }

  /** A record that this run has not written. Its other fields have few values, so that lookups find several records. */
  value(): { readonly n: number; readonly team: string; readonly tags: readonly number[] } {
    const n = this.next()
    // In the order in which a read gives the fields, because some checks compare JSON.
    return { n, tags: [n % 2, n % 5], team: ['red', 'Red', 'blue'][n % 3]! }
  }

  /** The name of the client behind a handle. */
  clientOf(handle: Handle): string {
    return (handle === 'guest' ? this.model.stored.guest : undefined) ?? 'me'
  }

  async handle(handle: Handle): Promise<Cipherlog> {
    const client = this.clientOf(handle)
    const name = client !== 'me' ? client : handle === 'guest' ? 'veteran' : handle
    if (!this.#open.has(name)) {
      this.#open.set(name, await this.cluster.open(client === 'me' ? undefined : join(this.folder, client)))
    }
    return this.#open.get(name)!
  }

  /** The operator of a running program, who backs up the keyring only when a warning says so. */
  async operator(): Promise<Operator> {
    return new Operator(await this.handle('admin'), { onWarning: this.safe.heed })
  }

  /** The service keeps running until all programs end. */
  async serviceHandle(): Promise<Cipherlog> {
    const { name, secret } = this.kept.service!
    if (!this.#open.has(name)) this.#open.set(name, await this.cluster.openSecret(secret))
    return this.#open.get(name)!
  }

  /** The handles that are open. */
  get handles(): Cipherlog[] {
    return [...this.#open.values()]
  }

  /** @param names - default: all handles. */
  async close(names: readonly string[] = [...this.#open.keys()]): Promise<void> {
    await this.cluster.close(names.flatMap((name) => this.#open.get(name) ?? []))
    for (const name of names) this.#open.delete(name)
  }
}

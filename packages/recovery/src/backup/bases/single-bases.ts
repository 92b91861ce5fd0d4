/** A single backup writes the base of each log while its check replays that log. */
import { relative } from 'node:path'
import type { ReplayedBatch } from '@cipherlog/audit/store'
import type { CosignerSet } from '@cipherlog/format'
import { originOfGroup, type PolicyView } from '@cipherlog/registry'
import { BackupFolder, type Manifest } from '@cipherlog/storage/backup-folder'
import type { Nodes } from '../../follow/nodes.ts'
import { basesIn, isIntact, otherStateWarning, writeBase } from './base-files.ts'
import { Statements, type Confirmed } from './statements.ts'

export interface SingleBasesOptions {
  readonly nodes: Nodes
  readonly warn: (sentence: string) => void
}

export class SingleBases {
  readonly #folder: string
  readonly #warn: (sentence: string) => void
  /** By origin: the logs that serve. */
  readonly #logs = new Map<string, { readonly size: number; readonly statements: Statements }>()
  /** By origin. The members of a log are known only once the root log has been replayed to its end. */
  readonly #wanted = new Map<string, Confirmed | undefined>()
  readonly #written = new Set<string>()
  readonly #policy: PolicyView
  #root: ReplayedBatch['ledger'] | undefined

  private constructor(folder: string, policy: PolicyView, warn: (sentence: string) => void) {
    this.#folder = folder
    this.#warn = warn
    this.#policy = policy
  }

  static async open(
    folder: string,
    { logs }: Manifest,
    policy: PolicyView,
    { nodes, warn }: SingleBasesOptions,
  ): Promise<SingleBases> {
    const bases = new SingleBases(folder, policy, warn)
    for (const { origin, size, root } of logs)
      if (root !== undefined) bases.#logs.set(origin, { size, statements: await Statements.fetch(origin, nodes) })
    return bases
  }

  #members(origin: string): CosignerSet | undefined {
    const policy = this.#policy
    if (origin === policy.origin) return policy.cosignerSets.at(-1)!.set
    return this.#root?.directory?.entries.find((entry) => originOfGroup(policy, entry) === origin)?.members
  }

  readonly onBatch = (batch: ReplayedBatch): Promise<void> | undefined => {
    const { origin, treeSize } = batch.ledger
    const log = this.#logs.get(origin)
    if (log === undefined) return undefined
    if (origin === this.#policy.origin) this.#root = batch.ledger
    if (!this.#wanted.has(origin)) {
      const members = this.#members(origin)
      this.#wanted.set(origin, members && log.statements.confirmedBy(members, log.size))
    }
    const wanted = this.#wanted.get(origin)
    return wanted?.treeSize === treeSize ? this.#write(wanted, batch) : undefined
  }

  async #write(wanted: Confirmed, batch: ReplayedBatch): Promise<void> {
    const { origin } = batch.ledger
    if (await writeBase(this.#folder, wanted, batch)) this.#written.add(origin)
    else this.#warn(otherStateWarning(origin, wanted.treeSize))
  }

  /** A replay that continues from `--store` may begin after the newest snapshot. The base of an earlier backup then stays. */
  async end(earlier: readonly string[]): Promise<void> {
    const folder = new BackupFolder(this.#folder)
    for (const backup of earlier) {
      for (const base of await basesIn(backup)) {
        const { origin = '', treeSize = 0 } = base.claimed ?? {}
        if (this.#written.has(origin) || treeSize > (this.#logs.get(origin)?.size ?? -1) || !(await isIntact(base)))
          continue
        await folder.reuse(backup, relative(backup, base.path), relative(backup, base.path))
        this.#written.add(origin)
      }
    }
    await folder.end()
    for (const [origin, { size, statements }] of this.#logs) {
      const members = this.#members(origin)
      if (members !== undefined) await statements.requestUnlessConfirmed(members, size)
    }
  }
}

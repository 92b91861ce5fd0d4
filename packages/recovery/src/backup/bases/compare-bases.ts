/** `backup test` compares every base with the replay, because that alone shows a state which a quorum has falsified. */
import type { ReplayedBatch } from '@cipherlog/audit/store'
import { CipherlogError, equalBytes } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import type { BaseStatement } from '@cipherlog/format/base'
import { baseStream, digestOfStream } from '@cipherlog/machine'
import { basesIn, isIntact } from './base-files.ts'

interface Claim {
  readonly name: string
  readonly claimed?: BaseStatement | undefined
  /** The cluster was restored from it. */
  readonly isUsed?: boolean
}

export class BaseComparison {
  /** By origin and size. */
  readonly #open: Map<string, Claim[]>
  /** The number of bases that equal the replay. */
  equal = 0

  private constructor(bases: readonly Claim[]) {
    this.#open = Map.groupBy(bases, ({ claimed }) => `${claimed!.origin} ${claimed!.treeSize}`)
  }

  /** @param used - the bases on which the cluster rests, whether or not the backup still has their files. */
  static async open(
    backup: string,
    used: readonly BaseStatement[],
    warn: (sentence: string) => void,
  ): Promise<BaseComparison> {
    const intact: Claim[] = used.map((claimed) => ({
      name: `The base of ${claimed.origin} at ${claimed.treeSize} leaves, from which the cluster was restored,`,
      claimed,
      isUsed: true,
    }))
    for (const base of await basesIn(backup)) {
      if (await isIntact(base)) intact.push(base)
      // A follower removes old bases.
      else if (await exists(base.path)) warn(`${base.name} is damaged, so \`restore --fast\` will not use it.`)
    }
    return new BaseComparison(intact)
  }

  /** @throws CipherlogError `ERR_BACKUP_BASE` */
  readonly onBatch = (batch: ReplayedBatch): Promise<void> | undefined => {
    const name = `${batch.ledger.origin} ${batch.ledger.treeSize}`
    const bases = this.#open.get(name)
    this.#open.delete(name)
    return bases && this.#compare(bases, batch)
  }

  /** Whether the replay has ended without reaching a base on which the cluster rests. */
  get lacksUsed(): boolean {
    return [...this.#open.values()].flat().some(({ isUsed }) => isUsed)
  }

  async #compare(bases: readonly Claim[], batch: ReplayedBatch): Promise<void> {
    for (const { name, claimed } of bases) {
      const { time, digest, rootHash } = claimed!
      if (!equalBytes(rootHash, batch.rootHash) || !equalBytes(await digestOfStream(baseStream(batch, time)), digest)) {
        const message = `${name} has another state than the replay of its log. Keep the backup as evidence, and restore it without --fast. If a cluster was restored from it with --fast, restore again.`
        throw new CipherlogError('ERR_BACKUP_BASE', message, { details: { base: name } })
      }
    }
    this.equal++
  }
}

/** `backup test` compares every base with the replay, because that alone shows a state which a quorum has falsified. */
import type { ReplayedBatch } from '@cipherlog/audit/store'
import { CipherlogError, equalBytes } from '@cipherlog/core'
import { baseStream, digestOfStream } from '@cipherlog/machine'
import { exists } from '../../../files.ts'
import { basesIn, isIntact, type BaseFile } from './base-files.ts'

export class BaseComparison {
  /** By origin and size. */
  readonly #open: Map<string, BaseFile[]>
  /** The number of bases that equal the replay. */
  equal = 0

  private constructor(bases: readonly BaseFile[]) {
    this.#open = Map.groupBy(bases, ({ claimed }) => `${claimed!.origin} ${claimed!.treeSize}`)
  }

  static async open(backup: string, warn: (sentence: string) => void): Promise<BaseComparison> {
    const intact: BaseFile[] = []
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

  async #compare(bases: readonly BaseFile[], batch: ReplayedBatch): Promise<void> {
    for (const { name, claimed } of bases) {
      const { time, digest, rootHash } = claimed!
      if (!equalBytes(rootHash, batch.rootHash) || !equalBytes(await digestOfStream(baseStream(batch, time)), digest)) {
        const message = `${name} has another state than the replay of its log. Keep the backup as evidence, and restore it without --fast. If a cluster was restored from it with --fast, restore again.`
        throw new CipherlogError('ERR_BACKUP_BASE', message, { details: { base: name } })
      }
      this.equal++
    }
  }
}

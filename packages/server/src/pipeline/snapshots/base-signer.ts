/** Signs the digest of this replica's state at each snapshot, so that a backup can have a base confirmed (format/src/base.ts). */
import { encode, errorCode, type Logger } from '@cipherlog/core'
import { labels, sha256Stream } from '@cipherlog/crypto/hash'
import type { NodeKeys, SnapshotPair } from '@cipherlog/format'
import { baseStatement, baseStatementsMax, type SignedBase } from '@cipherlog/format/base'
import { encodeBasePairs, type Ledger } from '@cipherlog/machine'
import type { Marker } from '../marker.ts'
import { signAnswer } from '../sign-answer.ts'

export interface BaseSignerOptions {
  readonly keys: Pick<NodeKeys, 'peerId' | 'answer'>
  readonly statements: Marker<SignedBase[]>
  readonly logger: Logger
}

/** The digest of one snapshot, while it is written. */
export class BaseSigner {
  readonly #options: BaseSignerOptions
  readonly #hash = sha256Stream()
  readonly #head

  /** Call it in the step in which the snapshot is taken. */
  constructor(options: BaseSignerOptions, ledger: Ledger, rootHash: Uint8Array) {
    const { registry, origin, treeSize, logTime: time } = ledger
    this.#options = options
    this.#head = { version: 1, cluster: registry.cluster, origin, treeSize, rootHash, time }
  }

  add(pairs: readonly SnapshotPair[]): void {
    this.#hash.update(encodeBasePairs(pairs))
  }

  /** A missing statement only makes a restore slower, so neither a full disk nor a token may stop the replica here. */
  async sign(): Promise<void> {
    const { keys, statements, logger } = this.#options
    try {
      const statement = encode(baseStatement, { ...this.#head, digest: this.#hash.digest() })
      const signatures = [{ peerId: keys.peerId, signature: signAnswer(keys.answer, labels.base, statement) }]
      await statements.write([...(statements.read() ?? []), { statement, signatures }].slice(-baseStatementsMax))
    } catch (error) {
      if (errorCode(error) === undefined && (error as NodeJS.ErrnoException).syscall === undefined) throw error
      logger.warn({ err: error }, 'the digest of a snapshot cannot be signed or stored')
    }
  }
}

/** Writes under idempotency keys: asks the log for an earlier command first, and keeps the order of the calls meanwhile. */
import type { CommandArguments } from '@cipherlog/format'
import { NamedQueue } from '../model/named-queue.ts'
import type { Done } from './done.ts'
import { knownCommand } from './first-command.ts'
import { argumentsWith } from './idempotency-key.ts'
import { InOrder } from './in-order.ts'
import { KeyClaims, type ClaimingWriter } from './key-claims.ts'
import type { WriteTarget } from './seal-context.ts'
import type { Writer } from './writer.ts'

/**
 * After this many new keys in a row (three bundles), the writes are treated as an import, and the log is no longer
 * asked for each key first. Asking would triple the duration of an import.
 */
const newKeysAskedMax = 768

/** Writes the command. `target` has the content hashes that an earlier, equal command may carry. */
type WriteKeyed = (args: Uint8Array, target: WriteTarget) => Promise<Done>

type WriterParts = ClaimingWriter & Pick<Writer, 'cluster' | 'contentSecrets'>

export class IdempotentWrites {
  readonly claims: KeyClaims
  readonly #writer: WriterParts
  readonly #byKey = new NamedQueue()
  /** Commands with keys keep their order, however long each answer takes. */
  readonly #asked = new InOrder()
  /** The number of new idempotency keys since the last one that the log knew. */
  #newKeys = 0

  constructor(writer: WriterParts) {
    this.#writer = writer
    this.claims = new KeyClaims(writer)
  }

  /**
   * Two writes under one key may go to two groups. Before rules 5 both would be applied, and since then they would compete
   * for the claim. So the second one waits for the first.
   */
  exclusively<T>({ namespace }: WriteTarget, idempotencyKey: string | undefined, write: () => Promise<T>): Promise<T> {
    if (idempotencyKey === undefined || !this.#writer.view.logs.areMany) return write()
    return this.#byKey.run(`${namespace} ${idempotencyKey}`, write)
  }

  /** Writes a command that is expensive to seal, such as an amount with its proof. The log is always asked first. */
  write(
    target: WriteTarget,
    idempotencyKey: string,
    content: Uint8Array,
    write: WriteKeyed,
    others: CommandArguments | undefined,
  ): Promise<Done> {
    return this.exclusively(target, idempotencyKey, () =>
      this.#writeOnce(target, idempotencyKey, content, write, { others }),
    )
  }

  /** Writes a value or a record. During an import the log is not asked first. */
  writeContent(
    target: WriteTarget,
    idempotencyKey: string,
    content: Uint8Array,
    write: WriteKeyed,
    others: CommandArguments | undefined,
  ): Promise<Done> {
    const counted: WriteKeyed = async (args, keyed) => {
      const done = await write(args, keyed)
      if (done.duplicate) this.#newKeys = 0
      return done
    }
    return this.exclusively(target, idempotencyKey, () =>
      this.#writeOnce(target, idempotencyKey, content, counted, { askFirst: this.#newKeys < newKeysAskedMax, others }),
    )
  }

  /**
   * Asks the log for the key first, so that a job that runs again adds nothing to the log and proves no amount twice.
   * If two processes write at once, or if `askFirst` is false, the log decides.
   */
  #writeOnce(
    target: WriteTarget,
    idempotencyKey: string,
    content: Uint8Array,
    write: WriteKeyed,
    { askFirst = true, others }: { readonly askFirst?: boolean; readonly others?: CommandArguments | undefined },
  ): Promise<Done> {
    const writer = this.#writer
    const asked = (async () => {
      await writer.contexts.of(target)
      const keyed = await argumentsWith(idempotencyKey, { ...target, content }, writer, others)
      const known = await knownCommand(writer.done, { client: writer.client, target, keyed, askFirst })
      return { keyed, known, needsClaim: known === undefined && (await this.claims.areNeeded(target)) }
    })()
    return this.#asked.run(asked, ({ keyed, known, needsClaim }) => {
      this.#newKeys = known === undefined ? this.#newKeys + 1 : 0
      if (known !== undefined) return known.done
      const withContents = {
        ...target,
        get contents() {
          return [...keyed.contents]
        },
      }
      const send = (args: Uint8Array) => write(args, withContents)
      return this.claims.write({ target, keyed, needsClaim, send, repeat: ({ done }) => done })
    })
  }
}

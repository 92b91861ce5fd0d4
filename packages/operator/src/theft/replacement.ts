/** The steps that follow every theft: a new name key, and new keys of indexes. It collects what could not be done. */
import type { EventSender } from '@cipherlog/client/internal'
import { CipherlogError, errorCode, toHex } from '@cipherlog/core'
import { successorsSince, type ClientEntry, type Registry } from '@cipherlog/registry'
import { exposedIndexCount, nameOfClient } from '@cipherlog/registry/access'
import type { IndexWorkOptions } from '../indexes.ts'
import type { Operator } from '../operator.ts'
import type { RotatedKeyset } from '../readers.ts'
import { operationAt } from './additions.ts'

/** What one call has renewed. A repeated call lists only its own part. */
export interface Renewed {
  readonly rotated: readonly RotatedKeyset[]
  readonly indexes: readonly { readonly namespace: string; readonly index: string }[]
  /** In a draft: whether the operators must sign a request, after which the call is repeated. */
  readonly needsSignatures: boolean
}

/** After these, no other step would succeed either. */
const isFatal = (error: unknown): boolean =>
  /^(ERR_(TIMEOUT|ABORTED|UNAVAILABLE|OUTCOME_UNKNOWN|VERIFY_.*)|)$/.test(errorCode(error) ?? '')

/** The field that gives a successor the idempotency keys of a client. A theft cannot wait until the rules know it. */
export const predecessor = ({ rulesVersion }: Registry, id: Uint8Array): { replaces?: Uint8Array } =>
  rulesVersion >= successorsSince ? { replaces: id } : {}

export class Replacement {
  readonly operator: Operator
  readonly events: EventSender
  readonly rotated: RotatedKeyset[] = []
  /** A sentence or two for each step that has failed. */
  readonly left: string[] = []
  readonly #indexes: Renewed['indexes'][number][] = []
  readonly #onProgress: IndexWorkOptions['onProgress']

  constructor(operator: Operator, events: EventSender, { onProgress }: IndexWorkOptions) {
    this.operator = operator
    this.events = events
    this.#onProgress = onProgress
  }

  /** The name key, invitations and indexes rest on the applied registry, so each waits for the requests before it. */
  get hasDrafted(): boolean {
    return this.events.isDraft && this.events.registry.head.number > this.events.log.view.current.registry.head.number
  }

  /** In hex. */
  get operatorKeys(): string[] {
    return this.events.registry.operators.keys.map(toHex)
  }

  async attempt(step: () => Promise<unknown>): Promise<void> {
    try {
      await step()
    } catch (error) {
      if (isFatal(error)) throw error
      this.left.push((error as Error).message)
    }
  }

  /** Replaces the name key, unless that is the latest change of who has keys. */
  async renewNameKey(): Promise<void> {
    const { registry } = this.events
    if (this.hasDrafted) return
    for (let number = registry.head.number; number > 0; number--) {
      const { type } = operationAt(registry, number)
      if (type === 'replaceNameKey') return
      if (type === 'revokeClient' || type === 'activateKeyVersion' || type === 'setOperators') break
    }
    await this.attempt(async () => {
      const { withoutKey } = await this.operator.replaceNameKey()
      if (withoutKey.length === 0) return
      const names = withoutKey.map((id) => nameOfClient(registry.client(id)!)).join(', ')
      const message = `The log cannot give the new name key to ${names}. Until you invite them again, their writes fail.`
      this.events.warn({ code: 'writer-without-key', severity: 'warning', message })
    })
  }

  async rebuildIndexes(): Promise<void> {
    const { log, registry } = this.events
    for (const { name: namespace } of registry.namespaces()) {
      const count = exposedIndexCount(registry, namespace)
      if (count === 0 || this.hasDrafted) continue
      await this.attempt(async () => {
        const exposed = (await log.kv(namespace, { partition: 'any' }).indexes()).slice(0, count)
        for (const index of new Set(exposed.map(({ name }) => name))) {
          if (this.hasDrafted) return
          await this.operator.rebuildIndex(namespace, index, { onProgress: this.#onProgress })
          this.#indexes.push({ namespace, index })
        }
      })
    }
  }

  /** @throws CipherlogError `ERR_REPLACEMENT_UNFINISHED` if a step has failed, unless a request must be signed first. */
  finish({ id }: ClientEntry): Renewed {
    const { left, rotated, hasDrafted: needsSignatures } = this
    if (left.length === 0 || needsSignatures) return { rotated, indexes: this.#indexes, needsSignatures }
    const client = this.events.registry.client(id)!
    const state = client.revoked === undefined ? 'still works' : 'is revoked'
    const message = `${nameOfClient(client)} ${state}, but the replacement is not finished. ${left.join(' ')} Then run it again.`
    throw new CipherlogError('ERR_REPLACEMENT_UNFINISHED', message, { details: { client: id, left } })
  }
}

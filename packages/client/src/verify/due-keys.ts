/**
 * Tells an application that a key under which it may write is due to be replaced. It looks when the registry was proven
 * anyway, which a writer does each minute. So without calls nothing is noticed.
 */
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import { covers, type Registry } from '@cipherlog/registry'
import { type Identity } from '../keys/identity.ts'
import { agesIn, type KeyAge, type KeyLog } from './key-ages.ts'

const lookMs = 60_000
/** A key that is still due is told again: the application may have tried to replace it while the cluster was not there. */
const againMs = 3_600_000

export class DueKeys {
  readonly #log: KeyLog & { readonly identity: Identity | undefined }
  readonly #tell: (key: KeyAge) => void
  /** When each key was told last, as due and as ended. */
  readonly #told = new Map<string, number>()
  #lookedAt = -Infinity

  constructor(log: KeyLog & { readonly identity: Identity | undefined }, onKeyDue: (key: KeyAge) => void) {
    this.#log = log
    // Called later, so that an error of the application does not end a call of the SDK.
    this.#tell = (key) => queueMicrotask(() => onKeyDue(key))
  }

  look(): void {
    const now = this.#log.clock.now()
    // The clock may have been set back meanwhile.
    if (Math.abs(now - this.#lookedAt) < lookMs) return
    this.#lookedAt = now
    this.#find().catch((error: unknown) => {
      // No replica answers, which the application's own calls say. The next look finds the same keys.
      if (!(error instanceof CipherlogError)) throw error
    })
  }

  async #find(): Promise<void> {
    const { registry } = this.#log.view.current
    const now = this.#log.clock.now()
    for (const key of await agesIn(this.#log, registry)) {
      const id = `${toHex(key.keyset)} ${key.keyEpoch} ${key.hasEnded}`
      const isNew = now - (this.#told.get(id) ?? -Infinity) >= againMs
      if (!key.isDue || !isNew || !mayWrite(registry, this.#log.identity, key.keyset)) continue
      this.#told.set(id, now)
      this.#tell(key)
    }
  }
}

/** Whether a grant of the client is for a namespace of the keyset. Who has no identity may run the cluster, and hears of all. */
function mayWrite(registry: Registry, identity: Identity | undefined, keyset: Uint8Array): boolean {
  if (identity === undefined) return true
  const grants = (registry.client(identity.client)?.grants ?? []).filter(({ operations }) =>
    operations.some((operation) => operation !== 'read'),
  )
  return registry
    .namespaces()
    .some(
      (namespace) =>
        equalBytes(namespace.keyset, keyset) && grants.some(({ namespaces }) => covers(namespaces, namespace.name)),
    )
}

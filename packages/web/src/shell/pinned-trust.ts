/**
 * What this browser trusts about each cluster: a trust policy, given by the user or pinned at the first visit, and the
 * newest tree that it has verified under it.
 *
 * Invariant: a pinned policy changes only when the user says so.
 */
import { fromHex, toHex } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import { decodeTrustPolicy, encodeTrustPolicy, policyOfCluster } from '@cipherlog/registry'

export interface PinnedTrust {
  readonly policy: TrustPolicy
  readonly bytes: Uint8Array
  readonly by: 'first-visit' | 'user'
  /** By the clock of this browser, milliseconds. */
  readonly since: number
}

/** The part of `localStorage` that is used. Some browsers have none for files. */
export type TextStore = Pick<Storage, 'getItem' | 'setItem'>

interface StoredTrust {
  readonly policy: string
  readonly by: PinnedTrust['by']
  readonly since: number
}

export class TrustStore {
  readonly #store: TextStore
  readonly #now: () => number

  constructor(store: TextStore, now: () => number) {
    this.#store = store
    this.#now = now
  }

  /** @param node - the address through which the page reaches the cluster. */
  pinned(node: string): PinnedTrust | undefined {
    const text = this.#store.getItem(keyOf(node))
    if (text === null || text === '') return undefined
    const { policy, by, since } = JSON.parse(text) as StoredTrust
    const bytes = fromHex(policy)
    return { policy: decodeTrustPolicy(bytes), bytes, by, since }
  }

  /** @param bytes - an encoded trust policy. @throws as {@link decodeTrustPolicy}. */
  pin(node: string, bytes: Uint8Array, by: PinnedTrust['by']): PinnedTrust {
    const policy = decodeTrustPolicy(bytes)
    const since = this.#now()
    this.#store.setItem(keyOf(node), JSON.stringify({ policy: toHex(bytes), by, since } satisfies StoredTrust))
    return { policy, bytes, by, since }
  }

  /** Pins a cluster on first use. @param cluster - SHA-256 of its genesis. */
  pinFirst(node: string, cluster: Uint8Array): PinnedTrust {
    return this.pin(node, encodeTrustPolicy(policyOfCluster(cluster)), 'first-visit')
  }

  unpin(node: string): void {
    this.#store.setItem(keyOf(node), '')
  }
}

const keyOf = (node: string): string => `cipherlog trust ${node}`

/** Returns that storage, or an in-memory store if the browser denies access to it. */
export function browserStore(name: 'localStorage' | 'sessionStorage'): {
  readonly store: TextStore
  readonly isLasting: boolean
} {
  try {
    const [store, probe] = [globalThis[name], 'cipherlog probe']
    store.setItem(probe, probe)
    store.removeItem(probe)
    return { store, isLasting: true }
  } catch (error) {
    if (!(error instanceof DOMException)) throw error
    const texts = new Map<string, string>()
    const store = {
      getItem: (key: string) => texts.get(key) ?? null,
      setItem: (key: string, text: string) => void texts.set(key, text),
    }
    return { store, isLasting: false }
  }
}

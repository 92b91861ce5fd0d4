/** Announces each change of membership that has taken effect, with the addresses in its entry. */
import type { Configuration, ReplicaAddress, Replicator } from '../../replicator.ts'

export type ConfigurationListener = Parameters<Replicator['onConfigurationChange']>[0]

interface ActiveConfiguration {
  readonly index: number
  readonly configuration: Configuration
}

export class Configurations {
  /** Addresses, by the index of the entry that names them. */
  readonly #addresses: Map<number, readonly ReplicaAddress[]>
  /** Configurations that were not announced yet. */
  #news: ActiveConfiguration[] = []
  readonly #listeners: ConfigurationListener[] = []

  constructor(addresses: ReadonlyMap<number, readonly ReplicaAddress[]>) {
    this.#addresses = new Map(addresses)
  }

  onChange(listener: ConfigurationListener): void {
    this.#listeners.push(listener)
  }

  /** Called when the replica takes part in the group again. `first` is announced to all listeners. */
  begin(first: ActiveConfiguration, addresses: ReadonlyMap<number, readonly ReplicaAddress[]>): void {
    for (const [index, named] of addresses) this.#addresses.set(index, named)
    this.#news.push(first)
  }

  /** Called when a snapshot has replaced the log. */
  restart(): void {
    this.#addresses.clear()
  }

  changed(change: ActiveConfiguration): void {
    this.#news.push(change)
  }

  /** Records the addresses in an uncommitted entry. */
  name(index: number, addresses: readonly ReplicaAddress[]): void {
    this.#addresses.set(index, addresses)
  }

  announce(): void {
    for (const { configuration, index } of this.#news.splice(0)) {
      const addresses = this.#addresses.get(index) ?? []
      this.#addresses.delete(index)
      for (const listener of this.#listeners) listener(configuration, index, addresses)
    }
  }
}

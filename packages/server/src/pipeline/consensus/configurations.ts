/** Tells of each change of membership that is in force, with the addresses that its entry names. */
import { type Configuration, type ReplicaAddress } from '../../replicator.ts'

export type ConfigurationListener = (
  configuration: Configuration,
  index: number,
  addresses: readonly ReplicaAddress[],
) => void

interface ActiveConfiguration {
  readonly index: number
  readonly configuration: Configuration
}

export class Configurations {
  /** By the index of the entry that names them. */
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

  /** Takes part in the group again, with this log. `first` is announced to all listeners. */
  begin(first: ActiveConfiguration, addresses: ReadonlyMap<number, readonly ReplicaAddress[]>): void {
    for (const [index, named] of addresses) this.#addresses.set(index, named)
    this.#news.push(first)
  }

  /** A snapshot took the place of the log. */
  restart(): void {
    this.#addresses.clear()
  }

  changed(change: ActiveConfiguration): void {
    this.#news.push(change)
  }

  /** An uncommitted entry contains addresses. */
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

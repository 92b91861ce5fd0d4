/** The options of a `kv` handle and of its calls. */
import type { OptionKinds } from '@cipherlog/value/arguments'
import type { FindOptions } from '../indexes/find.ts'
import { callOptionKinds, type CallOptions } from '../model/deadline.ts'
import type { ReplicasAsked } from '../transport/quorum-read.ts'
import type { ListAtOptions } from '../watch/proven/past-values.ts'
import { replacingOptionKinds } from '../write/update-options.ts'
import { nameWriteOptionKinds, valueOptionKinds, type NameWriteOptions, type ValueOptions } from './condition.ts'
import type { ExpiryOptions } from './expiry.ts'

export interface GetOptions extends CallOptions {
  /** If true, a quorum confirms that no newer value has been acknowledged. Default: true. */
  readonly linearizable?: boolean | undefined
  /**
   * If true, a quorum of replicas signs that the value is the newest, or that the name has none. The value then has
   * `newest: 'confirmed'`. With `replicas: 'all'`, every replica must sign. Default: false.
   */
  readonly confirmed?: boolean | undefined
  /**
   * With `quorum`, a new value is returned once a quorum of replicas has signed its leaf, and then has `treeSize: 0`. The
   * client compares the leaf with a checkpoint later. The read still waits for the checkpoint if the trust policy requires
   * witnesses, if no quorum signs, and with `confirmed` or `at`. Default: the option of the connection.
   */
  readonly early?: 'quorum' | false | undefined
  /**
   * How many replicas are asked. Default: `one`. With `quorum`, a single follower cannot hide the newest value, but a
   * lying leader can, by keeping a follower behind. With `all`, that leader can hide only a write that has no receipt yet,
   * and the call fails if one replica does not answer. Without `confirmed`, `all` returns only once every replica has this
   * value or a newer one.
   */
  readonly replicas?: ReplicasAsked | undefined
  /** Reads the value that the name had at this position, which can be the `position` of any read or write. */
  readonly at?: string | undefined
}

export const getOptionKinds: OptionKinds<GetOptions> = {
  ...callOptionKinds,
  linearizable: ['boolean'],
  confirmed: ['boolean'],
  early: ['string', 'boolean'],
  replicas: ['string'],
  at: ['string'],
}

export interface KvOptions {
  /**
   * Groups the names that you write together, such as those of a tenant, an account or a document: 1 to 1,024 bytes of
   * UTF-8. Each partition has its own names, and `log.atomic` writes several of them at once. Servers can see which
   * names share a partition.
   */
  readonly partition?: string | undefined
  /** Says that a handle has no partition on purpose, although the schema of the namespace declares partitions. */
  readonly withoutPartition?: boolean | undefined
}

export const kvOptionKinds: OptionKinds<KvOptions> = { partition: ['string'], withoutPartition: ['boolean'] }

/** @throws TypeError if the options contradict each other. */
export function statesPartition({ partition, withoutPartition = false }: KvOptions): boolean {
  if (withoutPartition && partition !== undefined) throw new TypeError('give partition or withoutPartition, not both')
  return withoutPartition || partition !== undefined
}

/** Options of `put`. */
export interface PutOptions extends NameWriteOptions, ExpiryOptions {}

export const putOptionKinds: OptionKinds<PutOptions> = { ...nameWriteOptionKinds, ...replacingOptionKinds }

export const toPutOptionKinds: OptionKinds<ValueOptions & ExpiryOptions> = {
  ...valueOptionKinds,
  ...replacingOptionKinds,
}

export const findOneOptionKinds: OptionKinds<Omit<FindOptions, 'after' | 'limit'>> = {
  ...callOptionKinds,
  confirmed: ['boolean'],
}

export const findOptionKinds: OptionKinds<FindOptions> = { ...findOneOptionKinds, after: ['string'], limit: ['number'] }

export const listAtOptionKinds: OptionKinds<ListAtOptions> = {
  ...callOptionKinds,
  allPartitions: ['boolean'],
  onMissing: ['function'],
}

/**
 * Chooses the leaves that carry the erasures which the restore of a cluster repeats (docs/internals/design.md "Repeated
 * erasures"). The list in the group start is part of every later receipt. A `settle` leaf is not, but it gives its log
 * a tail, which no witness has signed.
 *
 * Invariant: every repeat gets a carrier, or the restore is refused.
 */
import { targetOf, type Repeat } from '../rescued-logs/index.ts'
import { UsageError } from '@cipherlog/common/exit-codes'
import { counted, encode, toHex } from '@cipherlog/core'
import { listedErasures, type ListedErasures } from '@cipherlog/format'
import { rescueRules } from '@cipherlog/registry'
import { countListed, fitting } from './erasure-list.ts'

/** A list of this size is not worth a tail. */
export const shortListBytesMax = 4096

export interface CarrierOptions {
  /** The rules version of the restored logs, from 3 on. */
  readonly rules: number
  readonly demandsWitnesses: boolean
  /** The operator accepts a tail, and rules 6. */
  readonly acceptsTail: boolean
  /** The most bytes of the list. */
  readonly room: number
  /** The origins of the logs that have the data. */
  readonly serving: readonly string[]
  /** The origins of the logs that have a tail anyway. */
  readonly tails: ReadonlySet<string>
}

export interface Carriers {
  readonly listed: ListedErasures
  readonly settled: readonly Repeat[]
  /** Whether `settled` gives a tail to a log that would have none. */
  readonly addsTail: boolean
  /** The number of partitions that are only in `settled`. */
  readonly unlistedPartitions: number
}

/**
 * @param repeats - a subject has a scope only if it was erased in some keysets, and not in the others.
 * @throws UsageError if a repeat needs a tail that the operator has not accepted.
 */
export function chooseCarrier(repeats: readonly Repeat[], options: CarrierOptions): Carriers {
  const { rules, demandsWitnesses, acceptsTail, room, serving, tails } = options
  const listOf = (all: readonly Repeat[], bytesMax: number) =>
    fitting(
      all.map(({ erasure }) => erasure),
      bytesMax,
    )
  const hasTail = ({ logs }: Repeat): boolean => logs.every((origin) => tails.has(origin))
  // Released machines and bridges find a repeated partition only in a list.
  const partitions = repeats.filter(({ erasure }) => erasure.partition !== undefined)
  const overflow = new Set(listOf(partitions, room).rest.map(targetOf))
  const isFree = acceptsTail || overflow.size > 0 || (rules >= rescueRules && !demandsWitnesses)

  const others = repeats.filter((each) => each.erasure.partition === undefined && !hasTail(each))
  const partial = new Set(others.flatMap(({ erasure }) => (erasure.scope ? toHex(erasure.subject!) : [])))
  if (partial.size > 0 && !isFree)
    throw needsTail(`Only a tail can repeat the erasure of ${counted(partial.size, 'subject')} in some of the keysets`)
  // A list erases a subject in every log, also in one that has the erasure, and values from after it.
  const lacking = Map.groupBy(repeats, ({ erasure }) => targetOf(erasure))
  const everywhere = new Set(
    [...lacking].flatMap(([target, same]) =>
      new Set(same.flatMap(({ logs }) => logs)).size === serving.length ? target : [],
    ),
  )
  const listable = others.filter(
    ({ erasure }) =>
      erasure.subject === undefined ||
      (erasure.scope === undefined && (everywhere.has(targetOf(erasure)) || !(isFree || tails.size > 0))),
  )
  const { rest } = listOf([...partitions, ...listable], room)
  if (rest.length > 0 && !isFree)
    throw needsTail(`The list of this restore has no room for ${counted(rest.length, 'erasure')}`)
  const isListed = !isFree || (rest.length === 0 && listOf(listable, shortListBytesMax).rest.length === 0)
  const inList = new Set([
    ...partitions.filter(({ erasure }) => !overflow.has(targetOf(erasure))),
    ...(isListed ? listable : []),
  ])
  const settled = repeats.filter((each) => !inList.has(each))
  return {
    listed: listOf([...inList], room).first,
    settled,
    addsTail: !settled.every(hasTail),
    unlistedPartitions: overflow.size,
  }
}

/** The bytes by which a list makes every later receipt and disclosure longer. */
export const receiptGrowthOf = (listed: ListedErasures): number =>
  countListed(listed) === 0 ? 0 : encode(listedErasures, listed).length

/** The sources are usable, but the operator has not accepted a tail. */
export class TailNeededError extends UsageError {}

const needsTail = (reason: string): UsageError =>
  new TailNeededError(
    `${reason}, so erased data would return. Add --settle, which repeats the erasures in a tail of the old logs. The cluster then follows rules 6 or newer, and new receipts of old values meet no trust policy that demands witnesses.`,
  )

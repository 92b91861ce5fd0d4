/**
 * Lists of erasures, which a restore from an older backup must repeat. Their names are blinded, as on the log. A line
 * is `name`, namespace and key, or `partition`, namespace and id, or `subject` and its bytes, in hex, followed by the
 * position of the erasure: origin#leaf.
 *
 * A line `event` has a signed key event in base64 and its position, and a line `end` says how far a log was
 * searched: origin#size and the log time there. A line `scope` has the subject, namespace, keyset, client and position of
 * the command behind a line `subject`.
 */
import { targetOf, type Erasure } from '../rescued-logs/index.ts'
import type { BlindedErasures } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { counted, encode, errorCode, fromBase64, fromHex, toBase64, toHex } from '@cipherlog/core'
import { listedErasures, listedErasuresBytesMax, splitOrigin, type ListedErasures } from '@cipherlog/format'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { decodeKeyEvent } from '@cipherlog/registry'
import type { LeafRange } from '@cipherlog/storage'

export interface ListedEvent {
  readonly signed: Uint8Array
  readonly position: NonNullable<Erasure['position']>
}

/** The result of a search of logs. */
export interface Changes {
  readonly erasures: readonly Erasure[]
  readonly events: readonly ListedEvent[]
  /** The logs that were searched. */
  readonly ends: readonly SearchedLog[]
}

export interface SearchedLog {
  readonly origin: string
  readonly size: number
  readonly logTime: number
  /** Only for a trail: the index of the last entry that was searched. */
  readonly logIndex?: number
  /** Only for a trail: the number of appends that were searched, by namespace. */
  readonly appends?: ReadonlyMap<string, number>
  /** Only for a trail: its leaves that could not be verified, and the size of its checkpoint. */
  readonly trail?: { readonly unread: readonly LeafRange[]; readonly publishedSize: number }
  /** Only for the present trail of the root log: the groups that it has recorded, by their ids in hex. */
  readonly groups?: ReadonlySet<string>
}

export const joinChanges = (all: readonly Changes[]): Changes => ({
  erasures: all.flatMap(({ erasures }) => erasures),
  events: all.flatMap(({ events }) => events),
  ends: all.flatMap(({ ends }) => ends),
})

/**
 * A node has only some groups, so the time of its root log says nothing about the erasures in the others.
 * @returns the groups that the search has missed, and its result, which states no time if there are any.
 */
export function checkGroups(changes: Changes): { readonly missed: readonly string[]; readonly changes: Changes } {
  const searched = new Set(changes.ends.map(({ origin }) => splitOrigin(origin).group))
  const missed = [...new Set(changes.ends.flatMap(({ groups = [] }) => [...groups]))].filter(
    (group) => !searched.has(group),
  )
  const ends = missed.length === 0 ? changes.ends : changes.ends.map((end) => ({ ...end, logTime: 0 }))
  return { missed, changes: { ...changes, ends } }
}

const hex = '((?:[0-9a-f]{2}){1,512})'
const position = '(?: (\\S{1,256})#(0|[1-9][0-9]{0,14}))?'
const namePattern = new RegExp(`^name (\\S+) ${hex}${position}$`)
const partitionPattern = new RegExp(`^partition (\\S+) ([0-9a-f]{32})${position}$`)
const subjectPattern = new RegExp(`^subject ${hex}${position}$`)
const logPosition = '(\\S{1,256}/[0-9]{1,15})#(0|[1-9][0-9]{0,14})'
const eventPattern = new RegExp(`^event (\\S+) ${logPosition}$`)
const scopePattern = new RegExp(`^scope ${hex} (\\S{1,256}) ([0-9a-f]{32}) ([0-9a-f]{32}) ${logPosition}$`)
const endPattern = new RegExp(`^end ${logPosition} ([0-9]{1,15})$`)

export function formatChanges({ erasures, events, ends }: Changes): string {
  const lines = [
    ...erasures.flatMap(({ subject, scope, position: at }) =>
      scope === undefined || at === undefined
        ? []
        : `scope ${toHex(subject!)} ${scope.namespace} ${toHex(scope.keyset)} ${toHex(scope.client)} ${at.origin}#${at.leaf}\n`,
    ),
    ...events.map(({ signed, position: at }) => `event ${toBase64(signed)} ${at.origin}#${at.leaf}\n`),
    ...ends.map(({ origin, size, logTime, trail }) => `end ${origin}#${trail?.unread[0]?.from ?? size} ${logTime}\n`),
  ]
  return formatErasures(erasures) + [...new Set(lines)].join('')
}

/** @throws UsageError that names the first line that is malformed. */
export function parseChanges(text: string): Changes {
  const events: ListedEvent[] = []
  const ends: Changes['ends'][number][] = []
  for (const [i, line] of text.split(/\r?\n/).entries()) {
    const [event, end] = [eventPattern.exec(line), endPattern.exec(line)]
    if (end !== null) ends.push({ origin: end[1]!, size: Number(end[2]), logTime: Number(end[3]) })
    if (event === null) continue
    try {
      const { signed } = decodeKeyEvent(fromBase64(event[1]!))
      events.push({ signed, position: { origin: event[2]!, leaf: Number(event[3]) } })
    } catch (error) {
      throw errorCode(error) === undefined ? error : malformed(i)
    }
  }
  return { erasures: [...parseErasures(text), ...parseScopes(text)], events, ends }
}

function parseScopes(text: string): Erasure[] {
  const lines = new Set(text.split(/\r?\n/))
  return [...lines].flatMap((line) => {
    const [, subject, namespace, keyset, client, origin, leaf] = scopePattern.exec(line) ?? []
    // An operator may have removed the erasure from the list.
    if (subject === undefined || !lines.has(`subject ${subject} ${origin}#${leaf}`)) return []
    const scope = { namespace: namespace!, keyset: fromHex(keyset!), client: fromHex(client!) }
    return { subject: fromHex(subject), scope, position: { origin: origin!, leaf: Number(leaf) } }
  })
}

const malformed = (line: number): UsageError =>
  new UsageError(`Line ${line + 1} is not part of a list of erasures as \`cipherlog erase --export\` writes it.`)

/** A line for each erasure. */
export function formatErasures(erasures: readonly Erasure[]): string {
  const lines = erasures.map((erasure) => {
    const [what, at] = [targetOf(erasure), erasure.position]
    return at === undefined ? what : `${what} ${at.origin}#${at.leaf}`
  })
  return [...new Set(lines)].map((line) => `${line}\n`).join('')
}

/** @throws UsageError that names the first line that is malformed. */
export function parseErasures(text: string): Erasure[] {
  const positionOf = (origin: string | undefined, leaf: string | undefined): Pick<Erasure, 'position'> =>
    origin === undefined ? {} : { position: { origin, leaf: Number(leaf) } }
  return text.split(/\r?\n/).flatMap((line, i): Erasure[] => {
    const [name, subject] = [namePattern.exec(line), subjectPattern.exec(line)]
    if (name !== null) {
      return [{ name: { namespace: name[1]!, key: fromHex(name[2]!) }, ...positionOf(name[3], name[4]) }]
    }
    if (subject !== null) return [{ subject: fromHex(subject[1]!), ...positionOf(subject[2], subject[3]) }]
    const [, namespace, id, origin, leaf] = partitionPattern.exec(line) ?? []
    if (namespace !== undefined)
      return [{ partition: { namespace, partition: fromHex(id!) }, ...positionOf(origin, leaf) }]
    if (line.trim() === '' || [eventPattern, endPattern, scopePattern].some((pattern) => pattern.test(line))) return []
    throw malformed(i)
  })
}

/** The blinded names, subjects and partitions of a list, without positions and duplicates. */
export function blindedOf(erasures: readonly Erasure[]): BlindedErasures {
  const distinct = [...new Map(erasures.map((each) => [targetOf(each), each])).values()]
  const partitions = distinct.flatMap(({ partition }) => partition ?? [])
  return {
    names: distinct.flatMap(({ name }) => name ?? []),
    subjects: distinct.flatMap(({ subject }) => (subject ? [subject] : [])),
    ...(partitions.length > 0 && { partitions }),
  }
}

const doubtsNamedMax = 20

/** @param doubts - as `planRepeats` returns them. */
export function doubtWarnings(doubts: readonly Erasure[]): string[] {
  if (doubts.length === 0) return []
  const named = formatErasures(doubts.slice(0, doubtsNamedMax)).trimEnd().replaceAll('\n', ', ')
  const more = doubts.length > doubtsNamedMax ? `, and ${doubts.length - doubtsNamedMax} more` : ''
  return [
    `The sources do not show that the restored logs have ${counted(doubts.length, 'erasure')}, although these logs may have values from later. The restore repeats each, which erases those values too: ${named}${more}.`,
  ]
}

export const countListed = ({ names, subjects, partitions = [] }: ListedErasures): number =>
  names.length + subjects.length + partitions.length

/** Bytes of a policy chain that are reserved for all past and future cosigner sets. */
const setsBytesMax = 1_048_576

/**
 * Room for the list of a group start, which is in every later policy chain. Clients take a chain of limited length, so three quarters
 * of what is left stay for later restores.
 */
export function roomBeside(chainBytes: number): number {
  return Math.min(listedErasuresBytesMax, Math.floor((policyChainBytesMax - setsBytesMax - chainBytes) / 4))
}

/** Splits a list into parts that a key event can hold. */
export function inLists(erasures: readonly Erasure[]): ListedErasures[] {
  const lists: ListedErasures[] = []
  for (let rest = erasures; rest.length > 0;) {
    const next = fitting(rest)
    lists.push(next.first)
    rest = next.rest
  }
  return lists
}

/** Splits a list into the items that fit within a limit of bytes, and the rest. */
export function fitting(
  erasures: readonly Erasure[],
  bytesMax = listedErasuresBytesMax,
): { readonly first: ListedErasures; readonly rest: Erasure[] } {
  const { names, subjects, partitions = [] } = blindedOf(erasures)
  const listed: ListedErasures = { names: [], subjects: [] }
  const rest: Erasure[] = []
  let bytes = encode(listedErasures, listed).length + 8
  const takes = (length: number): boolean => (bytes += length + 8) <= bytesMax
  // Partitions come first, because a listed one raises the rules to 7, which `erase --list` needs for those that do not fit.
  const ids: NonNullable<ListedErasures['partitions']> = []
  for (const partition of partitions) {
    if (takes(partition.namespace.length + partition.partition.length))
      ids.push([partition.namespace, partition.partition])
    else rest.push({ partition })
  }
  for (const subject of subjects) {
    if (takes(subject.length)) listed.subjects.push(subject)
    else rest.push({ subject })
  }
  for (const name of names) {
    if (takes(name.namespace.length + name.key.length)) listed.names.push([name.namespace, name.key])
    else rest.push({ name })
  }
  return { first: ids.length === 0 ? listed : { ...listed, partitions: ids }, rest }
}

/**
 * Lists of erasures, which a restore from an older backup must repeat. Their names are blinded, as on the log. A line
 * is `name`, namespace and key, or `subject` and its bytes, in hex, followed by the position of the erasure:
 * origin#leaf.
 */
import type { BlindedErasures } from '@cipherlog/client'
import { encode, fromHex, toHex } from '@cipherlog/core'
import { listedErasures, listedErasuresBytesMax, type ListedErasures } from '@cipherlog/format'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { UsageError } from '../exit-codes.ts'

/** One name or one subject. */
export interface Erasure {
  readonly name?: BlindedErasures['names'][number]
  readonly subject?: Uint8Array
  /** Absent in a list that was written by hand: the erasure is newer than any backup. */
  readonly position?: { readonly origin: string; readonly leaf: number }
}

const hex = '((?:[0-9a-f]{2}){1,512})'
const position = '(?: (\\S{1,256})#(0|[1-9][0-9]{0,14}))?'
const namePattern = new RegExp(`^name (\\S+) ${hex}${position}$`)
const subjectPattern = new RegExp(`^subject ${hex}${position}$`)

/** A line for each erasure. */
export function formatErasures(erasures: readonly Erasure[]): string {
  const lines = erasures.map(({ name, subject, position: at }) => {
    const what = name === undefined ? `subject ${toHex(subject!)}` : `name ${name.namespace} ${toHex(name.key)}`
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
    if (line.trim() === '') return []
    throw new UsageError(`Line ${i + 1} is not part of a list of erasures as \`cipherlog erase --export\` writes it.`)
  })
}

/** The blinded names and subjects of a list, without positions and duplicates. */
export function blindedOf(erasures: readonly Erasure[]): BlindedErasures {
  const names = new Map(erasures.flatMap(({ name }) => (name ? [[`${name.namespace} ${toHex(name.key)}`, name]] : [])))
  const subjects = new Map(erasures.flatMap(({ subject }) => (subject ? [[toHex(subject), subject]] : [])))
  return { names: [...names.values()], subjects: [...subjects.values()] }
}

/** Bytes of a policy chain that are reserved for all past and future cosigner sets. */
const setsBytesMax = 1_048_576

/**
 * Room for the list of a group start, which is in every later policy chain. Clients take a chain of limited length, so three quarters
 * of what is left stay for later restores.
 */
export function roomBeside(policyChain: Uint8Array): number {
  return Math.min(listedErasuresBytesMax, Math.floor((policyChainBytesMax - setsBytesMax - policyChain.length) / 4))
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
  const { names, subjects } = blindedOf(erasures)
  const listed: ListedErasures = { names: [], subjects: [] }
  const rest: Erasure[] = []
  let bytes = encode(listedErasures, listed).length + 8
  const takes = (length: number): boolean => (bytes += length + 8) <= bytesMax
  for (const subject of subjects) {
    if (takes(subject.length)) listed.subjects.push(subject)
    else rest.push({ subject })
  }
  for (const name of names) {
    if (takes(name.namespace.length + name.key.length)) listed.names.push([name.namespace, name.key])
    else rest.push({ name })
  }
  return { first: listed, rest }
}

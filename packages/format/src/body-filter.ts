/**
 * The bodies that a request for leaves asks for (docs/reference/http.md "Signed reads"). A filter never removes a leaf
 * or a head, and grants nothing, so a reader's signature does not cover it.
 *
 * Invariant: an omitted body takes no bytes of an answer. A withheld one, which may be erased, is replaced by zeros.
 */
import { isSelected, type AppendSelection } from './appends.ts'
import { splitBodies, type CommandBodies, type CommandHead } from './command-bundle.ts'

/** A body is wanted if either list names it, so `{}` asks for none. */
interface BodyFilter {
  readonly namespaces?: readonly string[] | undefined
  /** Narrows `namespaces` to these appends. */
  readonly selection?: AppendSelection | undefined
  /** Numbers of commands within a bundle. */
  readonly commands?: readonly number[] | undefined
}

/** The commands whose bodies a filter does not ask for, in ascending order. Without a filter, all bodies are wanted. */
export function omittedBy(filter: BodyFilter | undefined, heads: readonly CommandHead[]): number[] {
  if (filter === undefined) return []
  const { namespaces = [], selection, commands = [] } = filter
  const isNamed = (head: CommandHead): boolean =>
    namespaces.includes(head.namespace) && (selection === undefined || isSelected(head, selection))
  return [...heads.keys()].filter((command) => !commands.includes(command) && !isNamed(heads[command]!))
}

/**
 * The ciphertext and proof of each command in a replica's answer; neither for an omitted command. Digests are not checked.
 * @throws DecodeError `ERR_DECODE_BODY` if the lengths do not add up.
 */
export function splitSentBodies(
  heads: readonly CommandHead[],
  leaf: { readonly body: Uint8Array; readonly omitted?: readonly number[] | undefined },
): CommandBodies[] {
  const omitted = new Set(leaf.omitted)
  const sentHeads = heads.filter((_, command) => !omitted.has(command))
  const sent = splitBodies(sentHeads, leaf.body, ['ciphertext', 'proof'])
  let next = 0
  return heads.map((_, command) => (omitted.has(command) ? {} : sent[next++]!))
}

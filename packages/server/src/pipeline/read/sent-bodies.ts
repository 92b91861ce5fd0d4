/**
 * The bodies of a leaf as a reader gets them.
 *
 * Invariant: readers take a withheld body for an erased one, so a missing body that they want is withheld only if it is gone.
 */
import type { BodyFilter } from '@cipherlog/api'
import { emptyBytes, type CipherlogError, type Semaphore } from '@cipherlog/core'
import { isBodyGone, joinTrailBodies, omittedBy, splitBodies, type CommandBundle } from '@cipherlog/format'
import { bodiesOfLeaf, zeroedInLeaf, type AskedBodies, type TrailReader } from '@cipherlog/storage'
import type { NodeJudge } from '../bodies/node-judge.ts'
import { readFewBodies, unlessDamaged } from '../trail-leaves.ts'

export interface SentBodies {
  readonly body: Uint8Array
  readonly withheld: readonly number[]
  readonly omitted: readonly number[]
}

interface WantedBodies extends Readonly<Record<'refused' | 'sent' | 'omitted', readonly number[]>> {
  /** The reader ignores the commands of other namespaces. */
  readonly namespace?: string | undefined
}

/**
 * The wanted bodies of a bundle in order, with zeros for withheld ones. Empty if all are.
 * @throws CipherlogError `ERR_UNAVAILABLE` if one is missing without a reason.
 */
export async function readSentBodies(
  trail: TrailReader,
  { judge, semaphore }: { readonly judge: NodeJudge; readonly semaphore: Semaphore },
  at: Omit<AskedBodies, 'commands'>,
  asked: WantedBodies,
): Promise<SentBodies> {
  const [{ leaf, bundle }, { sent, omitted, namespace }] = [at, asked]
  const wanted = new Set(sent)
  const isWanted = (command: number): boolean => wanted.has(command)
  const refused = joined(asked.refused.filter(isWanted), judge.discardedHere(at, sent))
  if (refused.length === sent.length) return { body: emptyBytes, withheld: refused, omitted }
  const few =
    omitted.length > 0 && refused.length === 0
      ? await semaphore.take(() => readFewBodies(trail, leaf, bundle, sent))
      : undefined
  if (few !== undefined) return { body: few, withheld: [], omitted }
  const stored = await semaphore.take(() => trail.readBody(leaf))
  const zeroed = unlessDamaged(trail, leaf, () => zeroedInLeaf(bundle, stored)).filter(isWanted)
  const commands = zeroed.filter(
    (command) =>
      !refused.includes(command) && (namespace === undefined || bundle.heads[command]!.namespace === namespace),
  )
  // The judge may wait for other nodes, so it must not keep other readers from the disk.
  const verdicts = commands.length === 0 ? [] : await judge.judgeLeaf({ ...at, commands })
  const lost = commands.filter((_, number) => !isBodyGone(verdicts[number]))
  // An accepted loss is sent as it is. The reader reports that entry, and continues.
  const isAccepted = (command: number): boolean => judge.isAccepted(bundle.generation, leaf, command)
  if (!lost.every(isAccepted)) throw missingBody(trail, leaf)
  const unchecked = [...refused, ...zeroed, ...omitted]
  try {
    bodiesOfLeaf(bundle, stored, undefined, unchecked)
  } catch {
    unlessDamaged(trail, leaf, () =>
      bodiesOfLeaf(bundle, stored, undefined, [...unchecked, ...sent.filter(isAccepted)]),
    )
  }
  const withheld = joined(
    refused,
    zeroed.filter((command) => !lost.includes(command)),
  )
  if (withheld.length + omitted.length === 0) return { body: stored, withheld, omitted }
  if (withheld.length === sent.length) return { body: emptyBytes, withheld, omitted }
  const parts = splitBodies(bundle.heads, stored, ['ciphertext', 'proof'])
  for (const command of withheld) {
    const { ciphertext, proof } = parts[command]!
    parts[command] = { ciphertext: new Uint8Array(ciphertext?.length ?? 0), proof: new Uint8Array(proof?.length ?? 0) }
  }
  return { body: joinTrailBodies(parts.filter((_, command) => isWanted(command))), withheld, omitted }
}

/** Starts a repair, which asks the judge again. @returns the error that sends the reader to another replica. */
export function missingBody(trail: TrailReader, leaf: number): CipherlogError {
  const error = trail.damaged(leaf, new Error(`Leaf ${leaf} lacks a body, and no log explains that.`))
  error.message += ` It lacks a value of leaf ${leaf}. If all replicas do, run \`cipherlog cluster losses\`.`
  return error
}

/** The commands of a bundle whose bodies a filter asks for, and the others. Both lists are in ascending order. */
export function commandsBy(filter: BodyFilter | undefined, { heads }: CommandBundle) {
  const omitted = omittedBy(filter, heads)
  const unwanted = new Set(omitted)
  return { sent: [...heads.keys()].filter((command) => !unwanted.has(command)), omitted }
}

/** The sorted union of two lists. */
export function joined(a: readonly number[], b: readonly number[]): readonly number[] {
  return b.length === 0 ? a : [...new Set([...a, ...b])].sort((x, y) => x - y)
}

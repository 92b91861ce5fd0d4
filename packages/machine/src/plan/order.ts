/**
 * Plans the entries that the root log's leader proposes about groups: `order` asks a group for a change, and
 * `checkpoints` records the progress of groups. These entries are unsigned: every replica checks their content.
 */
import {
  decode,
  emptyBytes,
  encode,
  equalBytes,
  PolicyError,
  RefusedError,
  toHex,
  VerificationError,
} from '@cipherlog/core'
import {
  groupCheckpoints,
  groupOrder,
  leafKinds,
  unsignedLeaf,
  type GroupCheckpoints,
  type GroupEntry,
  type GroupOrder,
} from '@cipherlog/format'
import { afterAnswer, checkGroupCheckpoint, openedOrder, problemOfOrder, type GroupsAfter } from '@cipherlog/registry'
import type { Proposal } from '../state/entry.ts'
import type { Directory } from '../logs/directory.ts'
import { acceptUnsigned, checkNoBody, type PlanContext, type Planned } from './context.ts'
import type { RootLog } from '../logs/root-log.ts'

/** The proposal of an `order` entry. */
export function orderProposal(order: GroupOrder): Proposal {
  return { kind: leafKinds.order, signed: encode(unsignedLeaf, [encode(groupOrder, order)]), body: emptyBytes }
}

/** The proposal of a `checkpoints` entry. */
export function checkpointsProposal(checkpoints: GroupCheckpoints): Proposal {
  const signed = encode(unsignedLeaf, [encode(groupCheckpoints, checkpoints)])
  return { kind: leafKinds.checkpoints, signed, body: emptyBytes }
}

export function planOrder(context: PlanContext, proposal: Proposal): Planned {
  const { log, directory } = directoryOf(context)
  checkNoBody(proposal)
  const order = decode(groupOrder, decode(unsignedLeaf, proposal.signed)[0])
  if (order.number !== log.lastOrder + 1) {
    throw badOrder(`The order has number ${order.number}, and the next one is ${log.lastOrder + 1}`)
  }
  const entry = directory.present(order.group)
  if (entry === undefined) throw badOrder(`There is no group ${toHex(order.group)}`)
  const neighbour = order.change.type === 'merge' ? directory.present(order.change.with) : undefined
  const problem = problemOfOrder(entry, order, context.registry, neighbour)
  if (problem !== undefined) throw badOrder(problem)
  const opened = openedOrder(order, context.registry, directory.nextGeneration)
  return acceptUnsigned(context, proposal, () => {
    log.recordOrder(order.number)
    for (const asked of neighbour === undefined ? [entry] : [entry, neighbour])
      directory.put({ ...asked, order: opened })
  })
}

export function planCheckpoints(context: PlanContext, proposal: Proposal): Planned {
  const { directory } = directoryOf(context)
  checkNoBody(proposal)
  const { checkpoints } = decode(groupCheckpoints, decode(unsignedLeaf, proposal.signed)[0])
  const changed = new Map<string, GroupEntry>()
  const begun: GroupsAfter['begun'][number][] = []
  const present = (group: Uint8Array): GroupEntry | undefined => changed.get(toHex(group)) ?? directory.present(group)
  if (new Set(checkpoints.map(({ group }) => toHex(group))).size < checkpoints.length) {
    throw badCheckpoint('A group is listed twice')
  }
  for (const checkpoint of checkpoints) {
    const entry = present(checkpoint.group)
    if (entry === undefined) throw badCheckpoint(`There is no group ${toHex(checkpoint.group)}`)
    const ordered = entry.order === undefined ? [] : directory.withOrder(entry.order.number)
    const other = ordered.find(({ group }) => !equalBytes(group, entry.group))
    const after = recorded(context, entry, checkpoint, other && present(other.group))
    for (const each of after.changed) changed.set(toHex(each.group), each)
    begun.push(...after.begun)
  }
  return acceptUnsigned(context, proposal, () => {
    for (const entry of changed.values()) directory.put(entry)
    for (const next of begun) directory.put({ ...next, number: directory.presentSize })
  })
}

/**
 * The directory changes that a checkpoint causes.
 * @param neighbour - in a merge, the other group that has the order.
 */
function recorded(
  { registry }: PlanContext,
  entry: GroupEntry,
  checkpoint: GroupCheckpoints['checkpoints'][number],
  neighbour: GroupEntry | undefined,
): GroupsAfter {
  if (entry.endedAt !== undefined || entry.successors !== undefined) {
    throw badCheckpoint(`The group ${toHex(entry.group)} has ended`)
  }
  try {
    const { recorded, answer, answeredAt } = checkGroupCheckpoint(registry, entry, checkpoint)
    const grown = { ...entry, recorded }
    if (answer === undefined) return { changed: [grown], begun: [] }
    if (answer.order !== entry.order?.number) throw badCheckpoint(`Order ${answer.order} is not the open one`)
    return afterAnswer(registry.cluster, grown, { accepted: answer.accepted, answeredAt: answeredAt! }, neighbour)
  } catch (cause) {
    if (!(cause instanceof VerificationError || cause instanceof PolicyError)) throw cause
    throw badCheckpoint(`A checkpoint of group ${toHex(entry.group)} is not valid: ${cause.message}`, cause)
  }
}

function directoryOf({ log }: PlanContext): { readonly log: RootLog; readonly directory: Directory } {
  if (log.kind === 'root' && log.directory !== undefined) return { log, directory: log.directory }
  throw new RefusedError('ERR_OTHER_GROUP', 'Only the root log of a cluster with many logs has a directory of groups.')
}

function badOrder(what: string): RefusedError {
  return new RefusedError(
    'ERR_GROUP_ORDER',
    `${what}; see \`cipherlog cluster groups\`, wait for an open order or cancel it, and give another order.`,
  )
}

function badCheckpoint(what: string, cause?: VerificationError | PolicyError): RefusedError {
  return new RefusedError('ERR_GROUP_CHECKPOINT', `${what}.`, { cause, details: cause ? { cause: cause.code } : {} })
}

/**
 * Erases blinded names, partitions and subjects, and reports the progress of erasures. Each is erased as soon as the
 * log has applied the command: no replica serves its contents any more. Replicas then remove the contents from their
 * disks, and each signs a statement when it has finished.
 */
import {
  CipherlogError,
  decode,
  equalBytes,
  errorCode,
  PolicyError,
  sleep,
  toHex,
  VerificationError,
} from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import {
  commandsPerBundleMax,
  erasureStatement,
  parsePosition,
  signedErasureStatement,
  wholePartition,
  type CosignerMember,
} from '@cipherlog/format'
import { partitionErasuresSince } from '@cipherlog/registry'
import type { OptionKinds } from '@cipherlog/value/arguments'
import { withDeadline, callOptionKinds, type Deadline, type CallOptions } from '../model/deadline.ts'
import type { ReplicaErasures } from '../transport/connection.ts'
import { memberAt } from '../transport/quorum-read.ts'
import type { LogId } from '../trust/log-view.ts'
import type { OpenLog } from '../trust/logs.ts'
import { requireRules } from '../trust/namespaces.ts'
import type { LogContext } from '../watch/log-entry.ts'
import type { Done } from '../write/done.ts'
import type { Write } from '../write/write.ts'
import type { Writer } from '../write/writer.ts'
import { eraseBlindedSubjects, eraseInTwoPasses, eraseOperation } from './subject.ts'

/** Time for one replica to answer. */
const answerMsMax = 5_000
/** The interval at which unfinished replicas are polled. */
const pollMs = 500
/** The most nodes that one replica can name. */
const holdersMax = 1024

/** The progress of an erasure on one replica. */
export interface ReplicaErasure {
  /** The replica's peer id in hex. */
  readonly replica: string
  /** Whether the replica has signed a statement that the records are gone from its disk. */
  readonly isDone: boolean
  /**
   * What the replica is waiting for: a published `checkpoint`, the `trail`, a `snapshot`, the write-ahead `log`, the
   * `state`, the `earlier logs` on all nodes, or `other nodes` that have had its group. It is `answer` if the replica does
   * not answer, and `copy` for a node outside the group that may still hold the records.
   */
  readonly step: string | undefined
  /** The fraction of the trail that the replica has scanned, from 0 to 1, during the step `trail`. */
  readonly share: number | undefined
  /** The signed statement (docs/reference/formats/erasure-statement.md). */
  readonly statement: Uint8Array | undefined
}

/** The progress of an erasure on all replicas of its log. */
export interface ErasureStatus {
  /** Whether every replica has signed. */
  readonly isDone: boolean
  /** The members of each log, and the other nodes that they wait for. */
  readonly replicas: readonly ReplicaErasure[]
}

export interface ErasureOptions extends CallOptions {
  /** Called after each poll of the replicas. */
  readonly onProgress?: ((status: ErasureStatus) => void) | undefined
}

export const erasureOptionKinds: OptionKinds<ErasureOptions> = { ...callOptionKinds, onProgress: ['function'] }

/** The result of an erasing call, or the positions of its commands. */
export type Erased = string | Pick<Done, 'position'> | readonly (string | Pick<Done, 'position'>)[]

/** Keeps the last erasure in each log, because replicas carry erasures out in order. */
export class LastErasures<T extends Pick<Done, 'position'> = Done> {
  readonly #byOrigin = new Map<string, T>()

  note(erasure: T): T {
    const { origin, leaf } = parsePosition(erasure.position)
    const before = this.#byOrigin.get(origin)
    if (before === undefined || parsePosition(before.position).leaf < leaf) this.#byOrigin.set(origin, erasure)
    return erasure
  }

  get all(): T[] {
    return [...this.#byOrigin.values()]
  }
}

/** The last position in each log. */
export function positionsOf(erased: Erased): string[] {
  const last = new LastErasures<Pick<Done, 'position'>>()
  for (const each of [erased].flat()) last.note(typeof each === 'string' ? { position: each } : each)
  return last.all.map(({ position }) => position)
}

type ErasureContext = Pick<LogContext, 'view' | 'clock'>

/** @param positions - the positions of the erasing commands, one for each log. */
export async function erasureStatus(context: ErasureContext, positions: readonly string[]): Promise<ErasureStatus> {
  const found = await Promise.all(positions.map((position) => statusOf(context, position)))
  const replicas = found.flat()
  return { isDone: replicas.every(({ isDone }) => isDone), replicas }
}

/** Resolves once every replica has signed. */
export async function untilErased(
  context: ErasureContext,
  positions: readonly string[],
  { onProgress, ...deadline }: ErasureOptions,
): Promise<ErasureStatus> {
  let status: ErasureStatus | undefined
  return withDeadline(context.clock, { ...deadline, waitsFor: () => awaitedIn(status) }, async (call) => {
    for (;;) {
      status = await erasureStatus(context, positions)
      call?.signal.throwIfAborted()
      onProgress?.(status)
      if (status.isDone) return status
      await sleep(context.clock, pollMs)
    }
  })
}

function awaitedIn(status: ErasureStatus | undefined): string {
  if (status === undefined) return 'each replica to report its progress with the erasure'
  const states: Readonly<Record<string, string>> = { answer: 'does not answer', copy: 'may hold a copy' }
  const waiting = status.replicas.flatMap(({ replica, step }) =>
    step === undefined ? [] : `${replica} (${Object.hasOwn(states, step) ? states[step] : `waits for ${step}`})`,
  )
  return `these replicas to sign the erasure: ${[...new Set(waiting)].join(', ')}`
}

async function statusOf(context: ErasureContext, position: string): Promise<ReplicaErasure[]> {
  const { logs } = context.view
  const { origin, leaf } = parsePosition(position)
  if (logs.named(origin) === undefined) await logs.newestDirectory()
  const id = logs.named(origin)
  if (id === undefined) {
    throw new PolicyError('ERR_POLICY_ORIGIN', `${position} is a position of another cluster's log.`)
  }
  // The replicas of a log sign nothing until they have carried out the erasures of all its predecessors.
  const found = (await logs.successorsOf(id)).map((successor) =>
    statusIn(context, successor, successor.generation === id.generation ? leaf : 0),
  )
  return (await Promise.all(found)).flat()
}

/** @param leaf - the leaf of the erasure, or 0 if it is in a predecessor. */
async function statusIn({ view, clock }: ErasureContext, id: LogId, leaf: number): Promise<ReplicaErasure[]> {
  const log = await view.logs.of(id)
  const answers = new Map<string, ReplicaErasures>()
  await log.replicas.routes?.settled
  await Promise.all(
    log.replicas.nodeAddresses.map(async (address) => {
      const ask = async (): Promise<void> => {
        const connection = log.replicas.connection(address)
        // In this order, because the connection has the key of a replaced node until it is used again.
        const answer = await connection.erasures()
        const member = await memberAt(connection, log.view.signers)
        if (member !== undefined) answers.set(member, answer)
      }
      try {
        await withDeadline(clock, { timeoutMs: answerMsMax }, ask)
      } catch (error) {
        // It counts as not done, whatever the reason.
        if (!(error instanceof CipherlogError) || errorCode(error) === 'ERR_CLOSED') throw error
      }
    }),
  )
  const members = log.view.signers.members.map((member) => {
    const replica = toHex(member.peerId)
    const answer = answers.get(replica)
    const { statement, step, leavesDone = 0, leavesTotal = 0 } = answer ?? { step: 'answer' }
    const isDone = statement !== undefined && leafIn(statement, member, log, id.generation) >= leaf
    return {
      replica,
      isDone,
      step: isDone ? undefined : (step ?? 'checkpoint'),
      share: !isDone && step === 'trail' && leavesTotal > 0 ? leavesDone / leavesTotal : undefined,
      statement: isDone ? statement : undefined,
    }
  })
  // These are claims, but only of members that hold the erasure up anyway.
  const named = members.flatMap(({ replica, isDone }) =>
    isDone ? [] : (answers.get(replica)?.holders?.slice(0, holdersMax) ?? []),
  )
  const others = [...new Set(named)].filter(
    (id) => /^[0-9a-f]{32}$/.test(id) && !members.some(({ replica }) => replica === id),
  )
  return [
    ...members,
    ...others.map((replica) => ({ replica, isDone: false, step: 'copy', share: undefined, statement: undefined })),
  ]
}

/** The leaf up to which a replica says that erased records are gone. @throws VerificationError `ERR_VERIFY_ANSWER` */
function leafIn(signed: Uint8Array, member: CosignerMember, { view }: OpenLog, generation: number): number {
  const [bytes, signature] = decode(signedErasureStatement, signed)
  const statement = decode(erasureStatement, bytes)
  const isRight =
    verifyLabelled(member.answerKey, labels.statement, bytes, signature) &&
    equalBytes(statement.replica, member.peerId) &&
    equalBytes(statement.cluster, view.logs.root.view.current.registry.cluster) &&
    equalBytes(statement.group, view.group) &&
    statement.generation === generation
  if (isRight) return statement.leaf
  throw new VerificationError(
    'ERR_VERIFY_APPLIED',
    `Replica ${toHex(member.peerId)} shows a statement about erasures that is not its own, or is about another log.`,
  )
}

/** A name of a kv namespace in the blinded form in which the log stores it. */
export interface BlindedName {
  readonly namespace: string
  readonly key: Uint8Array
}

/** Names, subjects and partitions in blinded form, such as those that a restore from an older backup has brought back. */
export interface BlindedErasures {
  readonly names: readonly BlindedName[]
  readonly subjects: readonly Uint8Array[]
  /** Subjects that are erased in only one keyset, each with the id of that keyset. */
  readonly subjectsInKeysets?: readonly { readonly subject: Uint8Array; readonly keyset: Uint8Array }[] | undefined
  /** Each with its id, 16 bytes. Files have partitions of their own. Requires rules 7. */
  readonly partitions?: readonly { readonly namespace: string; readonly partition: Uint8Array }[] | undefined
}

/** Erases all values that a name had. */
export function eraseKey(
  writer: Writer,
  { namespace, key }: BlindedName,
  deadline: Deadline | undefined,
): Promise<Done> {
  return writer.write({ place: { namespace, machine: 'kv', op: eraseOperation, key } }, { deadline })
}

type BlindedPartition = NonNullable<BlindedErasures['partitions']>[number]

/** Erases all earlier records that are stored under a partition id. */
export async function erasePartitionId(
  writer: Writer,
  id: BlindedPartition,
  deadline: Deadline | undefined,
): Promise<Done> {
  return writer.write(await erasureOf(writer, id, deadline), { deadline })
}

/** Erases the ids of one partition in several namespaces, so that no transaction carries a record from one into another. */
export function erasePartitionIds(
  writer: Writer,
  ids: readonly BlindedPartition[],
  deadline: Deadline | undefined,
): Promise<Done[]> {
  return eraseInTwoPasses(async () => {
    const writes = await Promise.all(ids.map((id) => erasureOf(writer, id, deadline)))
    if (!writer.view.logs.areMany && writes.length <= commandsPerBundleMax) return writer.write(writes, { deadline })
    // A bundle for one group would be torn by a split.
    const sent = writes.map((write) => writer.write(write, { deadline }))
    await Promise.allSettled(sent)
    return Promise.all(sent)
  })
}

async function erasureOf(
  writer: Writer,
  { namespace, partition }: BlindedPartition,
  deadline: Deadline | undefined,
): Promise<Write> {
  const definition = await writer.contexts.beforeSending(deadline, () =>
    writer.view.find(({ registry }) => registry.namespace(namespace)),
  )
  const machine = definition?.machine === 'log' ? 'log' : 'kv'
  const place = { namespace, machine, op: eraseOperation, key: partition } as const
  return { name: namespace, place, args: wholePartition(partition) }
}

/** @returns the applied commands. @throws as `kv.erase` and `log.eraseSubject`. */
export function eraseBlinded(
  writer: Writer,
  { names, subjects, subjectsInKeysets = [], partitions = [] }: BlindedErasures,
  options: CallOptions,
): Promise<Done[]> {
  return withDeadline(writer.clock, options, async (deadline) => {
    const done: Done[] = []
    if (partitions.length > 0) await requireRules(writer.view, partitionErasuresSince, 'erasures of partitions')
    // A permanent log may reject the erasure for years, which must not hold up the others.
    const { permanent = [], other = [] } = Object.groupBy(partitions, ({ namespace }) =>
      writer.view.current.registry.namespace(namespace)?.permanentMs === undefined ? 'other' : 'permanent',
    )
    for (const each of other) done.push(await erasePartitionId(writer, each, deadline))
    for (const name of names) done.push(await eraseKey(writer, name, deadline))
    for (const ofOne of Map.groupBy(subjectsInKeysets, ({ subject }) => toHex(subject)).values()) {
      const keysets = new Set(ofOne.map(({ keyset }) => toHex(keyset)))
      done.push(...(await eraseBlindedSubjects(writer, [ofOne[0]!.subject], options, keysets)))
    }
    if (subjects.length > 0) done.push(...(await eraseBlindedSubjects(writer, subjects, options)))
    for (const each of permanent) done.push(await erasePartitionId(writer, each, deadline))
    return done
  })
}

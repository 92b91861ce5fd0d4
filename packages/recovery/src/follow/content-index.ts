/**
 * Finds the bodies and wraps that an erasure, a rewrap or retention removes, without a search of the trails. It reads the heads of
 * committed leaves, predecessors first, and follows machine/src/state/erasures.ts and retention.ts. It also has the facts for `judgeBody`.
 *
 * | key | value |
 * | --- | --- |
 * | `body NAMESPACE KEY POSITION` | none: a body of that name |
 * | `append NAMESPACE PARTITION POSITION` | none: the body of an append to that partition |
 * | `newest NAMESPACE KEY` | the position of its value, under retention |
 * | `ended NAMESPACE TIME POSITION` | none: retention counts from that time |
 * | `until POSITION` | the time at which that value was replaced or deleted |
 * | `removed POSITION` | why the folder has removed that body: `erased` or `expired` |
 * | `envelope ID` | {@link Envelope} |
 * | `subject SUBJECT KEYSET ID`, `split ID` | none: an envelope of a subject, and one that only some groups have erased |
 * | `sealed ID POSITION` | the routing key of a body under such an envelope |
 * | `replaced TIME ID LOG LEAF` | wraps that no log has needed since then |
 */
import { decode, fromHex, toHex } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  appendOperation,
  commandArguments,
  expiryOf,
  expiryTime,
  keyEnvelope,
  partitionOfKey,
  suites,
  verdicts,
  type CommandHead,
} from '@cipherlog/format'
import { envelopeOperation, rewrapIn } from '@cipherlog/machine'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { rangeContains, routingKeyOf, type BodyFacts } from '@cipherlog/registry'
import { descendantsOf } from '../rescued-logs/rebuilt-log.ts'
import { ownersOf, type KnownLog } from './cluster-view.ts'
import { sortable, type IndexStore } from './index-store.ts'
import type { WrapsAt } from './wrap-files.ts'

export interface Position {
  readonly log: number
  readonly leaf: number
  readonly command: number
}

type Removal = 'erased' | 'expired'

interface Envelope {
  readonly hasSubject: boolean
  /** Its own wraps and its rewraps, with the logs whose states have them. Successors inherit from those logs. */
  readonly wraps: (WrapsAt & { holders: number[] })[]
  readonly erasedIn: number[]
}

export interface SeenCommand extends Position {
  readonly head: CommandHead
  readonly verdict: number
  readonly time: number
  /** Its namespace belongs to an application's own machine, which keeps all bodies. */
  readonly isOwn: boolean
  readonly hasRetention: boolean
}

/** A restore needs the first leaf of a transaction's part until the second one is there. */
const preparedMs = 3_600_000

const textOf = ({ log, leaf, command }: Position): string => `${log}.${leaf}.${command}`
function positionIn(key: string): Position {
  const [log, leaf, command] = key
    .slice(key.lastIndexOf(' ') + 1)
    .split('.')
    .map(Number)
  return { log: log!, leaf: leaf!, command: command! }
}
export const nameOf = (namespace: string, key: Uint8Array): string => `${namespace} ${toHex(key)}`

export class ContentIndex {
  /** What the caller must remove from the files, before it saves the store. */
  readonly removed = { bodies: [] as Position[], wraps: [] as WrapsAt[] }
  readonly #store: IndexStore
  readonly #logs: readonly KnownLog[]
  /** Nearly all commands of a bundle name the same envelope. */
  #last: { readonly id: string; readonly envelope: Envelope | undefined } | undefined

  constructor(store: IndexStore, logs: readonly KnownLog[]) {
    this.#store = store
    this.#logs = logs
  }

  /** Takes every command but the erasures of names and partitions. */
  see(seen: SeenCommand): void {
    const { head, verdict, time, log } = seen
    const { op, namespace, args } = head
    const isApplied = verdict === verdicts.applied
    if (op === envelopeOperation && isApplied) return this.#seeEnvelope(seen)
    if (head.suite !== suites.hpkeXwing || seen.isOwn) return
    // The stored key of an append is its partition.
    const name = head.key && op !== appendOperation ? nameOf(namespace, head.key) : undefined
    const [store, position] = [this.#store, textOf(seen)]
    const end = (at: number, of = position): void => store.mark(`ended ${namespace} ${sortable(at)} ${of}`)
    if (seen.hasRetention && isApplied && name !== undefined && (op === 'put' || op === 'delete')) {
      const before = store.get<string>(`newest ${name}`)
      if (before !== undefined) {
        end(time, before)
        store.set(`until ${before}`, time)
      }
      if (op === 'put') store.set(`newest ${name}`, position)
      else store.delete(`newest ${name}`)
    }
    if (head.ciphertext === undefined) return
    if (name !== undefined) store.mark(`body ${name} ${position}`)
    else if (head.key !== undefined) store.mark(`append ${nameOf(namespace, head.key)} ${position}`)
    if (seen.hasRetention) {
      const expiry = isApplied && op === 'put' && args ? decode(commandArguments, args).expiry : undefined
      if (expiry !== undefined) end(expiryTime(expiry, time))
      else if (!isApplied || name === undefined || op === 'delete')
        end(time + (verdict === verdicts.prepared ? preparedMs : 0))
    }
    const id = head.envelope && toHex(head.envelope)
    const envelope = id === undefined ? undefined : this.#envelope(id)
    if (envelope?.hasSubject !== true) return
    if (envelope.erasedIn.some((each) => this.#precedes(each, log)))
      this.#removeBody(`sealed ${id} ${position}`, 'erased')
    else store.set(`sealed ${id} ${position}`, toHex(routingKeyOf(namespace, head.key)))
  }

  #seeEnvelope({ head, log, leaf, time }: SeenCommand): void {
    const rewrap = rewrapIn(head)
    const own = toHex(labelledHash(labels.envelopeId, head.args!))
    const id = rewrap === undefined ? own : toHex(rewrap.envelope)
    const subject = rewrap === undefined ? decode(keyEnvelope, head.args!).subject : undefined
    if (subject !== undefined) this.#store.mark(`subject ${toHex(subject)} ${toHex(head.keyset)} ${id}`)
    const envelope = this.#envelope(id) ?? { hasSubject: subject !== undefined, wraps: [], erasedIn: [] }
    if (head.wraps !== undefined) envelope.wraps.push({ id: own, log, leaf, holders: [log] })
    for (const wraps of rewrap?.confirmed === undefined ? [] : envelope.wraps) {
      if (wraps.id === toHex(rewrap!.confirmed!) || wraps.holders.length === 0) continue
      wraps.holders = this.#without(wraps.holders, log)
      if (wraps.holders.length === 0)
        this.#store.set(`replaced ${sortable(time)} ${wraps.id} ${wraps.log} ${wraps.leaf}`, { ...wraps, of: id })
    }
    this.#setEnvelope(id, envelope)
  }

  /** Whether the wraps of a command that was indexed have been removed since. */
  hasRemovedWraps(head: CommandHead, log: number, leaf: number): boolean {
    const own = toHex(labelledHash(labels.envelopeId, head.args!))
    const rewrap = rewrapIn(head)
    const envelope = this.#envelope(rewrap === undefined ? own : toHex(rewrap.envelope))
    return envelope?.wraps.every((each) => each.id !== own || each.log !== log || each.leaf !== leaf) ?? false
  }

  /** Removes the bodies of a prepare that its log has aborted. */
  abort(log: number, leaf: number, heads: readonly CommandHead[]): void {
    for (const [command, { namespace, op, key, ciphertext }] of heads.entries()) {
      const of = key === undefined ? '' : `${op === appendOperation ? 'append' : 'body'} ${nameOf(namespace, key)}`
      if (ciphertext !== undefined) this.#removeBody(`${of} ${textOf({ log, leaf, command })}`, 'erased')
    }
  }

  /** @param name - the result of {@link nameOf}. It is skipped if another group has it. */
  async eraseName(log: number, name: string): Promise<void> {
    if (!this.#servesName(log, name)) return
    this.#store.delete(`newest ${name}`)
    for await (const [found] of this.#store.entries(`body ${name} `)) this.#removeBody(found, 'erased')
  }

  /** @param partition - the result of {@link nameOf} for its id. It is skipped if another group has it. */
  async erasePartition(log: number, partition: string): Promise<void> {
    if (!this.#servesName(log, partition)) return
    for (const kind of ['newest', 'body', 'append']) {
      for await (const [found] of this.#store.entries(`${kind} ${partition}`)) {
        // A writer can make a key of another length begin with the same bytes.
        if (partitionOfKey(fromHex(found.split(' ')[2]!)) === undefined) continue
        if (kind === 'newest') this.#store.delete(found)
        else this.#removeBody(found, 'erased')
      }
    }
  }

  /** @param subject - in hex, followed by a space and the keyset unless it is erased in all keysets. */
  async eraseSubject(log: number, subject: string): Promise<void> {
    for await (const [key] of this.#store.entries(`subject ${subject} `)) await this.#eraseEnvelope(log, key.slice(-64))
  }

  /** An envelope that one of two merged groups has erased is erased in their successor. */
  async seeMerge(log: number): Promise<void> {
    for await (const [key] of this.#store.entries('split ')) {
      const id = key.slice(-64)
      if (this.#envelope(id)!.erasedIn.some((each) => this.#precedes(each, log))) await this.#eraseEnvelope(log, id)
    }
  }

  async #eraseEnvelope(log: number, id: string): Promise<void> {
    const envelope = this.#envelope(id)!
    if (!envelope.wraps.some(({ holders }) => holders.some((each) => this.#precedes(each, log)))) return
    for (const wraps of envelope.wraps) wraps.holders = this.#without(wraps.holders, log)
    const wraps = envelope.wraps.filter(({ holders }) => holders.length > 0)
    this.removed.wraps.push(...envelope.wraps.filter((each) => !wraps.includes(each)))
    this.#setEnvelope(id, { ...envelope, wraps, erasedIn: [...envelope.erasedIn, log] })
    for await (const [key, routingKey] of this.#store.entries<string>(`sealed ${id} `)) {
      if (this.#precedes(positionIn(key).log, log) && this.#serves(log, fromHex(routingKey!)))
        this.#removeBody(key, 'erased')
    }
  }

  /** Drops up to `countMax` bodies that ended by a time. */
  async dropEnded(namespace: string, until: number, countMax: number): Promise<void> {
    for await (const [key] of this.#store.entries(`ended ${namespace} `)) {
      if (Number(key.split(' ')[2]) > until || this.removed.bodies.length >= countMax) return
      this.#removeBody(key, 'expired')
    }
  }

  /** Drops up to `countMax` wraps that were replaced by a time. */
  async dropReplaced(until: number, countMax: number): Promise<void> {
    for await (const [key, value] of this.#store.entries<WrapsAt & { of: string }>('replaced ')) {
      if (Number(key.split(' ')[1]) > until || this.removed.wraps.length >= countMax) return
      this.#store.delete(key)
      const { of, id, log, leaf } = value!
      const envelope = this.#envelope(of)!
      const wraps = envelope.wraps.filter(
        (each) => each.id !== id || each.log !== log || each.leaf !== leaf || each.holders.length > 0,
      )
      this.#setEnvelope(of, { ...envelope, wraps })
      // A writer can send a replaced rewrap again, and both copies can then be in one file.
      const sharesFile = (each: WrapsAt): boolean =>
        each.id === id && each.log === log && Math.floor(each.leaf / tileWidthMax) === Math.floor(leaf / tileWidthMax)
      if (!wraps.some(sharesFile)) this.removed.wraps.push({ id, log, leaf })
    }
  }

  /** Why the folder has removed a body, if it has. */
  removalOf(position: Position): Removal | undefined {
    return this.#store.get<Removal>(`removed ${textOf(position)}`)
  }

  /** The facts in the indexed leaves about the body of a command. */
  factsOf(seen: Omit<SeenCommand, 'hasRetention'>): Pick<BodyFacts, 'canErase' | 'isErased' | 'lifetime'> {
    const { head, verdict, time, log, isOwn } = seen
    const { op, key, envelope } = head
    // A group erases a subject in all trails that it inherits, also for the keys of its siblings.
    const isInherited = (other: number): boolean =>
      ownersOf(this.#logs[log]!).some(({ number }) => this.#precedes(other, number))
    const erasedIn = envelope && this.#envelope(toHex(envelope))?.erasedIn
    const isValue = verdict === verdicts.applied && key !== undefined && op !== appendOperation && op !== 'delete'
    const replacedAt = isValue ? this.#store.get<number>(`until ${textOf(seen)}`) : time
    const endedAt = Math.min(replacedAt ?? Infinity, isValue ? expiryOf(head, time) : Infinity)
    return {
      canErase: head.suite === suites.hpkeXwing && head.ciphertext !== undefined && !isOwn,
      isErased: this.removalOf(seen) === 'erased' || erasedIn?.some(isInherited) === true,
      lifetime: endedAt === Infinity ? undefined : { writtenAt: time, endedAt },
    }
  }

  #removeBody(key: string, why: Removal): void {
    const position = positionIn(key)
    this.removed.bodies.push(position)
    this.#store.set(`removed ${textOf(position)}`, why)
    this.#store.delete(key)
  }

  #envelope(id: string): Envelope | undefined {
    if (this.#last?.id !== id) this.#last = { id, envelope: this.#store.get<Envelope>(`envelope ${id}`) }
    return this.#last.envelope
  }

  #setEnvelope(id: string, envelope: Envelope): void {
    this.#last = { id, envelope }
    this.#store.set(`envelope ${id}`, envelope)
    if (envelope.erasedIn.length === 0) return
    if (envelope.wraps.length > 0) this.#store.mark(`split ${id}`)
    else this.#store.delete(`split ${id}`)
  }

  /** The holders that remain when a log gives something up. The other successors of its predecessors keep it. */
  #without(holders: readonly number[], log: number): number[] {
    const all = new Set(holders)
    for (const each of all) {
      if (each !== log && this.#precedes(each, log))
        for (const { number } of this.#logs[each]!.successors) all.add(number)
    }
    return [...all].filter((each) => !this.#precedes(each, log))
  }

  /** Also true for the log itself. */
  #precedes(log: number, other: number): boolean {
    return log === other || descendantsOf(this.#logs[log]!).has(this.#logs[other]!)
  }

  #servesName(log: number, name: string): boolean {
    const [namespace, key] = name.split(' ')
    return this.#serves(log, routingKeyOf(namespace!, fromHex(key!)))
  }

  #serves(log: number, routingKey: Uint8Array): boolean {
    const { entry } = this.#logs[log]!
    return entry === undefined || rangeContains(entry, routingKey)
  }
}

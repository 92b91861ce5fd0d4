/**
 * Bodies that a trail lacks because they were erased. An erased body is zeros. It is accepted if a later command on the log
 * erased its key, or the subject of its envelope; otherwise it is missing, and that is a problem.
 *
 * Erasing an envelope covers all bodies under it, including those after the erasure: bodies of rejected commands, of the
 * rest of the batch (rules 3), and of a group that got the envelope later and was merged with the one that erased it.
 *
 * The erasure may be in the trail of a successor group or of a later generation. So all trails of an audit share one
 * instance, and missing bodies are judged at the end.
 */
import { decode, DecodeError, toHex } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  commandArguments,
  keyEnvelope,
  suites,
  verdicts,
  type CommandArguments,
  type CommandBundle,
  type KeyOperation,
  type ListedErasures,
} from '@cipherlog/format'
import { envelopeOperation, eraseOperation, rewrapIn } from '@cipherlog/machine'
import { checkOperation } from '@cipherlog/registry'
import { type Remarks } from './report.ts'

interface Position {
  readonly generation: number
  readonly leaf: number
  readonly command: number
}

interface MissingBody extends Position {
  readonly namespace: string
  /**
   * The body may expire without being replaced: it belongs to a record without a name, a deletion, a rejected command, or
   * a value with an expiry.
   */
  readonly canExpire: boolean
  readonly key: string | undefined
  readonly envelope: string | undefined
}

export class ErasedBodies {
  /** True while a trail is read before those of older generations. Any of its commands may have replaced a missing value. */
  isBeforeOlderTrails = false
  readonly #missing: MissingBody[] = []
  /** The newest erasure of each key and of each subject. */
  readonly #erasures = new Map<string, Position>()
  /** Namespaces that have, or once had, a retention limit. */
  readonly #withRetention = new Set<string>()
  /** The newest command on each key that has a missing body. */
  readonly #newest = new Map<string, Position | undefined>()
  /** Subjects by the ids of their envelopes. */
  readonly #subjects = new Map<string, string>()
  /** Where each envelope with a subject was first put on a log. */
  readonly #envelopes = new Map<string, Position>()
  /** Subjects that the open batch erases. Trails are read one after the other, and each ends with a batch record. */
  readonly #erasedInBatch = new Set<string>()
  /** The erasures that restores have listed, whose values were not restored. */
  readonly #listed: { generation: number; names: ReadonlySet<string>; subjects: ReadonlySet<string> }[] = []

  /** Generation of the last bundle. */
  #generation = 0

  /**
   * @param generation - the generation of the first log that began with these erasures. They apply to all logs before it.
   */
  seeListed(generation: number, { names, subjects }: ListedErasures): void {
    this.#listed.push({
      generation,
      names: new Set(names.map(([namespace, key]) => keyName(namespace, key))),
      subjects: new Set(subjects.map(toHex)),
    })
  }

  /** Records a key event. */
  seeEvent(operation: KeyOperation): void {
    if (operation.type === 'setRetention') this.#withRetention.add(operation.namespace)
    if (operation.type === 'createNamespace' && operation.retention !== undefined)
      this.#withRetention.add(operation.name)
  }

  /** Records the end of a batch. The erasure of a subject covers all envelopes before the end of its batch. */
  seeBatchEnd(leaf: number): void {
    for (const subject of this.#erasedInBatch) {
      const erasure = this.#erasures.get(subject)!
      if (erasure.generation === this.#generation) this.#erasures.set(subject, { ...erasure, leaf })
    }
    this.#erasedInBatch.clear()
  }

  /** @param zeroed - the result of `zeroedCommands`. */
  see(leaf: number, { generation, heads }: CommandBundle, decided: readonly number[], zeroed: readonly number[]): void {
    this.#generation = generation
    for (const command of zeroed) {
      const { namespace, op, key, envelope, args } = heads[command]!
      const expires = args !== undefined && argumentsIn(args)?.expiry !== undefined
      this.#missing.push({
        ...{ generation, leaf, command, namespace },
        canExpire: key === undefined || op === 'delete' || expires || decided[command] !== verdicts.applied,
        key: key && keyName(namespace, key),
        envelope: envelope && toHex(envelope),
      })
      const onKey = key && keyName(namespace, key)
      if (onKey !== undefined && !this.#newest.has(onKey)) this.#newest.set(onKey, undefined)
    }
    for (const [command, { op, namespace, key, args, keyset, suite }] of heads.entries()) {
      // A check replaces no value, so it explains no missing body.
      if (suite !== suites.hpkeXwing || decided[command] !== verdicts.applied || op === checkOperation) continue
      const onKey = key && keyName(namespace, key)
      if (onKey !== undefined && (this.isBeforeOlderTrails || this.#newest.has(onKey))) {
        const [before, position] = [this.#newest.get(onKey), { generation, leaf, command }]
        if (before === undefined || isBefore(before, position)) this.#newest.set(onKey, position)
      }
      if (op === envelopeOperation && args !== undefined) {
        const subject = rewrapIn({ args }) === undefined ? decode(keyEnvelope, args).subject : undefined
        if (subject === undefined) continue
        const id = toHex(labelledHash(labels.envelopeId, args))
        this.#subjects.set(id, subjectName(keyset, subject))
        const [before, position] = [this.#envelopes.get(id), { generation, leaf, command }]
        if (before === undefined || isBefore(position, before)) this.#envelopes.set(id, position)
      } else if (op === eraseOperation) {
        const subject = args && argumentsIn(args)?.subject
        const name = key === undefined ? subject && subjectName(keyset, subject) : keyName(namespace, key)
        if (name === undefined) continue
        const before = this.#erasures.get(name)
        const position = { generation, leaf, command }
        if (before === undefined || isBefore(before, position)) this.#erasures.set(name, position)
        if (key === undefined) this.#erasedInBatch.add(name)
      }
    }
  }

  /**
   * Reports what was erased, and what is missing without an erasure.
   * @param lacksTrails - trails that may hold erasures were not read.
   * @returns the number of erased bodies.
   */
  finish(remarks: Remarks, lacksTrails: boolean): number {
    let [erased, expired] = [0, 0]
    for (const missing of this.#missing) {
      const subject = missing.envelope === undefined ? undefined : this.#subjects.get(missing.envelope)
      const added = missing.envelope === undefined ? undefined : this.#envelopes.get(missing.envelope)
      const since = added !== undefined && isBefore(added, missing) ? added : missing
      const isErased =
        this.#isListed(missing, missing.key, undefined) ||
        this.#isListed(since, undefined, subject) ||
        this.#isErasedAfter(missing, missing.key) ||
        this.#isErasedAfter(since, subject)
      const { generation, leaf, command, namespace, canExpire } = missing
      const newest = missing.key === undefined ? undefined : this.#newest.get(missing.key)
      const isReplaced = canExpire || (newest !== undefined && isBefore(missing, newest))
      // No two logs of a cluster have the same generation.
      const where = generation === 0 ? `leaf ${leaf}` : `generation ${generation}, leaf ${leaf}`
      if (isErased) erased++
      else if (this.#withRetention.has(namespace) && isReplaced) expired++
      else if (lacksTrails) {
        const message = `The ciphertext of command ${command} is gone. The trail of another group may hold its erasure.`
        remarks.finding('erased', where, message)
      } else {
        const message = `The ciphertext of command ${command} does not have the digest that its writer signed (it is all zeros, but no erasure is on the log).`
        remarks.problem('ERR_AUDIT_BODY', where, message)
      }
    }
    if (expired > 0) {
      const message = `${expired} old ${expired === 1 ? 'record has' : 'records have'} expired under the retention of a namespace, and could not be checked again.`
      remarks.finding('erased', 'this log', message)
    }
    if (erased > 0) {
      const message = `${erased} ${erased === 1 ? 'record was' : 'records were'} erased and could not be checked again.`
      remarks.finding('erased', 'this log', message)
    }
    return erased
  }

  #isErasedAfter(position: Position, name: string | undefined): boolean {
    const erasure = name === undefined ? undefined : this.#erasures.get(name)
    return erasure !== undefined && isBefore(position, erasure)
  }

  #isListed({ generation }: Position, key: string | undefined, subject: string | undefined): boolean {
    return this.#listed.some(
      (listed) =>
        generation < listed.generation &&
        ((key !== undefined && listed.names.has(key)) ||
          (subject !== undefined && listed.subjects.has(subject.slice(subject.indexOf('/') + 1)))),
    )
  }
}

/** Undefined for arguments of an application's own machine, which may have operations of the same names. */
function argumentsIn(args: Uint8Array): CommandArguments | undefined {
  try {
    return decode(commandArguments, args)
  } catch (error) {
    if (error instanceof DecodeError) return undefined
    throw error
  }
}

const keyName = (namespace: string, key: Uint8Array): string => `${namespace} ${toHex(key)}`
const subjectName = (keyset: Uint8Array, subject: Uint8Array): string => `${toHex(keyset)}/${toHex(subject)}`

const isBefore = (a: Position, b: Position): boolean =>
  (a.generation - b.generation || a.leaf - b.leaf || a.command - b.command) < 0

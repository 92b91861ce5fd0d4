/**
 * Bodies that a trail lacks because they were erased. An erased body is zeros. It is accepted if a later command on the log
 * erased its key, or the subject of its envelope; otherwise it is missing, and that is a problem.
 *
 * An erased envelope takes all bodies under it, also those behind the erasure: of rejected commands, of the rest of the batch
 * (rules 3), and of a group that got the envelope later and was merged with the one that erased it.
 *
 * The erasure may stand in another trail: that of a group which went on from this log, or of a later generation. So all
 * trails of an audit share one of these, and the answer comes at the end.
 */
import { CipherlogError, decode, DecodeError, toHex } from '@cipherlog/core'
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
import { type Remarks } from './report.ts'

interface Place {
  readonly generation: number
  readonly leaf: number
  readonly command: number
}

interface MissingBody extends Place {
  readonly namespace: string
  /** A record without a name, a deletion, a rejected command, or a value that expires: nothing needs to replace it. */
  readonly canFall: boolean
  readonly key: string | undefined
  readonly envelope: string | undefined
}

export class ErasedBodies {
  /** True while a trail is read before those of older generations. Any of its commands may have replaced a missing value. */
  isBeforeOlderTrails = false
  readonly #missing: MissingBody[] = []
  /** The newest erasure of each key and of each subject. */
  readonly #erasures = new Map<string, Place>()
  /** Namespaces that do not keep everything, or did not once. */
  readonly #forgetful = new Set<string>()
  /** The newest command on each key of which a body is missing. */
  readonly #newest = new Map<string, Place | undefined>()
  /** Subjects by the ids of their envelopes. */
  readonly #subjects = new Map<string, string>()
  /** Where each envelope with a subject was first put on a log. */
  readonly #envelopes = new Map<string, Place>()
  /** Subjects that the open batch erases. Trails are read one after the other, and each ends with a batch record. */
  readonly #erasedInBatch = new Set<string>()
  /** What restores have not brought back. */
  readonly #listed: { generation: number; names: ReadonlySet<string>; subjects: ReadonlySet<string> }[] = []

  /** Generation of the last bundle. */
  #generation = 0

  /** @param generation - of the first log that began with these erasures: they are of all logs before it. */
  seeListed(generation: number, { names, subjects }: ListedErasures): void {
    this.#listed.push({
      generation,
      names: new Set(names.map(([namespace, key]) => keyName(namespace, key))),
      subjects: new Set(subjects.map(toHex)),
    })
  }

  /** A key event. */
  seeEvent(operation: KeyOperation): void {
    if (operation.type === 'setRetention') this.#forgetful.add(operation.namespace)
    if (operation.type === 'createNamespace' && operation.retention !== undefined) this.#forgetful.add(operation.name)
  }

  /** A batch record. The erasure of a subject covers all envelopes before the end of its batch. */
  seeBatchEnd(leaf: number): void {
    for (const subject of this.#erasedInBatch) {
      const erasure = this.#erasures.get(subject)!
      if (erasure.generation === this.#generation) this.#erasures.set(subject, { ...erasure, leaf })
    }
    this.#erasedInBatch.clear()
  }

  /** @param zeroed - as `zeroedCommands` says. */
  see(leaf: number, { generation, heads }: CommandBundle, decided: readonly number[], zeroed: readonly number[]): void {
    this.#generation = generation
    for (const command of zeroed) {
      const { namespace, op, key, envelope, args } = heads[command]!
      const expires = args !== undefined && argumentsIn(args)?.expiry !== undefined
      this.#missing.push({
        ...{ generation, leaf, command, namespace },
        canFall: key === undefined || op === 'delete' || expires || decided[command] !== verdicts.applied,
        key: key && keyName(namespace, key),
        envelope: envelope && toHex(envelope),
      })
      const onKey = key && keyName(namespace, key)
      if (onKey !== undefined && !this.#newest.has(onKey)) this.#newest.set(onKey, undefined)
    }
    for (const [command, { op, namespace, key, args, keyset, suite }] of heads.entries()) {
      if (suite !== suites.hpkeXwing || decided[command] !== verdicts.applied) continue
      const onKey = key && keyName(namespace, key)
      if (onKey !== undefined && (this.isBeforeOlderTrails || this.#newest.has(onKey))) {
        const [before, place] = [this.#newest.get(onKey), { generation, leaf, command }]
        if (before === undefined || isBefore(before, place)) this.#newest.set(onKey, place)
      }
      if (op === envelopeOperation && args !== undefined) {
        const subject = rewrapIn({ args }) === undefined ? decode(keyEnvelope, args).subject : undefined
        if (subject === undefined) continue
        const id = toHex(labelledHash(labels.envelopeId, args))
        this.#subjects.set(id, subjectName(keyset, subject))
        const [before, place] = [this.#envelopes.get(id), { generation, leaf, command }]
        if (before === undefined || isBefore(place, before)) this.#envelopes.set(id, place)
      } else if (op === eraseOperation) {
        const subject = args && argumentsIn(args)?.subject
        const name = key === undefined ? subject && subjectName(keyset, subject) : keyName(namespace, key)
        if (name === undefined) continue
        const before = this.#erasures.get(name)
        const place = { generation, leaf, command }
        if (before === undefined || isBefore(before, place)) this.#erasures.set(name, place)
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
    let [erased, fallen] = [0, 0]
    for (const missing of this.#missing) {
      const subject = missing.envelope === undefined ? undefined : this.#subjects.get(missing.envelope)
      const added = missing.envelope === undefined ? undefined : this.#envelopes.get(missing.envelope)
      const since = added !== undefined && isBefore(added, missing) ? added : missing
      const isErased =
        this.#isListed(missing, missing.key, undefined) ||
        this.#isListed(since, undefined, subject) ||
        this.#isErasedAfter(missing, missing.key) ||
        this.#isErasedAfter(since, subject)
      const { generation, leaf, command, namespace, canFall } = missing
      const newest = missing.key === undefined ? undefined : this.#newest.get(missing.key)
      const isReplaced = canFall || (newest !== undefined && isBefore(missing, newest))
      // No two logs of a cluster have the same generation.
      const where = generation === 0 ? `leaf ${leaf}` : `generation ${generation}, leaf ${leaf}`
      if (isErased) erased++
      else if (this.#forgetful.has(namespace) && isReplaced) fallen++
      else if (lacksTrails) {
        const message = `The ciphertext of command ${command} is gone. The trail of another group may hold its erasure.`
        remarks.finding('erased', where, message)
      } else {
        const message = `The ciphertext of command ${command} does not have the digest that its writer signed (it is all zeros, but no erasure is on the log).`
        remarks.attempt(where, () => {
          throw new CipherlogError('ERR_AUDIT_BODY', message)
        })
      }
    }
    if (fallen > 0) {
      const message = `${fallen} old ${fallen === 1 ? 'record has' : 'records have'} fallen out of namespaces that do not keep everything, and could not be checked again.`
      remarks.finding('erased', 'this log', message)
    }
    if (erased > 0) {
      const message = `${erased} ${erased === 1 ? 'record was' : 'records were'} erased and could not be checked again.`
      remarks.finding('erased', 'this log', message)
    }
    return erased
  }

  #isErasedAfter(place: Place, name: string | undefined): boolean {
    const erasure = name === undefined ? undefined : this.#erasures.get(name)
    return erasure !== undefined && isBefore(place, erasure)
  }

  #isListed({ generation }: Place, key: string | undefined, subject: string | undefined): boolean {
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

const isBefore = (a: Place, b: Place): boolean =>
  (a.generation - b.generation || a.leaf - b.leaf || a.command - b.command) < 0

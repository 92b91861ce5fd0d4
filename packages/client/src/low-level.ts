/**
 * Seals, changes, sends and repeats single bundles, for tests, tools and demos of forged, altered and repeated bytes.
 * Applications do not need it.
 *
 * It uses sessions of its own, so it does not delay ordinary commands.
 */
import { refuseUnknownOptions } from '@cipherlog/core'
import { entryKinds, verdictName, type CommandBodies, type CommandHead } from '@cipherlog/format'
import { checkedName, type Value } from '@cipherlog/value/content'
import { withBodies } from './keys/seal-command.ts'
import { callOptionKinds, type CallOptions } from './model/deadline.ts'
import { identityMissing } from './model/errors.ts'
import type { Reader } from './read/reader.ts'
import { eraseBlinded, type BlindedErasures } from './values/erasures.ts'
import { deliver } from './write/delivery.ts'
import type { Done } from './write/done.ts'
import { ClientSession, type SealedBundle, type SealedCommand, type SessionOptions } from './write/session.ts'
import { requireStated } from './write/log-declarations.ts'
import { sealedCommand } from './write/seal-context.ts'
import type { Write } from './write/write.ts'
import type { Writer } from './write/writer.ts'

export type { SealedBundle, SealedCommand } from './write/session.ts'

/** The log's answer to a bundle, with any verdicts. */
export interface BundleAnswer {
  readonly leaf: number
  /** One verdict for each command. 0 means applied. */
  readonly verdicts: readonly number[]
  readonly verdictNames: readonly string[]
  /** The log had already received these bytes, and repeats its first answer. */
  readonly duplicate: boolean
  /** CBOR [applied, signature]. */
  readonly signedAnswer: Uint8Array
}

export interface LowLevelOptions {
  readonly session: SessionOptions | undefined
  readonly reader: Reader
  readonly writer: Writer
}

/** Seals, changes and sends single bundles, for tests and tools. Applications do not need it. */
export class LowLevel {
  readonly #options: LowLevelOptions
  #session: ClientSession | undefined
  /** Signed bytes of the bundles for the session's next sequence. An answer to one uses that sequence up. */
  #sealed = new Set<Uint8Array>()

  constructor(options: LowLevelOptions) {
    this.#options = options
  }

  /** Seals a put. If its key envelope is not on the log yet, the command for the envelope comes first. */
  async sealPut(namespace: string, name: string, value: Value): Promise<SealedCommand[]> {
    const stored = checkedName(name)
    this.#options.writer.safeguards.attributionOf({ namespace }, {})
    const content = this.#options.writer.encodeRecord({ namespace }, stored, value)
    const key = this.#options.reader.names.keyOf(namespace, stored)
    return this.#seal({ place: { namespace, machine: 'kv', op: 'put', key }, content })
  }

  /** Seals an append. If its key envelope is not on the log yet, the command for the envelope comes first. */
  async sealAppend(namespace: string, value: Value): Promise<SealedCommand[]> {
    this.#options.writer.safeguards.attributionOf({ namespace }, {})
    const content = this.#options.writer.encodeRecord({ namespace }, '', value)
    return this.#seal({ place: { namespace, machine: 'log', op: 'append' }, content })
  }

  /** Adds no proof, whatever the namespace requires. */
  async #seal(write: Write): Promise<SealedCommand[]> {
    const { contexts, envelopes, random, safeguards } = this.#options.writer
    const { subject, expiresIn } = safeguards.declarations.get(write.place.namespace) ?? {}
    if ((subject ?? expiresIn) !== undefined)
      throw new TypeError('lowLevel cannot give a record the subject or the expiry of a schema; use put() or append()')
    const context = await contexts.of(write.place)
    const { name } = context.namespace
    requireStated(name, context.proven.registry.declarationOf(name), safeguards.unstatedOf(name, false, {}))
    const contentKey = await envelopes.forSealing(context.identity.client, context.namespace, context.active)
    const command = sealedCommand({ write, context, args: undefined }, contentKey, random)
    const envelope = contentKey.takeCommand()
    return envelope === undefined ? [command] : [envelope, command]
  }

  /** Returns the command with different bodies, and with their digests in its head. */
  replaceBodies({ head }: SealedCommand, bodies: CommandBodies): SealedCommand {
    const { ciphertext: _ciphertext, proof: _proof, wraps: _wraps, ...start }: CommandHead = head
    return withBodies(start, bodies)
  }

  /** Opens the separate session of {@link LowLevel.sealBundle}, unless it is open. That adds a leaf to the log. */
  async openSession(): Promise<void> {
    this.#session ??= await ClientSession.open(this.#sessionOptions())
  }

  /** Signs commands as the next bundle of a separate session, which is opened if necessary. The bundle is not sent. */
  async sealBundle(
    commands: readonly SealedCommand[],
    options: { readonly atomic?: boolean } = {},
  ): Promise<SealedBundle> {
    refuseUnknownOptions('sealBundle', options, { atomic: true })
    await this.openSession()
    await this.#sessionOptions().view.catchUp()
    const bundle = this.#session!.seal(commands, options)
    this.#sealed.add(bundle.signed)
    return bundle
  }

  /**
   * Sends a bundle until it is answered. Sending the same bytes again returns the first answer.
   * @throws RefusedError and others if the bundle is refused. It then has no effect.
   */
  async proposeBundle({ signed, body, heads }: SealedBundle): Promise<BundleAnswer> {
    const proposal = { kind: entryKinds.commandBundle, signed, body, receipt: false }
    const answer = await deliver(proposal, heads.length, this.#sessionOptions())
    // Retries may have sent the bytes twice, so an answer marked as a duplicate can still be the first one to arrive
    // here.
    const isNew = this.#sealed.has(signed) || !answer.duplicate
    if (isNew && this.#session !== undefined) {
      this.#session.nextSequence += heads.length
      this.#sealed = new Set()
    }
    const { leaf, verdicts, duplicate, signedAnswer } = answer
    return { leaf, verdicts, verdictNames: verdicts.map(verdictName), duplicate, signedAnswer }
  }

  /**
   * Erases names, partitions and subjects that are known only in blinded form, such as those that a restore has brought back.
   * @throws as `kv.erase` and `log.eraseSubject`.
   */
  async eraseBlinded(erasures: BlindedErasures, options: CallOptions = {}): Promise<Done[]> {
    refuseUnknownOptions('eraseBlinded', options, callOptionKinds)
    refuseUnknownOptions('eraseBlinded', erasures, {
      names: { namespace: true, key: true },
      subjects: true,
      subjectsInKeysets: { subject: true, keyset: true },
      partitions: { namespace: true, partition: true },
    })
    return eraseBlinded(this.#options.writer, erasures, options)
  }

  #sessionOptions(): SessionOptions {
    if (this.#options.session === undefined) throw identityMissing()
    return this.#options.session
  }
}

/**
 * Puts to a `kv` namespace with a rule (docs/coding/circuits.md). The writer reads the name's value, commits to the new one,
 * and proves that it follows from the old one. Replicas apply the put only if the name still has the old commitment.
 */
import {
  bytesToBigint,
  CipherlogError,
  concatBytes,
  decode,
  encode,
  errorCode,
  Semaphore,
  type Random,
} from '@cipherlog/core'
import { commandArguments, type Condition } from '@cipherlog/format'
import { commitmentSaltBytes, commitTo, decodeCircuitFile, type Opening } from '@cipherlog/format/own-circuit'
import { importCeremonyTransfer } from '#runtime'
import type { ContentKey } from '../keys/envelopes.ts'
import { contextOf, sealContent, startHead, withBodies } from '../keys/seal-command.ts'
import { checkFits, decodeContent } from '../model/content.ts'
import { cancellable } from '../model/deadline.ts'
import { RejectedError } from '../model/errors.ts'
import type { NamedQueue } from '../model/named-queue.ts'
import { isGone, type ProvenPut } from '../read/proven-put.ts'
import type { Reader } from '../read/reader.ts'
import type { LazyProver } from '../sums/prover.ts'
import { readWithDeadline } from '../transport/read-retries.ts'
import type { Done } from '../write/done.ts'
import type { SealContext, Write, WriteTarget } from '../write/seal-context.ts'
import type { SealedCommand } from '../write/session.ts'
import type { AtomicWrite } from './atomic.ts'

/** The maximum number of proofs for one put. Each retry means that another write was applied in between. */
export const provenAttemptsMax = 20

/** Puts that are read and proven at once: more than a prover has threads, and fewer than its queue holds. */
const provenAtOnceMax = 32

/** A proof of 128 bytes travels beside the value. */
const proofBytes = 128

export interface ProvenPutsOptions {
  readonly reader: Reader
  readonly prover: LazyProver
  readonly random: Random
}

export class ProvenPuts {
  readonly #options: ProvenPutsOptions
  readonly #semaphore = new Semaphore(provenAtOnceMax)

  constructor(options: ProvenPutsOptions) {
    this.#options = options
  }

  /**
   * @throws CipherlogError `ERR_RULE_BROKEN`, `ERR_RULE_ERASED`, `ERR_PROVER_MISSING`, `ERR_PROVE_*`; `ERR_REJECTED_CHANGED` if
   *   the write's condition does not hold; RangeError if the value expires or is too large; as `Kv.get`.
   */
  seal(write: Write, context: SealContext, contentKey: ContentKey): Promise<SealedCommand> {
    return this.#semaphore
      .take(() => this.#seal(write, context, contentKey))
      .catch((error: unknown) => {
        if (!(error instanceof CipherlogError) || error.code !== 'ERR_RULE_BROKEN') throw error
        const { name } = write.target.hides!
        const message = `The value of ${JSON.stringify(name)} was not written. ${error.message}`
        throw new CipherlogError(error.code, message, { details: { ...error.details, name } })
      })
  }

  async #seal(
    { target, content, args: given }: Write,
    { identity: { client }, proven: { registry }, namespace, active }: SealContext,
    { key: contentKey, envelope }: ContentKey,
  ): Promise<SealedCommand> {
    const { reader, random } = this.#options
    const { id: circuit, verificationKey, rule } = registry.circuit(namespace.circuit!)!
    const others = given === undefined ? {} : decode(commandArguments, given)
    if (others.expiry !== undefined) {
      throw new RangeError(
        `values of ${namespace.name} cannot expire, because the rule of ${circuit} would then see a new name; delete them instead`,
      )
    }
    const salt = random.bytes(commitmentSaltBytes)
    const salted = concatBytes(salt, content)
    checkFits(salted, registry.genesis.limits.bodiesBytesMax - proofBytes)
    const old = await this.#replacedBy(target, others.condition)
    // The decoded content is what readers will see, whatever the caller has done with its object since.
    const value = commitTo(decodeContent(content).value, rule!.fields, bytesToBigint(salt))

    const transition = { commitment: value.commitment, previous: old?.commitment }
    const args = encode(commandArguments, { ...others, transition })
    const { op, key, deadline } = target
    const head = startHead({ namespace, op, keyEpoch: active.keyEpoch, random, key, envelope, circuit, args })
    const { cluster } = registry
    const { bodies } = sealContent({ cluster, client, head, contentKey, content: salted, random })
    const context = contextOf(cluster, client, head)
    const witness = { circuit, verificationKey, context, parameter: namespace.parameter ?? 0, value, old }
    const file = async () => {
      const { ceremonyFile } = await importCeremonyTransfer()
      return decodeCircuitFile(await ceremonyFile(reader.context.replicas.nodeRoutes, rule!.file, 'circuits register'))
    }
    const proof = await cancellable(deadline, async (signal) => {
      const prover = await this.#options.prover.get()
      if (prover.proveTransition !== undefined) return prover.proveTransition(witness, { signal, file })
      const message = `The prover cannot prove the circuit ${circuit}; use @cipherlog/prover of this version.`
      throw new CipherlogError('ERR_PROVER_MISSING', message)
    })
    return withBodies(head, { ...bodies, proof })
  }

  /** The value that a put replaces; undefined if the name is new. */
  #replacedBy({ namespace, hides, deadline }: WriteTarget, condition?: Condition): Promise<Opening | undefined> {
    const { reader } = this.#options
    const { name, partition } = hides!
    return readWithDeadline(reader.context.replicas, { signal: deadline?.signal }, async () => {
      const newest = await reader.newest({ namespace, partition }, name, { linearizable: true, replicas: 'one' })
      const put = newest === undefined || isGone(newest.put) ? undefined : newest.put
      // The rule would be checked against a value that the caller did not mean.
      if (condition !== undefined && !this.#holds(condition, put)) throw changed(name)
      if (newest === undefined) return undefined
      let old: Opening | undefined
      if (put !== undefined) await newest.reader.openUnlessErased(put, (opening) => (old = opening))
      if (old !== undefined) return old
      throw new CipherlogError(
        'ERR_RULE_ERASED',
        `The value of ${JSON.stringify(name)} was erased, so no new value can be proven from it; delete the name to begin it anew.`,
        { details: { name } },
      )
    })
  }

  #holds({ position }: Condition, put: ProvenPut | undefined): boolean {
    if (position === undefined || put === undefined) return position === put
    const { generation } = this.#options.reader.context.view.logs.named(put.origin)!
    return position.generation === generation && position.leaf === put.leaf && position.command === put.command
  }
}

/**
 * Sends a put or a deletion after the earlier ones of its name, because each proof starts from the value before it. A put
 * without a condition is proven again if another client was faster.
 */
export function writeInChain(queue: NamedQueue, write: AtomicWrite, send: () => Promise<Done>): Promise<Done> {
  const { namespace, partition, place, args } = write
  return queue.run(JSON.stringify(['chain', namespace, partition, place.hides!.name]), async () => {
    for (let attempt = 1; ; attempt++) {
      try {
        return await send()
      } catch (error) {
        const needsResealing = error instanceof RejectedError && errorCode(error) === 'ERR_REJECTED_CHANGED'
        if (!needsResealing || args?.condition !== undefined || attempt === provenAttemptsMax) throw error
      }
    }
  })
}

function changed(name: string): CipherlogError {
  return new CipherlogError(
    'ERR_REJECTED_CHANGED',
    `The put of ${JSON.stringify(name)} was not sent: the name already exists (ifAbsent), or its value has changed (ifPosition). Read the name again, then write.`,
    { details: { name } },
  )
}

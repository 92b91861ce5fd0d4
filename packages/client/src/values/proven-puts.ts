/**
 * Puts to a `kv` namespace with a rule (docs/coding/circuits.md). The writer reads the name's value, commits to the new one,
 * and proves that it follows from the old one. Replicas apply the put only if the name still has the old commitment.
 */
import { bytesToBigint, CipherlogError, concatBytes, decode, encode, Semaphore, type Random } from '@cipherlog/core'
import { commandArguments, type Condition } from '@cipherlog/format'
import { commitmentSaltBytes, commitTo, decodeCircuitFile, type Opening } from '@cipherlog/format/own-circuit'
import { checkFits, decodeContent } from '@cipherlog/value/content'
import { importCeremonyTransfer } from '#runtime'
import type { ContentKey } from '../keys/envelopes.ts'
import { contextOf, sealContent, startHead, newValueFormat as valueFormat, withBodies } from '../keys/seal-command.ts'
import { cancellable, type Deadline } from '../model/deadline.ts'
import { isGone, type ProvenPut } from '../read/proven-put.ts'
import type { Reader } from '../read/reader.ts'
import type { LazyProver } from '../sums/prover.ts'
import { readWithDeadline } from '../transport/read-retries.ts'
import type { ResolvedWrite, WriteTarget } from '../write/write.ts'
import type { SealedCommand } from '../write/session.ts'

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
  seal(put: ResolvedWrite, contentKey: ContentKey, deadline: Deadline | undefined): Promise<SealedCommand> {
    return this.#semaphore
      .take(() => this.#seal(put, contentKey, deadline))
      .catch((error: unknown) => {
        if (!(error instanceof CipherlogError) || error.code !== 'ERR_RULE_BROKEN') throw error
        const { name } = put.write.place.hides!
        const message = `The value of ${JSON.stringify(name)} was not written. ${error.message}`
        throw new CipherlogError(error.code, message, { details: { ...error.details, name } })
      })
  }

  async #seal(
    { write, context: sealContext, args: given }: ResolvedWrite,
    { key: contentKey, envelope }: ContentKey,
    deadline: Deadline | undefined,
  ): Promise<SealedCommand> {
    const { identity, proven, namespace, active } = sealContext
    const [{ client }, { registry }] = [identity, proven]
    const [target, content] = [write.place, write.content!]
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
    checkFits(salted, registry.genesis.limits.bodiesBytesMax - proofBytes, valueFormat)
    const old = await this.#replacedBy(target, others.condition, deadline)
    // The decoded content is what readers will see, whatever the caller has done with its object since.
    const value = commitTo(decodeContent(content).value, rule!.fields, bytesToBigint(salt))

    const transition = { commitment: value.commitment, previous: old?.commitment }
    const args = encode(commandArguments, { ...others, transition })
    const { op, key } = target
    const head = startHead({
      namespace,
      op,
      keyEpoch: active.keyEpoch,
      random,
      key,
      envelope,
      circuit,
      args,
      valueFormat,
    })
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
  #replacedBy(
    { namespace, hides }: WriteTarget,
    condition: Condition | undefined,
    deadline: Deadline | undefined,
  ): Promise<Opening | undefined> {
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
        `The value of ${JSON.stringify(name)} was erased, so no new value can be proven from it; delete the name, and then write it again.`,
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

function changed(name: string): CipherlogError {
  return new CipherlogError(
    'ERR_REJECTED_CHANGED',
    `The put of ${JSON.stringify(name)} was not sent: the name already exists (ifAbsent), or its value has changed (ifPosition). Read the name again, then write.`,
    { details: { name } },
  )
}

/**
 * The prover, an optional package under another licence. It is loaded when the first amount is proven. An application
 * can pass in its own, to share its threads or to use other artifacts.
 */
import { CipherlogError } from '@cipherlog/core'
import type { CircuitFile, Opening } from '@cipherlog/format/own-circuit'
import { importProver } from '#runtime'

/** Proves that a sealed amount is in range. `@cipherlog/prover` implements it. */
export interface AmountProver {
  proveSealedAmount(
    witness: {
      readonly bits: 16 | 32
      readonly amount: bigint
      readonly randomness: bigint
      readonly publicKey: Uint8Array
      readonly ciphertext: Uint8Array
      readonly context: Uint8Array
      readonly verificationKey?: Uint8Array | undefined
    },
    options?: {
      readonly onProgress?: ((stage: ProveStage) => void) | undefined
      readonly signal?: AbortSignal | undefined
      /** Returns the file of the ceremony that created the cluster's proving keys. */
      readonly ceremony?: (() => Promise<Uint8Array>) | undefined
    },
  ): Promise<Uint8Array>
  /**
   * Proves that a put follows the rule of an application's circuit. Only namespaces with such a circuit need it.
   * @throws CipherlogError `ERR_RULE_BROKEN`
   */
  proveTransition?(
    witness: {
      readonly circuit: string
      readonly verificationKey: Uint8Array
      /** The command's context, 32 bytes. */
      readonly context: Uint8Array
      readonly parameter: number
      readonly value: Opening
      /** Undefined if the name has no value. */
      readonly old: Opening | undefined
    },
    options: {
      readonly signal?: AbortSignal | undefined
      /** Returns the circuit's file, after checking its hash. */
      readonly file: () => Promise<Pick<CircuitFile, 'source' | 'witnessProgram' | 'provingKey'>>
    },
  ): Promise<Uint8Array>
  close(): Promise<void>
}

export type ProveStage = 'queued' | 'witness' | 'proving' | 'checked'

/** Whatever is installed as `@cipherlog/prover`. */
export interface ProverPackage {
  readonly createProver?: () => AmountProver
}

/** Creates a prover on first use. Closes it only if it was created here. */
export class LazyProver {
  readonly #given: AmountProver | undefined
  readonly #importPackage: () => Promise<ProverPackage>
  #own: Promise<AmountProver> | undefined

  constructor(given: AmountProver | undefined, importPackage: () => Promise<ProverPackage> = importProver) {
    this.#given = given
    this.#importPackage = importPackage
  }

  /** @throws CipherlogError `ERR_PROVER_MISSING` if the package is not installed. */
  get(): Promise<AmountProver> {
    if (this.#given !== undefined) return Promise.resolve(this.#given)
    if (this.#own === undefined) {
      this.#own = load(this.#importPackage)
      this.#own.catch(() => (this.#own = undefined))
    }
    return this.#own
  }

  async close(): Promise<void> {
    await (await this.#own?.catch(() => undefined))?.close()
  }
}

async function load(importPackage: () => Promise<ProverPackage>): Promise<AmountProver> {
  const { createProver } = await importPackage().catch((cause: NodeJS.ErrnoException) => {
    if (cause.code !== 'ERR_MODULE_NOT_FOUND') throw cause
    throw new CipherlogError(
      'ERR_PROVER_MISSING',
      'This write needs a Groth16 proof: install @cipherlog/prover (GPL-3.0-or-later) beside this package.',
      { cause },
    )
  })
  if (createProver !== undefined) return createProver()
  throw new CipherlogError(
    'ERR_PROVER_MISSING',
    'Another package is installed as @cipherlog/prover: without a full commit hash, npm installs the ' +
      'wrong folder of a git URL. Uninstall it, and install it as docs/coding/install.md describes.',
  )
}

/**
 * The part of BFV that needs secrets or hides values (suites 3 to 5): vectors of n signed slots.
 *
 * If a reader opens a crafted contribution and shows the result, its writer can learn the secret key. So open only sums
 * that are proven against a cosigned checkpoint, check all n slots against the slice's bound, and never show the slots
 * to writers. Each call deletes the SEAL objects that it makes, because the library has no finalizers.
 */
import { CipherlogError, plainBytes } from '@cipherlog/core'
import type { ClassHandle, MainModule } from 'node-seal'
import { createSealContext, sealErrorText } from '../evaluate/bfv/context.ts'
import {
  type BfvSuiteNumber,
  bfvSuites,
  inspectBfvCiphertext,
  inspectBfvPublicKey,
  keySwitchParts,
} from '../evaluate/bfv/index.ts'
import { sealHeaderBytes } from '../evaluate/bfv/suites.ts'

export interface BfvKeyPair {
  /** SEAL's encoding, uncompressed. */
  readonly secretKey: Uint8Array
  /** SEAL's encoding, uncompressed; `bfvSuites[suite].publicKeyBytes`. */
  readonly publicKey: Uint8Array
}

export interface OpenedVector {
  readonly slots: BigInt64Array
  readonly noiseBudget: number
}

export interface BfvClient {
  readonly suite: BfvSuiteNumber
  /** A new key pair. SEAL takes its randomness from the platform. */
  generateKey(): BfvKeyPair
  /**
   * Encrypts up to n signed values. The remaining slots are 0.
   * @returns `bfvSuites[suite].ciphertextBytes` bytes that pass the gate.
   * @throws RangeError on too many values, or on one that is not an integer or is outside ±(t − 1)/2, because SEAL would
   *   wrap it; {@link VerificationError} `ERR_GATE_*` on a bad public key.
   */
  encrypt(input: { readonly publicKey: Uint8Array; readonly values: readonly number[] | BigInt64Array }): Uint8Array
  /**
   * Decrypts all n slots.
   * @throws {@link VerificationError} `ERR_GATE_*` if the ciphertext does not pass the gate, as a transparent sum;
   *   {@link CipherlogError} `ERR_BFV_FAILED` if SEAL does not accept the secret key.
   */
  decrypt(input: { readonly secretKey: Uint8Array; readonly ciphertext: Uint8Array }): BigInt64Array
  /**
   * Opens several sums, which costs half as much as one by one. `noiseBudget` has the bits of noise that each can still
   * take before it opens to something else. Keep it from writers: the budget of a crafted ciphertext leaks information
   * about the key. Throws as {@link BfvClient.decrypt}.
   */
  openEach(input: { readonly secretKey: Uint8Array; readonly ciphertexts: readonly Uint8Array[] }): OpenedVector[]
  /**
   * A key-switching key that moves sums from one secret key to another. It may be public. But anyone who has the newer
   * secret key can compute the older one from it, so publish it only if the readers of the newer one may read the older
   * one too.
   * @throws RangeError if the suite has no special prime (bfv-2048), or on a key of another length.
   */
  makeKeySwitch(input: { readonly from: Uint8Array; readonly to: Uint8Array }): Uint8Array
}

let instance: Promise<MainModule> | undefined
const clients = new Map<BfvSuiteNumber, Promise<BfvClient>>()

/** The thread's client for a suite. It is made once, which takes about 20 ms. */
export function loadBfvClient(suite: BfvSuiteNumber): Promise<BfvClient> {
  let client = clients.get(suite)
  if (client === undefined) {
    // Imported late, because most programs use no vectors.
    instance ??= import('node-seal').then(({ default: initializeSeal }) => initializeSeal()).catch(failLoad)
    client = instance.then((seal) => createClient(seal, suite))
    clients.set(suite, client)
    // A failure may pass, such as a lack of memory or a lost download.
    instance.catch(() => (instance = undefined))
    client.catch(() => clients.delete(suite))
  }
  return client
}

function createClient(seal: MainModule, suite: BfvSuiteNumber): BfvClient {
  const { name, n, t, specialModulus } = bfvSuites[suite]
  const context = createSealContext(seal, bfvSuites[suite])
  const encoder = new seal.BatchEncoder(context)
  const none = seal.ComprModeType.none
  const slotMax = (t - 1) / 2

  /**
   * Runs `work` with a function that registers SEAL objects, and deletes them all. SEAL's exceptions become
   * `ERR_BFV_FAILED`.
   */
  function withHandles<T>(work: (keep: <H extends ClassHandle>(handle: H) => H) => T): T {
    const handles: ClassHandle[] = []
    try {
      return work((handle) => {
        handles.push(handle)
        return handle
      })
    } catch (thrown) {
      if (thrown instanceof Error) throw thrown
      throw new CipherlogError(
        'ERR_BFV_FAILED',
        `SEAL failed under ${name}; check that the key is one of this suite.`,
        {
          details: { seal: sealErrorText(thrown) },
        },
      )
    } finally {
      for (const handle of handles) handle.delete()
    }
  }

  /** @param see - called with the slots of each sum, before the next is opened. */
  function open<T>(
    { secretKey: secretKeyBytes, ciphertexts }: Parameters<BfvClient['openEach']>[0],
    see: (slots: BigInt64Array, noiseBudget: () => number) => T,
  ): T[] {
    for (const bytes of ciphertexts) inspectBfvCiphertext(suite, bytes)
    return withHandles((keep) => {
      const secretKey = keep(new seal.SecretKey())
      secretKey.loadFromArray(context, plainBytes(secretKeyBytes))
      const decryptor = keep(new seal.Decryptor(context, secretKey))
      const [ciphertext, plaintext] = [keep(new seal.Ciphertext()), keep(new seal.Plaintext())]
      return ciphertexts.map((bytes) => {
        ciphertext.loadFromArray(context, plainBytes(bytes))
        decryptor.decrypt(ciphertext, plaintext)
        const slots = new BigInt64Array(encoder.decodeBigInt64(plaintext) as BigInt64Array)
        return see(slots, () => decryptor.invariantNoiseBudget(ciphertext))
      })
    })
  }

  return {
    suite,
    generateKey: () =>
      withHandles((keep) => {
        const generator = keep(new seal.KeyGenerator(context))
        const secretKey = keep(generator.secretKey())
        const publicKey = keep(generator.createPublicKey())
        return { secretKey: copyOf(secretKey.saveToArray(none)), publicKey: copyOf(publicKey.saveToArray(none)) }
      }),

    encrypt({ publicKey: publicKeyBytes, values }) {
      inspectBfvPublicKey(suite, publicKeyBytes)
      if (values.length > n) throw new RangeError(`${name} has ${n} slots, not ${values.length}`)
      const slots = new BigInt64Array(n)
      for (let i = 0; i < values.length; i++) {
        const value = Number(values[i])
        if (!Number.isInteger(value) || value < -slotMax || value > slotMax)
          throw new RangeError(`a slot of ${name} holds integers from -${slotMax} to ${slotMax}`)
        slots[i] = BigInt(value)
      }
      const bytes = withHandles((keep) => {
        const publicKey = keep(new seal.PublicKey())
        publicKey.loadFromArray(context, plainBytes(publicKeyBytes))
        const encryptor = keep(new seal.Encryptor(context, publicKey))
        const plaintext = keep(new seal.Plaintext())
        encoder.encode(slots, plaintext)
        const ciphertext = keep(new seal.Ciphertext())
        encryptor.encrypt(plaintext, ciphertext)
        return copyOf(ciphertext.saveToArray(none))
      })
      inspectBfvCiphertext(suite, bytes)
      return bytes
    },

    decrypt: ({ secretKey, ciphertext }) => open({ secretKey, ciphertexts: [ciphertext] }, (slots) => slots)[0]!,
    openEach: (input) => open(input, (slots, noiseBudget) => ({ slots, noiseBudget: noiseBudget() })),

    makeKeySwitch({ from, to }) {
      if (specialModulus === undefined) throw new RangeError(`sums of ${name} cannot be moved to another key`)
      // The template is made for this key alone and never leaves memory: together with the result, it would reveal both
      // keys.
      const template = withHandles((keep) => {
        const secretKey = keep(new seal.SecretKey())
        secretKey.loadFromArray(context, plainBytes(to))
        const generator = keep(new seal.KeyGenerator(context, secretKey))
        return copyOf(keep(generator.createRelinKeys()).saveToArray(none))
      })
      return keySwitchFrom(suite, template, { from, to })
    },
  }
}

/** A copy in memory that the library does not own. */
function copyOf(saved: unknown): Uint8Array {
  return new Uint8Array(saved as Uint8Array)
}

/**
 * Makes a key-switching key (docs/reference/protocol.md "Rekey"). SEAL can only make the key that switches from s′² to s′,
 * for multiplications. This function rewrites that key so that it switches from the older key s instead.
 *
 * Part i holds P·s′² under data modulus i, where P is the special prime, in NTT form. So P·(s − s′²) is added to it, value
 * by value.
 * @param template - relinearisation keys of `to`, which are changed in place. Nobody else may see them.
 * @param secrets - SEAL's encodings.
 * @throws RangeError on a key of another length.
 */
export function keySwitchFrom(
  suite: BfvSuiteNumber,
  template: Uint8Array,
  secrets: { readonly from: Uint8Array; readonly to: Uint8Array },
): Uint8Array {
  const { name, n, moduli, dataModuli, specialModulus } = bfvSuites[suite]
  const [from, to] = [secrets.from, secrets.to].map((secret) => {
    const start = secret.length - 8 * moduli.length * n
    if (start < 0) throw new RangeError(`a secret key of ${name} is longer than ${secret.length} bytes`)
    return new DataView(secret.buffer, secret.byteOffset + start)
  })
  for (const [i, part] of keySwitchParts(suite, template).entries()) {
    const modulus = dataModuli[i]!
    const view = new DataView(part.buffer, part.byteOffset + sealHeaderBytes)
    for (let at = 8 * i * n; at < 8 * (i + 1) * n; at += 8) {
      const [before, after] = [from!.getBigUint64(at, true), to!.getBigUint64(at, true)]
      const change = specialModulus! * (before - after * after)
      const value = (view.getBigUint64(at, true) + change) % modulus
      view.setBigUint64(at, value < 0n ? value + modulus : value, true)
    }
  }
  return template
}

function failLoad(cause: unknown): never {
  const message = `The WebAssembly for vectors and statistics has failed to load (${String(cause)}). The next call tries again. If you bundle a checkout instead of the package, mark node-seal as external.`
  throw new CipherlogError('ERR_WASM_LOAD', message, { cause })
}

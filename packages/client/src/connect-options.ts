/** The options with which a program connects to a cluster. */
import type { Clock, Random, TimedClock, Warning } from '@cipherlog/core'
import { trustPolicy, type TrustPolicy } from '@cipherlog/format'
import type { OptionKinds } from '@cipherlog/value/arguments'
import { checkedIdentity, type Identity } from './keys/identity.ts'
import type { Keyring } from './keys/keyring.ts'
import type { MissingKey } from './keys/sole-reader.ts'
import { callOptionKinds } from './model/deadline.ts'
import type { TlsTrust } from './node/http2-session.ts'
import type { AmountProver } from './sums/prover.ts'
import type { ConnectionEvent } from './transport/connection-events.ts'
import type { Dial } from './transport/connection.ts'
import { checkEarly } from './trust/early/early-reads.ts'
import type { KeyAge } from './trust/key-ages.ts'
import type { BundleStore } from './trust/stored-leaves.ts'
import type { ClientMemory } from './trust/trusted-state.ts'

/** Options of {@link Cipherlog.connect}. */
export interface ConnectOptions {
  /** Addresses of replicas, as `https://host:port`. One is enough to discover the others. */
  readonly endpoints: readonly string[]
  /** The client's root of trust. `decodeTrustPolicy` reads it from the bytes of its file. */
  readonly trustPolicy: TrustPolicy
  /**
   * The client that signs writes. Default: the only client of this cluster in the keyring. Without an identity, the log
   * is read-only.
   */
  readonly identity?: Identity | undefined
  /** The keys that open values and blind names. Default: an empty keyring in memory. */
  readonly keyring?: Keyring | undefined
  /**
   * Stores verified checkpoints and positions, so that this client never accepts an older state. Default: `inMemory()`.
   * `fileMemory(path)` survives a restart.
   */
  readonly memory?: ClientMemory | undefined
  /**
   * The maximum age of a quorum's newest cosignatures when a write is sealed, in milliseconds. Default: 60,000. If the
   * trust policy requires outside witnesses, ten minutes are accepted, so that a short outage of theirs does not block
   * writes.
   */
  readonly registryMaxAgeMs?: number | undefined
  /** How long a write is retried with the same bytes until the log answers, in milliseconds. Default: 60,000, and longer on a slow line. */
  readonly proposeMsMax?: number | undefined
  /** How long a read is retried on one replica after another, in milliseconds. Default: 15,000, and longer on a slow line. */
  readonly readMsMax?: number | undefined
  /**
   * The memory for verified bundles of each log, in bytes. Once it is full, the roots of further bundles take at most as much
   * again. Default: 32 MiB, which holds the bundles of about 180,000 values, and 32,768 roots. Pages of appends keep their
   * bundles in as much memory again.
   */
  readonly bundleCacheBytesMax?: number | undefined
  /** Keeps all verified bundles, for a handle that lists more values than its cache holds. Each read takes one more request. */
  readonly bundleStore?: BundleStore | undefined
  /** Is called with the size of each value before it is opened. If it throws, the read fails, so a server can bound its memory. */
  readonly admitValue?: ((bytes: number) => void) | undefined
  /**
   * With `quorum`, gets and lists do not wait for the checkpoint of a new value: see the option `early` of `get`. With false,
   * even the reads of updates and transactions wait for it. Default: only those reads are early.
   */
  readonly early?: 'quorum' | false | undefined
  /** The timeout for connecting, in milliseconds. It does not apply to later calls. */
  readonly timeoutMs?: number | undefined
  /** Cancels connecting. */
  readonly signal?: AbortSignal | undefined
  /**
   * How replicas are authenticated. The default, `{ kind: 'pinned' }`, accepts the TLS keys that operators have listed
   * on the log. Use `{ kind: 'ca' }` for clusters with certificates from a CA. Verification never depends on this
   * option. It only decides whether an eavesdropper can see names of namespaces, sizes and times. A browser always
   * uses its own CAs.
   */
  readonly tls?: TlsTrust | undefined
  /**
   * Called when the connection to the cluster is lost or restored, or the leader changes. An idle client notices none
   * of this.
   */
  readonly onConnection?: ((event: ConnectionEvent) => void) | undefined
  /**
   * Called when a key that this client may write under is due for rotation, then every hour until it is rotated, and
   * when the log stops accepting writes under it. An application that is both operator and reader can call
   * `operator.rotateDueKeys(…)`.
   */
  readonly onKeyDue?: ((key: KeyAge) => void) | undefined
  /**
   * Called once for a key version when this client writes under it, is its only reader, and lacks its secret. Another copy
   * of the keyring has then rotated the key, and only that copy can read the values. Default: prints a warning.
   */
  readonly onKeyMissing?: ((key: MissingKey) => void) | undefined
  /** Is told of likely mistakes, such as a put that drops a subject, once for each cause. Default: a warning of the process. */
  readonly onWarning?: ((warning: Warning) => void) | undefined
  /**
   * Creates Groth16 proofs, as counters with the circuits `sealed-amount-*` need them. Default: one thread of
   * `@cipherlog/prover`, which runs from the first such proof until `close`.
   */
  readonly prover?: AmountProver | undefined
  /**
   * The number of worker threads that prove amounts for the circuits `range-*`, up to 64. They start when they are needed.
   * Default: 0, which proves in the calling thread and blocks it for each proof.
   */
  readonly proofThreads?: number | undefined
  /** Replaces the default transport: HTTP/2 over TLS, or `fetch` in a browser. */
  readonly dial?: Dial | undefined
  /**
   * Default: the system clock. A clock without `after` uses the system's timers. With `after`, the handle learns of new replicas only
   * during its calls.
   */
  readonly clock?: (Clock & Partial<TimedClock>) | undefined
  readonly random?: Random | undefined
}

/** Options of {@link Cipherlog.open}. Each overrides the value from the folder. */
export interface OpenOptions extends Partial<Omit<ConnectOptions, 'trustPolicy' | 'keyring' | 'identity'>> {
  /** The passphrase of the keyring. Default: the environment variable `CIPHERLOG_PASSPHRASE`. */
  readonly passphrase?: string | undefined
  /** A file whose first line is the passphrase, such as a mounted secret. It is read if `passphrase` is not given. */
  readonly passphraseFile?: string | undefined
}

/** Options of {@link Cipherlog.fromSecret}. Each overrides the value from the secret. */
export type SecretOptions = Omit<OpenOptions, 'passphrase' | 'passphraseFile'>

export const secretOptionKinds: OptionKinds<SecretOptions> = {
  ...callOptionKinds,
  endpoints: ['Array'],
  memory: ['object'],
  registryMaxAgeMs: ['number'],
  proposeMsMax: ['number'],
  readMsMax: ['number'],
  early: ['string', 'boolean'],
  bundleCacheBytesMax: ['number'],
  bundleStore: ['object'],
  admitValue: ['function'],
  tls: ['object'],
  onConnection: ['function'],
  onKeyDue: ['function'],
  onKeyMissing: ['function'],
  onWarning: ['function'],
  prover: ['object'],
  proofThreads: ['number'],
  dial: ['function'],
  clock: ['object'],
  random: ['object'],
}

export const openOptionKinds: OptionKinds<OpenOptions> = {
  ...secretOptionKinds,
  passphrase: ['string'],
  passphraseFile: ['string'],
}

export const connectOptionKinds: OptionKinds<ConnectOptions> = {
  ...secretOptionKinds,
  trustPolicy: ['object'],
  identity: ['object'],
  keyring: ['object'],
}

/** The options that say whom a client trusts, with their fields. */
export const trustOptions = { trustPolicy, tls: { kind: true, ca: true } } as const

/** Checks the required options, for callers without a compiler. @throws TypeError, RangeError */
export function checkConnectOptions(options: Partial<ConnectOptions> = {}): void {
  const { endpoints, trustPolicy, identity } = options
  if (!Array.isArray(endpoints)) {
    throw new TypeError('endpoints must be a list of addresses, such as ["https://127.0.0.1:7101"]')
  }
  if (!Array.isArray(trustPolicy?.witnesses)) {
    throw new TypeError(
      'trustPolicy must be the result of decodeTrustPolicy() for the bytes of trust-policy.cbor; Cipherlog.open(folder) reads that file itself',
    )
  }
  for (const name of ['registryMaxAgeMs', 'proposeMsMax', 'readMsMax'] as const) {
    const ms = options[name]
    // Not `ms <= 0`: NaN is to be refused too.
    if (ms !== undefined && !(ms > 0)) throw new RangeError(`${name} must be a number of milliseconds above 0`)
  }
  if (!((options.bundleCacheBytesMax ?? 0) >= 0))
    throw new RangeError('bundleCacheBytesMax must be a number of bytes, 0 or above')
  checkEarly(options.early)
  if (identity !== undefined) checkedIdentity(identity)
}

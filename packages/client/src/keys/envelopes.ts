/**
 * Key sessions (docs/reference/protocol.md "Envelopes"): one content key for each keyset and epoch. It is encrypted for
 * every reader, and its envelope is put on the log before its first use. This file also finds the content key of an
 * envelope by its id.
 *
 * Invariants: a content key enters the keyring only once its envelope is applied. A key from a wrap must fit the
 * envelope's commitment, so that all readers open the same plaintexts. An envelope with a subject is put on one log only:
 * another group would not know that it was erased, and a merge would erase what that group has under it.
 */
import {
  BoundedCache,
  CipherlogError,
  emptyBytes,
  encode,
  equalBytes,
  errorCode,
  PolicyError,
  Semaphore,
  sleep,
  toHex,
  utf8,
  VerificationError,
  type Random,
} from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { commitContentKey, generateReaderKey, openFromSender, readerKeyId, sealToReader } from '@cipherlog/crypto/seal'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import {
  keyEnvelope,
  wrapInfo,
  wraps as wrapsCodec,
  type CommandHead,
  type KeyEnvelope,
  type KeyVersion,
  type NamespaceDefinition,
  type Wrap,
} from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { withDeadline } from '../model/deadline.ts'
import { keyMissing, noResult } from '../model/errors.ts'
import { isProblemOfValue } from '../model/value-problems.ts'
import { keyringsOfSecrets } from './client-secret.ts'
import { EnvelopeFetcher, envelopeIdOf, type FetchedEnvelope } from './envelope-fetcher.ts'
import { secretOfVersion } from './key-shares.ts'
import type { Keyring } from './keyring.ts'
import type { ActiveVersion } from '../trust/namespaces.ts'
import type { LogView } from '../trust/log-view.ts'
import type { OpenLog } from '../trust/logs.ts'
import type { ProvenView } from '../trust/registry-view.ts'
import type { Replicas } from '../transport/replicas.ts'
import { envelopeCommand } from './seal-command.ts'
import type { SealedCommand } from '../write/session.ts'

/** The maximum number of opened envelopes in memory. */
const openedMax = 65_536
/** Content keys for sealing that stay in memory. A subject whose key has left gets a new envelope when it is written again. */
const sealingMax = 65_536
/** Envelopes that are opened in one turn of the event loop. Without native ML-KEM, each takes about 6 ms. */
const unwrapsPerTurnMax = 32
/** Writes wait in order behind each search for an envelope. A handle that writes more subjects than this makes new envelopes. */
const subjectSearchesMax = 32
/** After this time, a write makes a new envelope instead. */
const searchMsMax = 5_000

/** A content key to seal under. */
export interface ContentKey {
  /** Envelope id, 32 bytes. */
  readonly envelope: Uint8Array
  readonly key: Uint8Array
  /** The blinded subject, if there is one. */
  readonly subject: Uint8Array | undefined
  /** With a subject: the only log that gets the envelope. */
  readonly log?: OpenLog | undefined
  /** With groups: another connection has put the envelope on this log. The other logs may still need the command. */
  foundOn?: { readonly log: OpenLog; readonly command: SealedCommand } | undefined
  /** Set when the envelope may not be on the log. Nothing more is sealed under the key then. */
  isForgotten?: boolean
  /**
   * The command that puts the envelope on the log. Undefined if the envelope is already there or in flight. The caller
   * must enqueue it before any command that names the envelope, and must not await anything in between.
   */
  takeCommand(): SealedCommand | undefined
}

/** The content key of an envelope, and the blinded subject that the envelope names. */
export type OpenedEnvelope = Pick<ContentKey, 'key' | 'subject'>

interface CachedKey extends OpenedEnvelope {
  /** The keyset and the epoch of the wrap that held the key. */
  readonly version: string
}

/** A blinded subject, and the log that serves the write. */
interface SubjectInLog {
  readonly subject: Uint8Array
  readonly log: OpenLog
}

export interface EnvelopesOptions {
  readonly cluster: Uint8Array
  readonly keyring: Keyring
  readonly replicas: Replicas
  readonly view: LogView
  readonly random: Random
}

export class Envelopes {
  readonly #options: EnvelopesOptions
  /** Content keys for sealing, by keyset and epoch, and by subject and log if they have a subject. */
  readonly #sealing = new BoundedCache<string, Promise<ContentKey>>(sealingMax)
  /** Content keys by hex of the envelope id. */
  readonly #opened = new BoundedCache<string, CachedKey>(openedMax)
  /** The envelopes that are being opened. Failures are not kept, because a key may be added to the keyring. */
  readonly #opening = new Map<string, Promise<CachedKey>>()
  readonly #fetchers = new WeakMap<Replicas, EnvelopeFetcher>()
  /** One envelope is unwrapped at a time, so that only the first of a page has to find the secret of its version. */
  readonly #unwrapping = new Semaphore(1)
  /** The keys of `#sealing` whose envelopes were searched for. A second search could find the one that has just failed. */
  readonly #searched = new Set<string>()
  #subjectSearches = 0
  #unwrapCount = 0
  #destroyedCount = 0
  /** The subjects of envelopes that were not opened, by hex of the envelope id. */
  readonly #subjects = new BoundedCache<string, Pick<OpenedEnvelope, 'subject'>>(openedMax)
  /** Key ids of the keyring's own X-Wing secrets, by the secret. */
  readonly #readerKeys = new WeakMap<Uint8Array, Promise<Uint8Array>>()

  constructor(options: EnvelopesOptions) {
    this.#options = options
  }

  /**
   * The content key of this client for an active version: from the keyring, from another connection of the same secret, or a
   * new one that is encrypted for its readers.
   * @param of - a subject has a content key of its own in each log.
   * @param findLog - finds the log of the write. Without it, no envelope of another connection is used.
   */
  forSealing(
    client: Uint8Array,
    namespace: NamespaceDefinition,
    active: ActiveVersion,
    of?: SubjectInLog,
    findLog?: () => Promise<OpenLog>,
  ): Promise<ContentKey> {
    const subject = of?.subject
    const cacheKey = cacheKeyOf(active.keyset, active.keyEpoch, of)
    let current = this.#sealing.get(cacheKey)
    if (current === undefined) {
      const known = subject === undefined ? this.#fromKeyring(client, active) : undefined
      const create = () => this.#create(client, namespace, active, of)
      if (known !== undefined) current = Promise.resolve(known)
      else if (findLog === undefined || !this.#takeSearch(cacheKey, subject)) current = create()
      else current = this.#fromLog(client, namespace, active, of, findLog).then((found) => found ?? create())
      this.#sealing.set(cacheKey, current)
      current.catch(() => this.#sealing.delete(cacheKey))
    }
    return current
  }

  /**
   * Records that the envelope is on the log, and keeps its key for later processes. The key of a subject is not stored,
   * because the log should have the only copy.
   */
  applied(keyset: Uint8Array, keyEpoch: number, { envelope, key, subject }: ContentKey): void {
    if (subject !== undefined) {
      this.#opened.set(toHex(envelope), { key, subject, version: cacheKeyOf(keyset, keyEpoch) })
      return
    }
    const { keyring, cluster } = this.#options
    keyring.add({ type: 'contentKey', cluster, keyset, keyEpoch, envelope, key })
  }

  /** The envelope is not on the log, or may not be. Once this resolves, the next seal makes another one. */
  async forget(keyset: Uint8Array, keyEpoch: number, contentKey: ContentKey): Promise<void> {
    const { envelope, subject, log } = contentKey
    // A writer may still hold a key that has left the cache.
    contentKey.isForgotten = true
    this.#options.keyring.removeContentKey(this.#options.cluster, envelope)
    this.#opened.delete(toHex(envelope))
    const keys = this.#sealing
    const cacheKey = cacheKeyOf(keyset, keyEpoch, { subject, log })
    const current = keys.get(cacheKey)
    const known = await current?.catch(() => undefined)
    if (known === undefined || !equalBytes(known.envelope, envelope)) return
    known.isForgotten = true
    if (keys.get(cacheKey) === current) keys.delete(cacheKey)
  }

  /**
   * The content key of an envelope, for a reader or its writer.
   * @param log - a log with a command that names the envelope.
   * @throws CipherlogError `ERR_KEY_MISSING` if no wrap is for a key of this keyring; `ERR_NOT_FOUND`.
   * @throws VerificationError `ERR_VERIFY_ENVELOPE` if a replica returns another envelope, `ERR_VERIFY_COMMIT` if its
   *   writer encrypted different keys for different readers; CipherlogError `ERR_OPEN_FAILED` if its writer stored useless wraps.
   */
  async open(id: Uint8Array, log: OpenLog = this.#options): Promise<Uint8Array> {
    return (await this.openWithSubject(id, log)).key
  }

  /**
   * As {@link Envelopes.open}, with the subject that the envelope names.
   * @param namespace - that of the command. Envelopes of one namespace can share a request.
   */
  openWithSubject(id: Uint8Array, log: OpenLog, namespace?: string): Promise<OpenedEnvelope> {
    const known = this.known(id)
    if (known !== undefined) return Promise.resolve(known)
    const name = toHex(id)
    let opening = this.#opening.get(name)
    if (opening === undefined) {
      opening = this.#fetchAndOpen(id, log, namespace).finally(() => this.#opening.delete(name))
      this.#opening.set(name, opening)
    }
    return opening
  }

  /** The content key of an envelope, if it needs no request. */
  known(id: Uint8Array): OpenedEnvelope | undefined {
    const { keyring, cluster } = this.#options
    const own = keyring.contentKey(cluster, id)
    // The keyring never holds the content key of a subject.
    return own === undefined ? this.#opened.get(toHex(id)) : { key: own, subject: undefined }
  }

  /** Begins to open the envelopes of commands that the caller will open one after the other. Errors appear only then. */
  prefetch(heads: Iterable<Pick<CommandHead, 'namespace' | 'envelope'>>, log: OpenLog): void {
    let last = emptyBytes
    for (const { namespace, envelope } of heads) {
      if (envelope === undefined || equalBytes(envelope, last)) continue
      last = envelope
      this.openWithSubject(envelope, log, namespace).catch(() => undefined)
    }
  }

  /** The number of envelopes that this handle has fetched and opened. */
  get unwrapCount(): number {
    return this.#unwrapCount
  }

  async #fetchAndOpen(id: Uint8Array, log: OpenLog, namespace: string | undefined): Promise<CachedKey> {
    const { keyring, cluster } = this.#options
    const unwrap = ({ envelope, wraps }: FetchedEnvelope) =>
      this.#unwrapping.take(async () => {
        const opened = await this.#unwrap(id, envelope, wraps)
        this.#opened.set(toHex(id), opened)
        if (++this.#unwrapCount % unwrapsPerTurnMax === 0) await sleep(log.replicas.clock, 0)
        return opened
      })
    // Without any secret of the keyset, the wraps of other replicas cannot help.
    const isStranger = ({ code, details }: CipherlogError) =>
      code === 'ERR_KEY_MISSING' &&
      !keyring.of('keyVersion', cluster).some(({ keyset }) => equalBytes(keyset, details['keyset'] as Uint8Array))
    const fetcher = this.#fetcherOf(log)
    try {
      return await fetcher.fetchFor(id, namespace, unwrap, isStranger)
    } catch (error) {
      if (errorCode(error) !== 'ERR_KEY_MISSING' || namespace === undefined || !(await this.#isReaderOf(namespace)))
        throw error
      // A confirmation only guards the deletion of the old wraps. The commitment shows whether a rewrap holds the right key.
      for (const offer of await fetcher.offersOf(id, namespace)) {
        try {
          return await unwrap(offer)
        } catch (problem) {
          // The envelope's writer is not to blame for a wrong rewrap, and the next rewrap replaces it.
          if (!isProblemOfValue(problem)) throw problem
        }
      }
      throw error
    }
  }

  /** Whether the keyring reads the current version of a namespace's keyset. It may have become a reader a moment ago. */
  async #isReaderOf(namespace: string): Promise<boolean> {
    const { keyring, cluster, view } = this.#options
    const own = keyring.of('reader', cluster).map(({ signingKey }) => publicKeyOf(signingKey))
    const isIn = ({ registry }: ProvenView): boolean => {
      const keyset = registry.namespace(namespace)?.keyset
      const readers = keyset === undefined ? [] : [...registry.keyset(keyset)!.readers.values()]
      return readers.some(({ signingKey }) => own.some((key) => equalBytes(key, signingKey)))
    }
    return own.length > 0 && (isIn(view.current) || isIn(await view.refresh()))
  }

  #fetcherOf(log: OpenLog): EnvelopeFetcher {
    let fetcher = this.#fetchers.get(log.replicas)
    if (fetcher === undefined) this.#fetchers.set(log.replicas, (fetcher = new EnvelopeFetcher(log)))
    return fetcher
  }

  /**
   * The blinded subject that an envelope names. It needs no key.
   * @param mayBeErased - no cache may answer.
   * @throws CipherlogError `ERR_ERASED`.
   */
  async subjectOf(
    id: Uint8Array,
    log: OpenLog,
    namespace: string,
    mayBeErased: boolean,
  ): Promise<Uint8Array | undefined> {
    const name = toHex(id)
    const known = this.known(id) ?? this.#subjects.get(name)
    if (known !== undefined && !mayBeErased) return known.subject
    const subject = await this.#fetcherOf(log).fetchFor(id, namespace, ({ envelope }) => envelope.subject?.slice())
    this.#subjects.set(name, { subject })
    return subject
  }

  /** Drops the content keys of a blinded subject that was erased. */
  dropSubject(erased: Uint8Array): void {
    const part = `/${toHex(erased)}/`
    this.#drop(
      ({ subject }) => subject !== undefined && equalBytes(subject, erased),
      (cacheKey) => cacheKey.includes(part),
    )
  }

  /** Drops the content keys that came from key versions which the proven registry shows as destroyed. */
  dropDestroyed(): void {
    const destroyed = new Set<string>()
    for (const { id, versions } of this.#options.view.current.registry.keysets()) {
      for (const { keyEpoch, end } of versions.values())
        if (end === keyEnds.destroyed) destroyed.add(cacheKeyOf(id, keyEpoch))
    }
    if (destroyed.size === this.#destroyedCount) return
    this.#destroyedCount = destroyed.size
    this.#drop(
      ({ version }) => destroyed.has(version),
      (cacheKey) => destroyed.has(cacheKey.split('/', 2).join('/')),
    )
  }

  #drop(isOpened: (key: CachedKey) => boolean, isForSealing: (cacheKey: string) => boolean): void {
    for (const [name, opening] of this.#opening) {
      // The caller of the opening gets its error.
      opening.then(
        (opened) => isOpened(opened) && this.#opened.delete(name),
        () => undefined,
      )
    }
    this.#opened.deleteWhere(isOpened)
    this.#sealing.deleteWhere((current, cacheKey) => {
      if (!isForSealing(cacheKey)) return false
      current.then(
        (key) => (key.isForgotten = true),
        () => undefined,
      )
      return true
    })
  }

  /** A keyring entry does not name its client, but the envelope's id is the hash of a fixed part that does. */
  #fromKeyring(client: Uint8Array, { keyset, keyEpoch }: ActiveVersion): ContentKey | undefined {
    const { keyring, cluster } = this.#options
    const found = keyring
      .of('contentKey', cluster)
      .filter((entry) => entry.keyEpoch === keyEpoch && equalBytes(entry.keyset, keyset))
      .find(({ key, envelope }) =>
        equalBytes(envelopeIdOf(fixedPart(cluster, client, keyset, keyEpoch, key)), envelope),
      )
    if (found === undefined) return undefined
    return { envelope: found.envelope, key: found.key, subject: undefined, takeCommand: () => undefined }
  }

  #takeSearch(cacheKey: string, subject: Uint8Array | undefined): boolean {
    if (!keyringsOfSecrets.has(this.#options.keyring) || this.#searched.has(cacheKey)) return false
    if (subject !== undefined && ++this.#subjectSearches > subjectSearchesMax) return false
    this.#searched.add(cacheKey)
    return true
  }

  /** Each value is encrypted under a key that is derived with a salt of its own, so connections that share a content key repeat no nonce. */
  #fromLog(
    client: Uint8Array,
    namespace: NamespaceDefinition,
    active: ActiveVersion,
    of: SubjectInLog | undefined,
    findLog: () => Promise<OpenLog>,
  ): Promise<ContentKey | undefined> {
    const { keyring, replicas, view } = this.#options
    const [{ keyset, keyEpoch }, subject] = [active, of?.subject]
    const search = async (): Promise<ContentKey | undefined> => {
      // This fails for a client that may only write, before any request.
      await secretOfVersion(keyring, view.current.registry, keyset, keyEpoch)
      const { findOwnEnvelope } = await import('./shared-envelope.ts')
      const log = of?.log ?? (await findLog())
      const envelope = await findOwnEnvelope(log, namespace.name, { client, keyset, keyEpoch, subject })
      if (envelope === undefined) return undefined
      const key = await this.open(envelope, log)
      const found = { envelope, key, subject, log: of?.log, takeCommand: () => undefined }
      if (subject !== undefined || !view.logs.areMany) return found
      const command = (await this.#create(client, namespace, active, undefined, key)).takeCommand()!
      return { ...found, foundOn: { log, command } }
    }
    return withDeadline(replicas.clock, { timeoutMs: searchMsMax }, search).catch((error: unknown) => {
      // A new envelope is always right, but a fork is evidence.
      if (errorCode(error) === 'ERR_VERIFY_SPLIT_VIEW') throw error
      return noResult(error)
    })
  }

  async #create(
    client: Uint8Array,
    namespace: NamespaceDefinition,
    { keyset, keyEpoch, version }: ActiveVersion,
    { subject, log }: Partial<SubjectInLog> = {},
    knownKey?: Uint8Array,
  ): Promise<ContentKey> {
    const { cluster, random, view } = this.#options
    const commandNamespace = await envelopeNamespace(client, namespace, view)
    const key = knownKey ?? random.bytes(32)
    const fixed = fixedPart(cluster, client, keyset, keyEpoch, key, subject)
    const id = envelopeIdOf(fixed)
    const list: Wrap[] = []
    for (const publicKey of readerKeysOf(version)) {
      const readerKey = readerKeyId(publicKey)
      const info = wrapInfoOf(id, keyEpoch, readerKey)
      const { enc, ciphertext } = await sealToReader({ publicKey, info, plaintext: key, random })
      list.push({ wrapEpoch: keyEpoch, readerKeyId: readerKey, enc, ciphertext })
    }
    let command: SealedCommand | undefined = envelopeCommand({
      namespace: commandNamespace,
      keyset,
      keyEpoch,
      fixed,
      wraps: encode(wrapsCodec, list),
      random,
    })
    return {
      envelope: id,
      key,
      subject,
      log,
      takeCommand() {
        const taken = command
        command = undefined
        return taken
      },
    }
  }

  async #unwrap(id: Uint8Array, envelope: KeyEnvelope, wraps: readonly Wrap[]): Promise<CachedKey> {
    const { cluster } = this.#options
    const { client, keyset, keyEpoch, commit, subject } = envelope
    for (const wrap of wraps) {
      const secretKey = await this.#secretOf(keyset, wrap)
      if (secretKey === undefined) continue
      if (!equalBytes(await this.#readerKeyOf(secretKey), wrap.readerKeyId)) continue
      const info = wrapInfoOf(id, wrap.wrapEpoch, wrap.readerKeyId)
      const contentKey = await openFromSender({ secretKey, enc: wrap.enc, info, ciphertext: wrap.ciphertext })
      const fits =
        contentKey.length === 32 &&
        equalBytes(commitContentKey({ contentKey, cluster, client, keyset, keyEpoch, subject }), commit)
      if (!fits) {
        throw new VerificationError(
          'ERR_VERIFY_COMMIT',
          'The envelope holds a key for this reader that does not match its commitment; its writer is faulty. Tell an operator.',
          { details: { envelope: id, client } },
        )
      }
      return { key: contentKey, subject: subject?.slice(), version: cacheKeyOf(keyset, wrap.wrapEpoch) }
    }
    if (await this.#omitsReaders(envelope, wraps)) {
      const message =
        'The envelope is not encrypted for all readers of its keyset; its writer is faulty. Tell an operator.'
      throw new CipherlogError('ERR_OPEN_FAILED', message, { details: { envelope: id, client } })
    }
    throw keyMissing(`a key of keyset ${toHex(keyset)} that the envelope is wrapped to`, {
      keyset,
      wrapEpochs: wraps.map(({ wrapEpoch }) => wrapEpoch),
    })
  }

  /** An honest writer or rewrap encrypts for every key of one version, which is not older than the envelope. */
  async #omitsReaders({ keyset, keyEpoch }: KeyEnvelope, wraps: readonly Wrap[]): Promise<boolean> {
    const { view } = this.#options
    const versionsIn = ({ registry }: ProvenView) =>
      registry.keyset(keyset)?.versions.has(keyEpoch) === true ? registry.keyset(keyset)!.versions : undefined
    const versions = versionsIn(view.current) ?? (await view.find(versionsIn))
    const isComplete = (epoch: number): boolean => {
      const version = epoch < keyEpoch ? undefined : versions?.get(epoch)?.version
      const hasWrap = (key: Uint8Array) =>
        wraps.some((wrap) => wrap.wrapEpoch === epoch && equalBytes(wrap.readerKeyId, readerKeyId(key)))
      return version !== undefined && readerKeysOf(version).every(hasWrap)
    }
    return versions !== undefined && ![...new Set(wraps.map(({ wrapEpoch }) => wrapEpoch))].some(isComplete)
  }

  /**
   * The secret of a key version: from the keyring, or from a share on the log if another reader has rotated the key.
   */
  async #secretOf(
    keyset: Uint8Array,
    { wrapEpoch: keyEpoch, readerKeyId: readerKey }: Wrap,
  ): Promise<Uint8Array | undefined> {
    const { keyring, cluster, view } = this.#options
    const [known] = keyring.keyVersions(cluster, keyset, keyEpoch)
    const isProven = view.current.registry.keyset(keyset)?.versions.has(keyEpoch) === true
    const isForWrap = known !== undefined && equalBytes(await this.#readerKeyOf(known.secret), readerKey)
    if (!isProven && isForWrap) return known.secret
    const registry = await view.find((proven) =>
      proven.registry.keyset(keyset)?.versions.has(keyEpoch) === true ? proven.registry : undefined,
    )
    if (registry === undefined) return undefined
    return secretOfVersion(keyring, registry, keyset, keyEpoch).catch((error: unknown) => {
      if (errorCode(error) === 'ERR_KEY_MISSING') return undefined
      throw error
    })
  }

  /** X-Wing derives its public key from the seed, so generating a key from that seed returns it. */
  #readerKeyOf(secretKey: Uint8Array): Promise<Uint8Array> {
    let id = this.#readerKeys.get(secretKey)
    if (id === undefined) {
      id = generateReaderKey({ bytes: () => secretKey.slice() }).then(({ publicKey }) => readerKeyId(publicKey))
      this.#readerKeys.set(secretKey, id)
    }
    return id
  }
}

/** The X-Wing keys for which a content key is encrypted. */
function readerKeysOf({ publicKey, memberKeys = [] }: KeyVersion): Uint8Array[] {
  return publicKey === undefined ? memberKeys.map(({ key }) => key) : [publicKey]
}

function fixedPart(
  cluster: Uint8Array,
  client: Uint8Array,
  keyset: Uint8Array,
  keyEpoch: number,
  contentKey: Uint8Array,
  subject?: Uint8Array,
): Uint8Array {
  const commit = commitContentKey({ contentKey, cluster, client, keyset, keyEpoch, subject })
  return encode(keyEnvelope, { cluster, client, keyset, keyEpoch, subject, commit })
}

/** The HPKE `info` of a wrap. */
export function wrapInfoOf(id: Uint8Array, wrapEpoch: number, readerKey: Uint8Array): Uint8Array {
  return encode(wrapInfo, [utf8(labels.envelopeInfo), id, wrapEpoch, readerKey])
}

function cacheKeyOf(keyset: Uint8Array, keyEpoch: number, of?: Pick<ContentKey, 'subject' | 'log'>): string {
  const ofAll = `${toHex(keyset)}/${keyEpoch}`
  // No two logs of a cluster have the same generation.
  return of?.subject === undefined ? ofAll : `${ofAll}/${toHex(of.subject)}/${of.log?.view.generation}`
}

/** The namespace itself, or another one of its keyset in which the client may write envelopes. */
async function envelopeNamespace(client: Uint8Array, namespace: NamespaceDefinition, view: LogView): Promise<string> {
  const found = await view.find(({ registry, batchRecord }) =>
    [namespace, ...registry.namespaces()]
      .filter(({ keyset }) => equalBytes(keyset, namespace.keyset))
      .find(({ name }) => registry.grantFor(client, name, 'envelope', batchRecord.logTime) !== undefined),
  )
  if (found !== undefined) return found.name
  throw new PolicyError(
    'ERR_POLICY_GRANT',
    `This client has no grant for the operation envelope in ${namespace.name}, which it needs to write values. Ask an operator for one.`,
    { details: { namespace: namespace.name, operation: 'envelope' } },
  )
}

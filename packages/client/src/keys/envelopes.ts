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
  decode,
  encode,
  equalBytes,
  errorCode,
  PolicyError,
  toHex,
  utf8,
  VerificationError,
  type Random,
} from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { commitContentKey, generateReaderKey, openFromSender, readerKeyId, sealToReader } from '@cipherlog/crypto/seal'
import {
  keyEnvelope,
  wrapInfo,
  wraps as wrapsCodec,
  type KeyEnvelope,
  type NamespaceDefinition,
  type Wrap,
} from '@cipherlog/format'
import { keyMissing } from '../model/errors.ts'
import { secretOfVersion } from './key-shares.ts'
import { type Keyring } from './keyring.ts'
import { type ActiveVersion } from '../verify/namespaces.ts'
import { type LogView } from '../verify/log-view.ts'
import { type OpenLog } from '../verify/logs.ts'
import { type Replicas } from '../transport/replicas.ts'
import { envelopeCommand } from './seal-command.ts'
import { type SealedCommand } from '../write/session.ts'

/** 64 wraps of 1.2 KB. */
const wrapsBytesMax = 131_072
/** The maximum number of opened envelopes in memory: 32 bytes each and an id. */
const openedMax = 4096
/** Subjects whose content keys stay in memory. Another one gets a new envelope when it is written again. */
const subjectsMax = 1024

/** A content key to seal under. */
export interface ContentKey {
  /** Envelope id, 32 bytes. */
  readonly envelope: Uint8Array
  readonly key: Uint8Array
  /** The blinded subject, if there is one. */
  readonly subject: Uint8Array | undefined
  /** With a subject: the only log that gets the envelope. */
  readonly log?: OpenLog | undefined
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
  /** Content keys for sealing, by keyset and epoch. */
  readonly #current = new Map<string, Promise<ContentKey>>()
  /** Content keys of subjects, least recently used first. */
  readonly #ofSubjects = new Map<string, Promise<ContentKey>>()
  /** Content keys by hex of the envelope id. The oldest is removed first. */
  readonly #opened = new Map<string, Promise<OpenedEnvelope>>()
  /** The subjects of envelopes that were not opened, by hex of the envelope id. */
  readonly #subjects = new BoundedCache<string, Pick<OpenedEnvelope, 'subject'>>(openedMax)
  /** Key ids of the keyring's own X-Wing secrets, by the secret. */
  readonly #readerKeys = new WeakMap<Uint8Array, Promise<Uint8Array>>()

  constructor(options: EnvelopesOptions) {
    this.#options = options
  }

  /**
   * The content key of this client for an active version: from the keyring, or a new one that is encrypted for its
   * readers.
   * @param of - a subject has a content key of its own in each log.
   */
  forSealing(
    client: Uint8Array,
    namespace: NamespaceDefinition,
    active: ActiveVersion,
    of?: SubjectInLog,
  ): Promise<ContentKey> {
    const subject = of?.subject
    const keys = this.#keysOf(subject)
    const cacheKey = cacheKeyOf(active.keyset, active.keyEpoch, of)
    let current = keys.get(cacheKey)
    if (current === undefined) {
      const known = subject === undefined ? this.#fromKeyring(client, active) : undefined
      current = known === undefined ? this.#create(client, namespace, active, of) : Promise.resolve(known)
      keys.set(cacheKey, current)
      current.catch(() => keys.delete(cacheKey))
      if (keys === this.#ofSubjects && keys.size > subjectsMax) keys.delete(keys.keys().next().value!)
    } else if (subject !== undefined) {
      keys.delete(cacheKey)
      keys.set(cacheKey, current)
    }
    return current
  }

  #keysOf(subject: Uint8Array | undefined): Map<string, Promise<ContentKey>> {
    return subject === undefined ? this.#current : this.#ofSubjects
  }

  /**
   * Records that the envelope is on the log, and keeps its key for later processes. The key of a subject is not stored,
   * because the log should have the only copy.
   */
  applied(keyset: Uint8Array, keyEpoch: number, { envelope, key, subject }: ContentKey): void {
    if (subject !== undefined) {
      this.#keep(toHex(envelope), Promise.resolve({ key, subject }))
      return
    }
    const { keyring, cluster } = this.#options
    keyring.add({ type: 'contentKey', cluster, keyset, keyEpoch, envelope, key })
  }

  /** The envelope is not on the log, or may not be. Once this resolves, the next seal makes another one. */
  async forget(
    keyset: Uint8Array,
    keyEpoch: number,
    { envelope, subject, log }: Pick<ContentKey, 'envelope' | 'subject' | 'log'>,
  ): Promise<void> {
    this.#options.keyring.removeContentKey(this.#options.cluster, envelope)
    const keys = this.#keysOf(subject)
    const cacheKey = cacheKeyOf(keyset, keyEpoch, { subject, log })
    const current = keys.get(cacheKey)
    const known = await current?.catch(() => undefined)
    if (known === undefined || !equalBytes(known.envelope, envelope)) return
    known.isForgotten = true
    if (keys.get(cacheKey) === current) keys.delete(cacheKey)
  }

  /**
   * The content key of an envelope, for a reader or its writer.
   * @param replicas - the replicas of a log with a command that names the envelope.
   * @throws CipherlogError `ERR_KEY_MISSING` if no wrap is for a key of this keyring; `ERR_NOT_FOUND`.
   * @throws VerificationError `ERR_VERIFY_ENVELOPE` if a replica returns another envelope, `ERR_VERIFY_COMMIT` if its
   *   writer encrypted different keys for different readers.
   */
  async open(id: Uint8Array, replicas = this.#options.replicas): Promise<Uint8Array> {
    return (await this.openWithSubject(id, replicas)).key
  }

  /** As {@link Envelopes.open}, with the subject that the envelope names. */
  openWithSubject(id: Uint8Array, replicas: Replicas): Promise<OpenedEnvelope> {
    const { keyring, cluster } = this.#options
    const own = keyring.contentKey(cluster, id)
    // The keyring never holds the content key of a subject.
    if (own !== undefined) return Promise.resolve({ key: own, subject: undefined })
    const name = toHex(id)
    let opened = this.#opened.get(name)
    if (opened === undefined) {
      opened = replicas
        .read(async (connection) => checkedEnvelope(id, await connection.envelope(id)))
        .then(async ({ envelope, wraps }) => ({
          key: await this.#unwrap(id, envelope, wraps),
          subject: envelope.subject,
        }))
      this.#keep(name, opened)
      // Failures are not kept, because a key may be added to the keyring.
      opened.catch(() => this.#opened.delete(name))
    }
    return opened
  }

  /** The blinded subject that an envelope names. It needs no key. @throws CipherlogError `ERR_ERASED`. */
  async subjectOf(id: Uint8Array, replicas: Replicas): Promise<Uint8Array | undefined> {
    const { keyring, cluster } = this.#options
    if (keyring.contentKey(cluster, id) !== undefined) return undefined
    const name = toHex(id)
    const known = this.#subjects.get(name) ?? (await this.#opened.get(name)?.catch(() => undefined))
    if (known !== undefined) return known.subject
    const { envelope } = await replicas.read(async (connection) => checkedEnvelope(id, await connection.envelope(id)))
    this.#subjects.set(name, { subject: envelope.subject })
    return envelope.subject
  }

  /** @param name - the envelope's id in hex. */
  #keep(name: string, contentKey: Promise<OpenedEnvelope>): void {
    this.#opened.set(name, contentKey)
    if (this.#opened.size > openedMax) this.#opened.delete(this.#opened.keys().next().value!)
  }

  /** A keyring entry does not name its client, but the envelope's id is the hash of a fixed part that does. */
  #fromKeyring(client: Uint8Array, { keyset, keyEpoch }: ActiveVersion): ContentKey | undefined {
    const { keyring, cluster } = this.#options
    const found = keyring
      .of('contentKey', cluster)
      .filter((entry) => entry.keyEpoch === keyEpoch && equalBytes(entry.keyset, keyset))
      .find(({ key, envelope }) => equalBytes(idOf(fixedPart(cluster, client, keyset, keyEpoch, key)), envelope))
    if (found === undefined) return undefined
    return { envelope: found.envelope, key: found.key, subject: undefined, takeCommand: () => undefined }
  }

  async #create(
    client: Uint8Array,
    namespace: NamespaceDefinition,
    { keyset, keyEpoch, version }: ActiveVersion,
    { subject, log }: Partial<SubjectInLog> = {},
  ): Promise<ContentKey> {
    const { cluster, random, view } = this.#options
    const commandNamespace = await envelopeNamespace(client, namespace, view)
    const key = random.bytes(32)
    const fixed = fixedPart(cluster, client, keyset, keyEpoch, key, subject)
    const id = idOf(fixed)
    const list: Wrap[] = []
    const { memberKeys = [], publicKey: shared } = version
    for (const publicKey of shared === undefined ? memberKeys.map((member) => member.key) : [shared]) {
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

  async #unwrap(id: Uint8Array, envelope: KeyEnvelope, wraps: readonly Wrap[]): Promise<Uint8Array> {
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
      return contentKey
    }
    throw keyMissing(`a key of keyset ${toHex(keyset)} that the envelope is wrapped to`, {
      keyset,
      wrapEpochs: wraps.map(({ wrapEpoch }) => wrapEpoch),
    })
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

function idOf(fixed: Uint8Array): Uint8Array {
  return labelledHash(labels.envelopeId, fixed)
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

/**
 * Checks that a replica returned the requested envelope: the id is its hash. Wraps are verified when they are opened.
 */
function checkedEnvelope(
  id: Uint8Array,
  { fixed, wraps }: { readonly fixed: Uint8Array; readonly wraps: Uint8Array },
): { readonly envelope: KeyEnvelope; readonly wraps: readonly Wrap[] } {
  if (!equalBytes(idOf(fixed), id)) {
    throw new VerificationError('ERR_VERIFY_ENVELOPE', 'The replica returned the wrong envelope; ask another one.')
  }
  return { envelope: decode(keyEnvelope, fixed, 1024), wraps: decode(wrapsCodec, wraps, wrapsBytesMax) }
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
    `No grant allows this client the operation envelope in ${namespace.name}; values need it. Ask an operator.`,
    { details: { namespace: namespace.name, operation: 'envelope' } },
  )
}

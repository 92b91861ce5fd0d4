/**
 * Rewraps the content keys of a keyset (docs/reference/protocol.md "Rewrapping"): encrypts each for the active key
 * version, and confirms what another reader has encrypted. The progress is recorded on the log, so a later call
 * continues there.
 *
 * A key is confirmed only if it fits the commitment of its envelope. So a reader who encrypts another key harms nobody.
 */
import { type CipherlogError, decode, encode, equalBytes, errorCode, PolicyError, toHex } from '@cipherlog/core'
import { labelledHash, labels, sha256 } from '@cipherlog/crypto/hash'
import { readerKeyId, sealToReader } from '@cipherlog/crypto/seal'
import { publicKeyOf, signLabelled } from '@cipherlog/crypto/signature'
import {
  keyEnvelope,
  rewrap as rewrapCodec,
  rewrapClaim,
  rewrapKeyOf,
  suites,
  verdicts,
  wraps as wrapsCodec,
  type KeyEnvelope,
  type Wrap,
} from '@cipherlog/format'
import type { Registry } from '@cipherlog/registry'
import type { OptionKinds } from '@cipherlog/value/arguments'
import type { Cipherlog } from '../cipherlog.ts'
import { Envelopes, wrapInfoOf } from '../keys/envelopes.ts'
import { secretOfVersion } from '../keys/key-shares.ts'
import type { Keyring } from '../keys/keyring.ts'
import { withBodies } from '../keys/seal-command.ts'
import { withDeadline, callOptionKinds, type CallOptions } from '../model/deadline.ts'
import { identityMissing, keyMissing, RejectedError } from '../model/errors.ts'
import { isErasure, isProblemOfValue } from '../model/value-problems.ts'
import { areDamaged, holdsKey } from '../read/damaged-envelopes.ts'
import { envelopePages, type StoredEnvelope } from '../read/envelope-pages.ts'
import type { OpenLog } from '../trust/logs.ts'
import { Bundler, type CommandOutcome } from '../write/bundler.ts'
import type { SealedCommand } from '../write/session.ts'

/** The state of a keyset's content keys after {@link Cipherlog.rewrap}. */
export interface Rewrapped {
  /** The key version for which they are now encrypted. */
  readonly keyEpoch: number
  /**
   * The number of content keys that replicas serve only to readers of this version. A key in several logs counts once
   * for each.
   */
  readonly done: number
  /** The number that another reader must confirm with the same call. Until then, former readers can get them too. */
  readonly unconfirmed: number
  /** Present for the keyset of a permanent log, whose rewraps stay unconfirmed. New readers can use them all the same. */
  readonly isPermanent?: true
  /** The number that this keyring cannot open, so that another reader must rewrap them. */
  readonly lacking: number
  /** Rewraps that held a wrong key, and the signing keys of the readers who made them. They were replaced. */
  readonly faulty: readonly { readonly envelope: Uint8Array; readonly madeBy: Uint8Array }[]
  /**
   * Envelopes that their writers stored with a useless wrap, and the ids of those clients; absent if there are none. Their
   * values cannot be opened, and they do not keep a key version from being destroyed.
   */
  readonly damaged?: readonly { readonly envelope: Uint8Array; readonly client: Uint8Array }[]
}

export interface RewrapOptions extends CallOptions {
  /** Called after each page of envelopes. */
  readonly onProgress?: ((soFar: Rewrapped) => void) | undefined
}

export const rewrapOptionKinds: OptionKinds<RewrapOptions> = { ...callOptionKinds, onProgress: ['function'] }

type ContentKeys = Pick<Envelopes, 'open'> & Partial<Pick<Envelopes, 'prefetch'>>

/** The inputs that all envelopes of a keyset share. */
interface Task {
  readonly registry: Registry
  /** Any namespace of the keyset in which the client may write envelopes. */
  readonly namespace: string
  readonly keyset: Uint8Array
  readonly keyEpoch: number
  /** X-Wing key of the version. */
  readonly publicKey: Uint8Array
  /** The signing key of this reader. */
  readonly signingKey: Uint8Array
  /** Nobody may confirm a rewrap. */
  readonly isPermanent: boolean
  /** This reader confirms its own rewraps. */
  readonly confirmsAlone: boolean
}

/** Rewraps what the log's keyring can open. `Cipherlog.rewrap` describes it. */
export function rewrapKeyset(
  log: Cipherlog,
  keyset: Uint8Array,
  options: RewrapOptions = {},
  envelopes: ContentKeys = new Envelopes(log),
): Promise<Rewrapped> {
  const { view, clock, random, proposeMsMax: deadlineMs, identity } = log
  if (identity === undefined) throw identityMissing()
  return withDeadline(clock, options, async (deadline) => {
    const task = taskOf(log, (await view.refresh()).registry, keyset, identity.client)
    return view.logs.unlessEnded(async () => {
      const total: Total = { keyEpoch: task.keyEpoch, done: 0, unconfirmed: 0, lacking: 0, faulty: [] }
      if (task.isPermanent) total.isPermanent = true
      for (const each of await view.logs.newestOf()) {
        const bundler = new Bundler({ clock, random, deadlineMs, identity, ...each })
        for await (const page of envelopePages(each, task.namespace)) {
          // The caller has given up. The progress so far is on the log.
          if (deadline?.signal.aborted === true) throw deadline.signal.reason as CipherlogError
          await new Page({ by: log, envelopes }, task, each, total).work(page, bundler)
          options.onProgress?.({ ...total, faulty: [...total.faulty] })
        }
        bundler.close()
      }
      return total
    })
  })
}

type Faulty = Rewrapped['faulty'][number]
type Total = { -readonly [Name in keyof Rewrapped]: Rewrapped[Name] } & { readonly faulty: Faulty[] }

/**
 * Counts content keys by the oldest key version that replicas serve them for. A version is needed as long as it has
 * any.
 * @param keyset - 16 bytes.
 */
export async function envelopesUnder(
  { view }: Pick<Cipherlog, 'view'>,
  keyset: Uint8Array,
): Promise<Map<number, number>> {
  const { registry } = await view.refresh()
  const counts = new Map<number, number>()
  const namespace = registry.namespaces().find((each) => equalBytes(each.keyset, keyset))
  // Without a namespace nobody could write an envelope.
  if (namespace === undefined) return counts
  return view.logs.unlessEnded(async () => {
    counts.clear()
    for (const log of await view.logs.newestOf()) {
      for await (const page of envelopePages(log, namespace.name)) {
        // If the members disagree, an envelope counts for each version that one of them names.
        const epochs = page.flatMap(({ copies }) => [...new Set(copies.map(({ oldestEpoch }) => oldestEpoch))])
        for (const epoch of epochs) counts.set(epoch, (counts.get(epoch) ?? 0) + 1)
      }
    }
    return counts
  })
}

/**
 * Whether a content key is encrypted for none but these versions of its keyset, even by a rewrap that is not confirmed.
 * @param pagesMax - of each log, for a caller that is content with a sample.
 */
export async function hasEnvelopesOnlyUnder(
  { view }: Pick<Cipherlog, 'view'>,
  keyset: Uint8Array,
  keyEpochs: readonly number[],
  pagesMax = Infinity,
): Promise<boolean> {
  const { registry } = await view.refresh()
  const namespace = registry.namespaces().find((each) => equalBytes(each.keyset, keyset))
  if (namespace === undefined) return false
  const isOnlyUnder = (wraps: Uint8Array) =>
    decode(wrapsCodec, wraps).every(({ wrapEpoch }) => keyEpochs.includes(wrapEpoch))
  const isClosed = ({ copies, offered }: StoredEnvelope) =>
    copies.some(({ wraps }) => isOnlyUnder(wraps)) && (offered === undefined || isOnlyUnder(offered.wraps))
  return view.logs.unlessEnded(async () => {
    for (const log of await view.logs.newestOf()) {
      let pages = 0
      for await (const page of envelopePages(log, namespace.name)) {
        if (page.some(isClosed)) return true
        if (++pages === pagesMax) break
      }
    }
    return false
  })
}

/**
 * The number of content keys that would be lost with a key version. Damaged envelopes count only beside sound ones. The versions
 * of a permanent log are only retired, which can be undone, so an unconfirmed rewrap is enough there.
 */
export function envelopesNeeding(
  { view }: Pick<Cipherlog, 'view'>,
  keyset: Uint8Array,
  keyEpoch: number,
  keyrings: readonly Keyring[],
): Promise<number> {
  const { registry } = view.current
  const namespace = registry.namespaces().find((each) => equalBytes(each.keyset, keyset))
  if (namespace === undefined) return Promise.resolve(0)
  return view.logs.unlessEnded(async () => {
    let count = 0
    for (const log of await view.logs.newestOf()) {
      for await (const page of envelopePages(log, namespace.name)) {
        for (const { copies, offered } of page) {
          const isOffered = offered && decode(wrapsCodec, offered.wraps).some(({ wrapEpoch }) => wrapEpoch > keyEpoch)
          if (isOffered === true && namespace.permanentMs !== undefined) continue
          const under = copies.filter(({ oldestEpoch }) => oldestEpoch === keyEpoch)
          // Opening takes milliseconds, and one sound envelope decides.
          if (under.length > 0 && (count > 0 || !(await areDamaged(under, registry, keyrings)))) count++
        }
      }
    }
    return count
  })
}

function taskOf({ keyring }: Cipherlog, registry: Registry, keyset: Uint8Array, client: Uint8Array): Task {
  const entry = registry.keyset(keyset)
  const keyEpoch = registry.activeEpoch(keyset)
  if (entry?.suite !== suites.hpkeXwing || keyEpoch === undefined) {
    throw new RangeError(`keyset ${toHex(keyset)} has no active key for values`)
  }
  const members = [...entry.readers.values()]
  const reader = keyring
    .of('reader', registry.cluster)
    .find(({ signingKey }) => members.some((member) => equalBytes(member.signingKey, publicKeyOf(signingKey))))
  if (reader === undefined) throw keyMissing(`the key of a reader of keyset ${toHex(keyset)}`, { keyset })
  const publicKey = rewrapKeyOf(entry.versions.get(keyEpoch)!.version)
  if (publicKey === undefined) {
    throw new RangeError(`each reader of keyset ${toHex(keyset)} has a key of their own; give them a common one first`)
  }
  const namespace = registry
    .namespaces()
    .filter((each) => equalBytes(each.keyset, keyset))
    .find(({ name }) => registry.grantFor(client, name, 'envelope', 0) !== undefined)
  if (namespace === undefined) {
    throw new PolicyError('ERR_POLICY_GRANT', 'No grant allows this client the operation envelope; ask an operator.', {
      details: { keyset, operation: 'envelope' },
    })
  }
  const { name } = namespace
  const isPermanent = namespace.permanentMs !== undefined
  const confirmsAlone = members.length === 1 && !isPermanent
  return {
    registry,
    namespace: name,
    keyset,
    keyEpoch,
    publicKey,
    signingKey: reader.signingKey,
    isPermanent,
    confirmsAlone,
  }
}

interface PageContext {
  readonly by: Cipherlog
  readonly envelopes: ContentKeys
}

/** Some envelopes of one log. */
class Page {
  readonly #context: PageContext
  readonly #task: Task
  readonly #log: OpenLog
  readonly #total: Total

  constructor(context: PageContext, task: Task, log: OpenLog, total: Total) {
    this.#context = context
    this.#task = task
    this.#log = log
    this.#total = total
  }

  async work(envelopes: readonly StoredEnvelope[], bundler: Bundler): Promise<void> {
    const commands: SealedCommand[] = []
    /** For each command: whether applying it completes its envelope. */
    const isLast: boolean[] = []
    const { namespace, keyEpoch } = this.#task
    const due = envelopes.filter(({ oldestEpoch, offered }) => offered === undefined && oldestEpoch !== keyEpoch)
    this.#context.envelopes.prefetch?.(
      due.map(({ key }) => ({ namespace, envelope: key })),
      this.#log,
    )
    for (const listed of envelopes) {
      const made = await this.#next(listed)
      commands.push(...made)
      isLast.push(...made.map(({ head }) => head.wraps === undefined))
    }
    if (commands.length === 0) return
    const outcomes = await new Promise<CommandOutcome[]>((resolve, reject) =>
      bundler.enqueue(commands, resolve, reject),
    )
    for (const [i, { verdict, leaf, command, log }] of outcomes.entries()) {
      // Another reader was faster. The next call sees the result.
      if (verdict === verdicts.envelope) this.#total.unconfirmed++
      else if (verdict !== verdicts.applied)
        throw new RejectedError(verdict, `${log.trusted.origin}#${leaf}.${command}`)
      else if (isLast[i]!) this.#total.done++
      else if (!this.#task.confirmsAlone) this.#total.unconfirmed++
    }
  }

  /** The commands that an envelope needs now. */
  async #next({ key: id, fixed, offered, copies }: StoredEnvelope): Promise<SealedCommand[]> {
    const { keyEpoch, signingKey, isPermanent, confirmsAlone } = this.#task
    const envelope = decode(keyEnvelope, fixed, 1024)
    if (copies.every(({ wraps }) => decode(wrapsCodec, wraps).every(({ wrapEpoch }) => wrapEpoch === keyEpoch))) {
      this.#total.done++
      return []
    }
    if (offered !== undefined) {
      const isOwn = equalBytes(offered.madeBy, publicKeyOf(signingKey))
      const state = await this.#check(id, envelope, offered.wraps)
      if (state === 'right' && (isPermanent || (isOwn && !confirmsAlone))) {
        this.#total.unconfirmed++
        return []
      }
      if (state === 'right') return [this.#confirm(id, offered.id)]
      if (state === 'wrong') this.#total.faulty.push({ envelope: id, madeBy: offered.madeBy })
    }
    try {
      const contentKey = await this.#context.envelopes.open(id, this.#log)
      const made = await this.#rewrap(id, contentKey)
      return confirmsAlone ? [made, this.#confirm(id, labelledHash(labels.envelopeId, made.head.args!))] : [made]
    } catch (error) {
      const code = errorCode(error)
      // Its subject was erased after the envelope was listed.
      if (isErasure(error)) return []
      if (!isProblemOfValue(error)) throw error
      const { view, keyring } = this.#context.by
      if (await areDamaged(copies, view.current.registry, [keyring])) {
        this.#total.damaged = [...(this.#total.damaged ?? []), { envelope: id, client: envelope.client }]
      } else if (code === 'ERR_KEY_MISSING') this.#total.lacking++
      else throw error
      return []
    }
  }

  /** `old` means that the rewrap is for an earlier version than the active one. */
  async #check(id: Uint8Array, envelope: KeyEnvelope, bytes: Uint8Array): Promise<'right' | 'wrong' | 'old'> {
    const { registry, keyset, keyEpoch, publicKey } = this.#task
    const [wrap, ...others] = decode(wrapsCodec, bytes) as [Wrap, ...Wrap[]]
    if (others.length === 0 && wrap.wrapEpoch < keyEpoch) return 'old'
    const reader = readerKeyId(publicKey)
    // Another wrap would be for somebody who is not a reader of this version.
    if (others.length > 0 || wrap.wrapEpoch !== keyEpoch || !equalBytes(wrap.readerKeyId, reader)) return 'wrong'
    const secretKey = await secretOfVersion(this.#context.by.keyring, registry, keyset, keyEpoch)
    return (await holdsKey(wrap, id, envelope, secretKey)) ? 'right' : 'wrong'
  }

  async #rewrap(id: Uint8Array, contentKey: Uint8Array): Promise<SealedCommand> {
    const { keyEpoch, publicKey } = this.#task
    const reader = readerKeyId(publicKey)
    const { random } = this.#context.by
    const info = wrapInfoOf(id, keyEpoch, reader)
    const { enc, ciphertext } = await sealToReader({ publicKey, info, plaintext: contentKey, random })
    const wraps = encode(wrapsCodec, [{ wrapEpoch: keyEpoch, readerKeyId: reader, enc, ciphertext }])
    return this.#command(id, sha256(wraps), { wraps })
  }

  #confirm(id: Uint8Array, rewrap: Uint8Array): SealedCommand {
    return this.#command(id, rewrap, {}, { confirmed: rewrap })
  }

  #command(
    envelope: Uint8Array,
    subject: Uint8Array,
    bodies: { readonly wraps?: Uint8Array },
    more: { readonly confirmed?: Uint8Array } = {},
  ): SealedCommand {
    const { registry, namespace, keyset, keyEpoch, signingKey } = this.#task
    const claim = encode(rewrapClaim, [
      ...([registry.cluster, keyset, keyEpoch, envelope, subject] as const),
      more.confirmed === undefined ? 0 : 1,
    ])
    const signature = signLabelled(signingKey, labels.statement, claim)
    const args = encode(rewrapCodec, { envelope, reader: publicKeyOf(signingKey), signature, ...more })
    const commandId = this.#context.by.random.bytes(16)
    const head = { namespace, op: 'envelope', keyset, keyEpoch, suite: suites.hpkeXwing, commandId, args }
    return withBodies(head, bodies)
  }
}

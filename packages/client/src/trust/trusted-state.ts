/**
 * The state that a client has verified, so that it never accepts an older one (docs/reference/protocol.md "Trust
 * policy"): the newest registry head and checkpoint, the session numbers used, and the newest position at which it
 * wrote or read each key.
 *
 * It is kept per origin in a {@link ClientMemory}. Invariant: sizes, numbers and positions only grow. A client that
 * loses its memory only loses its protection against an older state. An old copy is as bad as a loss.
 *
 * The head changes often and the positions can have megabytes, so the state has only the positions that were used last. The
 * others are stored apart, and are always saved before a state that lacks them. Both parts hold only what was verified, so
 * they may come from different saves or processes.
 */
import { array, bytes, constant, decode, encode, majorType, record, text, uint, type Codec } from '@cipherlog/core'
import { digest, namespaceName, type Seen } from '@cipherlog/format'
import { checkpointIn } from '@cipherlog/merkle/verify'
import type { Connection } from '../transport/connection.ts'
import { RecentKeys, type Position } from './recent-keys.ts'
import type { KnownTree } from './consistency.ts'
import { Tip, type Extension } from './interim/tip.ts'

/** The maximum number of keys with a position. The key that was unused for longest is removed first. */
const keysMax = 65_536
/** Once more keys were used, all positions are saved apart. */
export const keysInStateMax = 512
/** Follows the origin in the name of those positions. No origin has a space. */
export const positionsSuffix = ' positions'

/** No note has this character. The stored form has no field for the tip, so the tip shares this text. */
const noteSeparator = '\f'

const keyPosition = record('key-position', {
  namespace: [1, namespaceName],
  key: [2, bytes(1, 512)],
  leaf: [3, uint()],
  command: [4, uint(255)],
})

const keyPositions = array(keyPosition, keysMax)

/** Encodes as `keyPositions` does in a tenth of the time, because encoding blocks the event loop. */
const recentKeys: Codec<RecentKeys> = {
  name: undefined,
  shape: keyPositions.shape,
  write(writer, keys) {
    writer.head(majorType.array, keys.size)
    for (const { namespace, key, leaf, command } of keys) {
      writer.head(majorType.map, 4)
      writer.head(majorType.uint, 1)
      writer.text(namespace)
      writer.head(majorType.uint, 2)
      writer.bytes(key)
      writer.head(majorType.uint, 3)
      writer.uint(leaf)
      writer.head(majorType.uint, 4)
      writer.uint(command)
    }
  },
  read(reader) {
    const keys = new RecentKeys(keysMax)
    for (const { namespace, key, leaf, command } of keyPositions.read(reader))
      keys.record(namespace, key, { leaf, command })
    return keys
  },
}

const remembered = record(
  'client-memory',
  {
    version: [0, constant(1)],
    registryNumber: [1, uint()],
    registryDigest: [2, digest],
    treeSize: [3, uint()],
    rootHash: [4, digest],
    /** The checkpoint's note, as evidence. A form feed and the note of a newer, interim checkpoint may follow. */
    checkpoint: [5, text(65_536)],
    /** Highest session number that this client used. */
    session: [6, uint()],
    /** The key that was unused for longest comes first. */
    keys: [7, recentKeys],
  },
  /** The next generation, if this client has seen a restore of this one. */
  { next: [8, uint(Number.MAX_SAFE_INTEGER, 1)] },
)

/** The maximum size of an encoded trusted state. */
export const trustedStateBytesMax = 64 * 1024 * 1024

/**
 * Stores the state that a client has verified, as opaque bytes for each origin. It serves one client at a time.
 * A large state has a second part, whose `origin` ends with ` positions`.
 */
export interface ClientMemory {
  /** The bytes of the last {@link ClientMemory.save}. */
  load(origin: string): Promise<Uint8Array | undefined>
  /** The bytes are durable when it resolves. */
  save(origin: string, bytes: Uint8Array): Promise<void>
}

/** A {@link ClientMemory} that lasts until the process ends. */
export function inMemory(): ClientMemory {
  const saved = new Map<string, Uint8Array>()
  return {
    load: (origin) => Promise.resolve(saved.get(origin)),
    save: (origin, bytes) => {
      saved.set(origin, bytes.slice())
      return Promise.resolve()
    },
  }
}

export interface ProvenHead extends Seen {
  readonly number: number
  readonly digest: Uint8Array
  readonly checkpoint: string
}

export class TrustedState {
  readonly origin: string
  #tip = new Tip()
  readonly #memory: ClientMemory
  #keys = new RecentKeys(keysMax)
  /** The keys that were used since the positions were saved apart. Undefined if those must be saved again. */
  #recent: RecentKeys | undefined = new RecentKeys(keysMax)
  #head: ProvenHead | undefined
  #session = 0
  #next: number | undefined
  /** Positions are saved with other changes, or on close. No guarantee depends on the most recent ones. */
  #dirty = false
  #saving: Promise<void> | undefined

  private constructor(origin: string, memory: ClientMemory) {
    this.origin = origin
    this.#memory = memory
  }

  /** @throws {@link DecodeError} if the stored bytes are invalid. The state is never reset silently. */
  static async load(origin: string, memory: ClientMemory): Promise<TrustedState> {
    const trusted = new TrustedState(origin, memory)
    const saved = await memory.load(origin)
    const positions = await memory.load(origin + positionsSuffix)
    if (saved === undefined) {
      // The user has removed the state to accept a loss, so the first save replaces its positions.
      if (positions !== undefined) trusted.#recent = undefined
      return trusted
    }
    const stored = decode(remembered, saved, trustedStateBytesMax)
    const { registryNumber, registryDigest, treeSize, rootHash } = stored
    const [checkpoint = '', ofTip] = stored.checkpoint.split(noteSeparator)
    if (ofTip !== undefined) {
      const tip = checkpointIn(ofTip)
      trusted.#tip = new Tip({ treeSize: tip.size, rootHash: tip.rootHash, checkpoint: ofTip })
    }
    if (treeSize > 0) trusted.#head = { number: registryNumber, digest: registryDigest, treeSize, rootHash, checkpoint }
    trusted.#session = stored.session
    trusted.#next = stored.next
    if (positions !== undefined) trusted.#keys = decode(recentKeys, positions, trustedStateBytesMax)
    for (const each of stored.keys) trusted.record(each.namespace, each.key, each)
    trusted.#dirty = false
    return trusted
  }

  /** The newest published checkpoint. */
  get head(): ProvenHead | undefined {
    return this.#head
  }

  get tip(): Tip {
    return this.#tip
  }

  /** As {@link head}, with the newest checkpoint of either kind. */
  get newest(): ProvenHead | undefined {
    return this.#head && { ...this.#head, ...this.#tip.above(this.#head) }
  }

  /** The size of {@link newest}. No answer may come from a smaller tree. */
  get size(): number {
    return this.#tip.above(this.#head!).treeSize
  }

  /** Takes a checkpoint whose signatures are verified. @throws as {@link Tip.check}. */
  async advance(connection: Connection, offered: KnownTree, extension?: Extension): Promise<void> {
    await this.#tip.check(connection, this.#head!, offered, extension)
    if (extension?.interim === true) this.#dirty = true
    else this.setCheckpoint(offered)
  }

  get session(): number {
    return this.#session
  }

  /** The next generation, once the client has verified it. */
  get next(): number | undefined {
    return this.#next
  }

  /** Records that a restore ended this origin. Resolves when that is saved. */
  async setNext(generation: number): Promise<void> {
    if (this.#next === generation) return
    this.#next = generation
    await this.save()
  }

  /** Resolves when the head is saved. */
  setHead(head: ProvenHead): Promise<void> {
    this.#head = head
    return this.save()
  }

  /** Records a newer checkpoint under the same registry head. */
  setCheckpoint(checkpoint: Seen & { readonly checkpoint: string }): void {
    if (this.#head === undefined || checkpoint.treeSize <= this.#head.treeSize) return
    this.#head = { ...this.#head, ...checkpoint }
    this.#dirty = true
  }

  setSession(number: number): Promise<void> {
    this.#session = Math.max(this.#session, number)
    return this.save()
  }

  position(namespace: string, key: Uint8Array): Position | undefined {
    return this.#keys.get(namespace, key)
  }

  /**
   * Records that the key was written or read at a position. Older positions change nothing. It is saved soon
   * afterwards.
   */
  record(namespace: string, key: Uint8Array, position: Position): void {
    this.#keys.record(namespace, key, position)
    this.#recent?.record(namespace, key, position)
    if (this.#recent !== undefined && this.#recent.size > keysInStateMax) this.#recent = undefined
    this.#dirty = true
  }

  /** Saves all changes. */
  async save(): Promise<void> {
    this.#dirty = true
    while (this.#dirty || this.#saving !== undefined) {
      if (this.#saving !== undefined) {
        await this.#saving
        continue
      }
      this.#dirty = false
      this.#saving = this.#write().finally(() => (this.#saving = undefined))
    }
  }

  async flush(): Promise<void> {
    if (this.#dirty || this.#saving !== undefined) await this.save()
  }

  async #write(): Promise<void> {
    const positions = this.#recent === undefined ? encode(recentKeys, this.#keys) : undefined
    const state = this.#encode((this.#recent ??= new RecentKeys(keysMax)))
    try {
      if (positions !== undefined) await this.#memory.save(this.origin + positionsSuffix, positions)
    } catch (error) {
      this.#recent = undefined
      throw error
    }
    await this.#memory.save(this.origin, state)
  }

  #encode(keys: RecentKeys): Uint8Array {
    const head = this.#head ?? {
      number: 0,
      digest: new Uint8Array(32),
      treeSize: 0,
      rootHash: new Uint8Array(32),
      checkpoint: '',
    }
    const tip = this.#tip.above(head)
    return encode(remembered, {
      version: 1,
      registryNumber: head.number,
      registryDigest: head.digest,
      treeSize: head.treeSize,
      rootHash: head.rootHash,
      checkpoint: tip === head ? head.checkpoint : head.checkpoint + noteSeparator + tip.checkpoint,
      session: this.#session,
      keys,
      ...(this.#next === undefined ? {} : { next: this.#next }),
    })
  }
}

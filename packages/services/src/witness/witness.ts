/**
 * A witness (https://c2sp.org/tlog-witness): it signs checkpoints of the logs that it knows, as long as each extends the
 * last one that it signed.
 *
 * Invariants:
 * - It never signs two histories of a log. The signed data is durable before the signature is sent.
 * - It decides about one checkpoint of a log at a time.
 */
import { CipherlogError, equalBytes, Semaphore, toBase64, type Clock } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { assembleNote, cosignCheckpoint } from '@cipherlog/merkle/tree'
import {
  checkpointIn,
  cosignatureKeyType,
  emptyRoot,
  formatSignatureLine,
  keyId,
  openNote,
  parseAddCheckpoint,
  parseCheckpoint,
  parseNote,
  verifyConsistency,
  verifyNoteSignature,
  type AddCheckpoint,
  type Checkpoint,
  type Note,
  type VerifierKey,
} from '@cipherlog/merkle/verify'

/** The newest signed note of each log. */
export interface WitnessStore {
  /** @throws `ERR_WITNESS_STATE` if it was damaged: the witness must not sign for this log any more. */
  read(origin: string): Promise<string | undefined>
  /** Durable when it resolves. */
  write(origin: string, note: string): Promise<void>
}

export interface WitnessOptions {
  readonly name: string
  /** Ed25519 seed, 32 bytes. Nothing else may sign with it. */
  readonly secretKey: Uint8Array
  /** Keys of all logs. One log can have several. */
  readonly logs: () => readonly VerifierKey[]
  readonly store: WitnessStore
  readonly clock: Pick<Clock, 'now'>
  /** Called with two notes that a log has signed for one size. */
  readonly onSplitView: (origin: string, notes: readonly [string, string]) => void
}

/** A response of HTTP. */
export interface Reply {
  readonly status: number
  readonly contentType: string
  readonly body: string
}

const plain = 'text/plain; charset=utf-8'
const reply = (status: number, body: string, contentType = plain): Reply => ({ status, contentType, body })

/** The same signature is given again for this time, so that repeated requests do not wear out the disk. */
const repeatSeconds = 10

export class Witness {
  readonly #options: WitnessOptions
  readonly key: VerifierKey
  /** By origin. */
  readonly #semaphores = new Map<string, Semaphore>()

  constructor(options: WitnessOptions) {
    this.#options = options
    this.key = { name: options.name, type: cosignatureKeyType, publicKey: publicKeyOf(options.secretKey) }
  }

  /** The newest signed note of a log. */
  async signed(origin: string): Promise<string | undefined> {
    return this.#options.logs().some(({ name }) => name === origin) ? this.#options.store.read(origin) : undefined
  }

  /** Answers `add-checkpoint`. @param body - untrusted. */
  async add(body: Uint8Array): Promise<Reply> {
    let request: AddCheckpoint
    let note: Note
    let checkpoint: Checkpoint
    try {
      request = parseAddCheckpoint(body)
      note = parseNote(request.checkpoint)
      // The parser refuses this too, but the protocol has a status of its own for it.
      const [, size, root] = note.text.split('\n')
      if (size === '0' && root !== toBase64(emptyRoot)) return reply(422, 'a tree of size 0 has the empty root\n')
      checkpoint = parseCheckpoint(note.text)
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      return reply(400, `${error.message}\n`)
    }
    const { origin } = checkpoint
    const keys = this.#options.logs().filter(({ name }) => name === origin)
    if (keys.length === 0) return reply(404, 'this witness does not know the log\n')
    let signers: readonly VerifierKey[]
    try {
      signers = openNote(request.checkpoint, keys).signatures.map(({ key }) => key)
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      return reply(403, 'no key that this witness knows has signed the checkpoint\n')
    }
    if (request.oldSize > checkpoint.size) return reply(400, 'the old size is above that of the checkpoint\n')
    const semaphore = this.#semaphores.get(origin) ?? new Semaphore(1)
    this.#semaphores.set(origin, semaphore)
    const offered = { text: note.text, lines: signers.map((key) => lineBy(key, note)) }
    return semaphore.take(() => this.#decide(request, checkpoint, offered))
  }

  async #decide(
    { oldSize, proof }: AddCheckpoint,
    checkpoint: Checkpoint,
    offered: { readonly text: string; readonly lines: readonly string[] },
  ): Promise<Reply> {
    const { name, secretKey, store, clock, onSplitView } = this.#options
    const { origin, size, rootHash } = checkpoint
    const before = await store.read(origin)
    const last = before === undefined ? undefined : checkpointIn(before)
    if (oldSize !== (last?.size ?? 0)) return reply(409, `${last?.size ?? 0}\n`, 'text/x.tlog.size')
    if (last?.size === size && !equalBytes(last.rootHash, rootHash)) {
      onSplitView(origin, [before!, assembleNote(offered.text, offered.lines)])
      return reply(422, 'this witness has signed another root for this size\n')
    }
    try {
      // A log that is new here is trusted on first use.
      if (last !== undefined) {
        verifyConsistency({ size1: oldSize, root1: last.rootHash, size2: size, root2: rootHash, proof })
      } else if (proof.length > 0) {
        return reply(422, 'the proof from size 0 is empty\n')
      }
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      return reply(422, 'the proof does not show that the checkpoint extends the one signed last\n')
    }
    const timeSeconds = Math.floor(clock.now() / 1000)
    const given = before !== undefined && last?.size === size ? this.#lineIn(before) : undefined
    if (given !== undefined && Math.abs(timeSeconds - given.timeSeconds) < repeatSeconds) return reply(200, given.line)
    const line = cosignCheckpoint(offered.text, { name, secretKey, timeSeconds })
    await store.write(origin, assembleNote(offered.text, [...offered.lines, line]))
    return reply(200, line)
  }

  /** This witness's signature line in a note. */
  #lineIn(note: string): { readonly line: string; readonly timeSeconds: number } | undefined {
    const { text, signatures } = parseNote(note)
    const own = signatures.find(({ name }) => name === this.key.name)
    if (own === undefined) return undefined
    return { line: formatSignatureLine(own), timeSeconds: verifyNoteSignature(text, own, this.key).timeSeconds! }
  }
}

/** The line that was verified: the first one of a key counts. */
function lineBy(key: VerifierKey, { signatures }: Note): string {
  return formatSignatureLine(signatures.find(({ name, keyId: id }) => name === key.name && id === keyId(key))!)
}

/**
 * Collects signatures of outside witnesses for the newest published checkpoint (https://c2sp.org/tlog-witness).
 *
 * The leader asks the witnesses, all at once, and the other replicas copy its result. If they get none for a while,
 * they ask too. Commits, checkpoints and receipts do not wait for any of this.
 *
 * Invariants:
 * - A note is published only with the lines of as many witnesses as the settings demand, all verified.
 * - A checkpoint from another replica counts only if this replica has its tree.
 */
import { CipherlogError, doubledPause, equalBytes, errorCode, type Logger, type TimedClock } from '@cipherlog/core'
import type { CosignerSet } from '@cipherlog/format'
import { rootFromTiles } from '@cipherlog/merkle/tree'
import { checkpointIn, keyId, parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import type { TrailReader } from '@cipherlog/storage'
import { clusterNow } from '../cluster-time.ts'
import type { Problem } from '../../problem.ts'
import type { CosigningNames } from './cosignatures.ts'
import { askWitness, type OfferedCheckpoint, type OutsideWitness, type SendToWitness } from './ask-witness.ts'
import { openPublishedNote, type PublishedNote } from './published-note.ts'
import { linesIn, withLines, type WitnessLine, type WitnessLines } from './witness-lines.ts'
import type { WitnessedCheckpoint } from './witnessed-checkpoint.ts'

export interface WitnessSettings {
  readonly witnesses: readonly OutsideWitness[]
  /** Number of witnesses that must sign a checkpoint before it is published as witnessed. */
  readonly required: number
}

/** The log, as the current replica object has it. */
export interface WitnessedLog extends CosigningNames {
  readonly trail: Pick<TrailReader, 'checkpoint' | 'readTile'>
  readonly setsFor: (size: number) => readonly CosignerSet[]
  readonly witnessed: WitnessedCheckpoint
}

export interface WitnessClientOptions {
  readonly settings: () => WitnessSettings
  readonly log: () => WitnessedLog
  /** Peer id of the leader; `self` if this replica leads; undefined if it is unknown. */
  readonly leader: () => string | undefined
  /** The note in `checkpoint.witnessed` of a peer. */
  readonly noteOf: (peer: string) => Promise<string | undefined>
  readonly send: SendToWitness
  readonly clock: TimedClock
  readonly logger: Logger
  readonly onFatal: (error: unknown) => void
}

/** Least time between two checkpoints for which witnesses are asked. */
const roundMsMin = 1_000
/** An unchanged checkpoint is signed again after this time. Clients accept signatures that are ten minutes old. */
const renewMs = 120_000
/** The time between two checks of the leader's result. */
const copyMs = 250
/** Time after which a replica that gets no result from the leader asks the witnesses itself. */
const takeOverMs = 15_000
/** Pause after a failed attempt. It doubles with each further one. */
const pauseMsMin = 1_000
const pauseMsMax = 15_000
/** The number of consecutive failures after which a problem is reported. */
const failuresMax = 3

/** Transient errors: those of a witness or a peer, and those while the replica object is being replaced. */
const transient = new Set(['ERR_WITNESS', 'ERR_UNAVAILABLE', 'ERR_TRAIL_NOT_HERE', 'ERR_STORAGE_CLOSED'])

/** The state of this replica's contact with a witness. */
interface Contact {
  /** Size that it signed last, as far as this replica knows. */
  size: number
  isBusy: boolean
  failures: number
  retryAt: number
  /** The reason why the witness does not sign. */
  problem: CipherlogError | undefined
}

/** A checkpoint for which witnesses are asked. */
interface Round extends OfferedCheckpoint {
  readonly startedAt: number
  readonly lines: Map<string, WitnessLine>
  /** Witnesses whose answer is awaited. */
  waiting: number
}

export class WitnessClient {
  readonly #options: WitnessClientOptions
  /** By the name of the witness. */
  readonly #contacts = new Map<string, Contact>()
  #round: Round | undefined
  #lookedAt = -Infinity
  /** Since when the published checkpoint has been ahead of the witnessed one. */
  #behindSince: number | undefined
  #copying = false
  /** The published note whose signatures were last copied into the witnessed one. */
  #renewedBy: string | undefined
  /** Witnessed notes are written one after the other. */
  #putting: Promise<void> = Promise.resolve()
  #isStopped = false

  constructor(options: WitnessClientOptions) {
    this.#options = options
  }

  /** Must be called about every 100 ms. */
  tick(): void {
    const { settings, log, leader, clock } = this.#options
    const { witnesses } = settings()
    const { trail, witnessed } = log()
    const note = trail.checkpoint()
    if (this.#isStopped || witnesses.length === 0 || note === undefined) return
    const now = clock.monotonic()
    const isBehind = checkpointIn(note).size > witnessed.publishedSize
    if (!isBehind) this.#behindSince = undefined
    else this.#behindSince ??= now
    this.#renewReplicas(note)
    const from = leader()
    const isAlone = from === undefined || now - (this.#behindSince ?? now) >= takeOverMs
    if (from === 'self' || isAlone) this.#askAll(note, now)
    if (from !== 'self' && from !== undefined && now - this.#lookedAt >= copyMs) {
      this.#lookedAt = now
      if (isBehind || this.#ageMs() > renewMs + takeOverMs) void this.#copy(from)
    }
  }

  /** The reasons why witnesses do not sign, as far as this replica asks them. */
  problems(): readonly Problem[] {
    return this.#options.settings().witnesses.flatMap(({ key }): Problem[] => {
      const problem = this.#contacts.get(key.name)?.problem
      if (problem === undefined) return []
      const { evidence } = problem.details
      // The message is one sentence: what is wrong, and what to do.
      const [says = '', action] = problem.message.replace(/^The/, 'the').replace(/\.$/, '').split('; ')
      const about = { subject: `witness ${keyId(key)}`, says, action }
      return typeof evidence === 'string'
        ? [{ ...about, code: 'witness-differs', severity: 'critical', evidence: [evidence] }]
        : [{ ...about, code: 'witness-silent', severity: 'warning' }]
    })
  }

  /** Resolves when nothing is being written. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#putting
  }

  // Asking

  #askAll(note: string, now: number): void {
    const round = this.#roundOf(note, now)
    for (const witness of this.#options.settings().witnesses) {
      const contact = this.#contact(witness)
      if (contact.isBusy || now < contact.retryAt || round.lines.has(witness.key.name)) continue
      void this.#ask(witness, contact, round)
    }
  }

  /** The current round continues until enough witnesses have signed, or none is left that could. */
  #roundOf(note: string, now: number): Round {
    const { text } = parseNote(note)
    const round = this.#round
    if (round !== undefined) {
      const isOver = round.lines.size >= this.#options.settings().required || round.waiting === 0
      if (!isOver || now - round.startedAt < (round.text === text ? renewMs : roundMsMin)) return round
    }
    this.#round = { note, text, checkpoint: parseCheckpoint(text), startedAt: now, lines: new Map(), waiting: 0 }
    return this.#round
  }

  #contact({ key: { name } }: OutsideWitness): Contact {
    let contact = this.#contacts.get(name)
    if (contact === undefined) {
      const size = this.#options.log().witnessed.publishedSize
      contact = { size, isBusy: false, failures: 0, retryAt: 0, problem: undefined }
      this.#contacts.set(name, contact)
    }
    return contact
  }

  async #ask(witness: OutsideWitness, contact: Contact, round: Round): Promise<void> {
    const { log, send, clock, logger } = this.#options
    const { name } = witness.key
    contact.isBusy = true
    round.waiting++
    try {
      const { trail } = log()
      const signed = await askWitness(witness, send, round, contact.size, (...tile) => trail.readTile(...tile))
      contact.size = round.checkpoint.size
      contact.failures = 0
      contact.problem = undefined
      round.lines.set(name, signed)
      await this.#put(() => this.#noteOf(round))
    } catch (error) {
      if (!this.#isTransient(error)) return
      contact.retryAt = clock.monotonic() + doubledPause(pauseMsMin, pauseMsMax, contact.failures++)
      logger.debug({ err: error, witness: name }, 'an outside witness does not sign')
      // A connection can break, and a new leader may have published less than the one before.
      if (contact.failures >= failuresMax) contact.problem = error
    } finally {
      contact.isBusy = false
      round.waiting--
    }
  }

  /** The note of a round, once enough witnesses have signed it and no newer note is witnessed. */
  #noteOf({ note, text, checkpoint, lines }: Round): string | undefined {
    const { settings, log } = this.#options
    const { trail, witnessed } = log()
    if (lines.size < settings().required || checkpoint.size < witnessed.publishedSize) return undefined
    // Replicas may have signed it again.
    const newest = trail.checkpoint()
    return withLines(newest !== undefined && parseNote(newest).text === text ? newest : note, lines)
  }

  // Keeping

  /**
   * Replicas sign an unchanged checkpoint regularly, so that clients see its age. The witnessed note gets those new
   * signatures too.
   */
  #renewReplicas(published: string): void {
    if (published === this.#renewedBy) return
    this.#renewedBy = published
    const { witnessed } = this.#options.log()
    const { note } = witnessed
    if (note === undefined || !note.startsWith(parseNote(published).text)) return
    const renewed = withLines(published, this.#linesOut())
    this.#put(() => (witnessed.note === note ? renewed : undefined)).catch((error: unknown) => this.#isTransient(error))
  }

  /** The lines of witnesses in the current witnessed note. */
  #linesOut(): WitnessLines {
    const { settings, log } = this.#options
    const { note } = log().witnessed
    return note === undefined ? new Map() : linesIn(note, settings().witnesses)
  }

  /** Time since enough witnesses have signed. A time in the future counts as that old, so that it is replaced too. */
  #ageMs(): number {
    const { settings, clock } = this.#options
    const times = [...this.#linesOut().values()].map(({ timeSeconds }) => timeSeconds).sort((a, b) => b - a)
    return Math.abs(clusterNow(clock) - (times[settings().required - 1] ?? 0) * 1000)
  }

  /** Copies the witnessed checkpoint of the leader. */
  async #copy(leader: string): Promise<void> {
    if (this.#copying) return
    this.#copying = true
    const { noteOf, logger } = this.#options
    try {
      const note = await noteOf(leader)
      if (note !== undefined && !this.#isStopped) await this.#take(note)
    } catch (error) {
      if (this.#isTransient(error))
        logger.debug({ err: error, leader }, 'the leader has no witnessed checkpoint for us')
    } finally {
      this.#copying = false
    }
  }

  /** @throws CipherlogError `ERR_WITNESS` if the note is not valid here. */
  async #take(note: string): Promise<void> {
    const { settings, log } = this.#options
    const { trail, witnessed, setsFor, ...names } = log()
    const { witnesses, required } = settings()
    const publishedSize = checkpointIn(trail.checkpoint()!).size
    let taken: PublishedNote
    try {
      // Attacker-controlled until it is verified. Here it only selects the sets.
      const { size } = checkpointIn(note)
      if (size > publishedSize || size < witnessed.publishedSize) return
      taken = openPublishedNote(note, names, setsFor(size))
    } catch (cause) {
      if (!(cause instanceof CipherlogError)) throw cause
      throw new CipherlogError('ERR_WITNESS', `The leader's witnessed checkpoint does not verify.`, { cause })
    }
    const { size, rootHash } = taken
    const lines = linesIn(note, witnesses)
    if (lines.size < required) return
    const root = await rootFromTiles(size, (...tile) => trail.readTile(...tile))
    if (!equalBytes(root, rootHash)) {
      throw new CipherlogError('ERR_WITNESS', `The leader's witnessed checkpoint is of another tree.`)
    }
    const next = withLines(taken.text, lines)
    await this.#put(() => (size >= witnessed.publishedSize && next !== witnessed.note ? next : undefined))
  }

  #put(next: () => string | undefined): Promise<void> {
    const put = this.#putting.then(async () => {
      const note = this.#isStopped ? undefined : next()
      if (note !== undefined) await this.#options.log().witnessed.put(note)
    })
    this.#putting = put.catch(() => {
      // The caller has this error already.
    })
    return put
  }

  /** Whether an error is transient. Any other error stops the node. */
  #isTransient(error: unknown): error is CipherlogError {
    if (error instanceof CipherlogError && transient.has(errorCode(error)!)) return true
    if (!this.#isStopped) this.#options.onFatal(error)
    return false
  }
}

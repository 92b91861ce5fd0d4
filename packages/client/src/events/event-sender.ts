/**
 * Builds key events on the proven head of the registry, signs and proposes them, and waits until every client can prove them.
 *
 * Invariant: the sender of a call with a deadline sends nothing after that call has ended.
 */
import {
  CipherlogError,
  equalBytes,
  errorCode,
  ProposalOutcomeUnknownError,
  toHex,
  VerificationError,
  type Warning,
} from '@cipherlog/core'
import { entryKinds, roles, type KeyOperation } from '@cipherlog/format'
import {
  buildKeyEvent,
  decodeKeyEvent,
  positionAfter,
  signersOf,
  signKeyEvent,
  signQuarantine,
  type ChainPosition,
  type KeysetEntry,
  type OperatorSigner,
  type Registry,
  type SigningRole,
} from '@cipherlog/registry'
import type { Cipherlog } from '../cipherlog.ts'
import { hasLimits, withDeadline, type CallOptions } from '../model/deadline.ts'
import { widenedByRules } from './widened-grants.ts'
import { keyMissing } from '../model/errors.ts'
import { groupsSynced } from '../trust/following.ts'
import { eventMsMax } from '../trust/key-ages.ts'
import { firstCheckpointOfHour } from '../trust/lasting-checkpoint.ts'
import type { OpenLog } from '../trust/logs.ts'
import { deliver, type Delivered } from '../write/delivery.ts'
import { EventOutcomeUnknownError } from './event-outcome.ts'
import { inTurn } from './event-turns.ts'
import type { AppliedEvent, SubmitOptions, WaitOptions } from './event-options.ts'
import { prepareQuarantine, type PausedEntry } from './quarantine.ts'
import { EventDraft } from './event-draft.ts'

/**
 * The default validity of a draft, which may travel to several people. The log remembers the checkpoint that a draft
 * names for 30 days.
 */
const draftMs = 7 * 86_400_000

/** The events that can end a right or a key, which a group that lacks them still accepts. */
const restrictions: readonly KeyOperation['type'][] = [
  'revokeClient',
  'setGrants',
  'changeClientKey',
  'activateKeyVersion',
  'compromiseKeyVersion',
  'endKeyVersion',
]

/** The signed bytes of an operator's log entry, and its kind. */
interface SignedEntry {
  readonly kind: typeof entryKinds.keyEvent | typeof entryKinds.quarantine
  readonly signed: Uint8Array
  /** Default: the root log. */
  readonly log?: OpenLog
}

/** Collects the warnings of one call. */
export interface CallReport {
  /** Whether the call ends with a comparison of keys and grants. */
  checksAccess: boolean
  readonly warnings: readonly Warning[]
  add(...warnings: readonly Warning[]): void
  noteEvent(operation: KeyOperation): void
}

/** The log time that the next entry will have at least. The newest proven time of an idle log is in the past. */
export const logTimeOf = ({ view, clock }: Cipherlog): number => Math.max(clock.now(), view.current.batchRecord.logTime)

export class EventSender {
  readonly log: Cipherlog
  /** In the sender of one call: collects its warnings. */
  report: CallReport | undefined
  /** Undefined: the keys that the log's keyring has at each moment. */
  readonly #signers: readonly OperatorSigner[] | undefined
  readonly #onWarning: ((warning: Warning) => void) | undefined
  /** In the sender of one call: aborts when the call has ended. */
  #ended: AbortSignal | undefined
  /** In the sender of one call: the last entry that was sent and not refused. */
  #sent: SignedEntry | undefined
  /** In the sender of a draft: collects the events instead of sending them. */
  #draft: EventDraft | undefined

  /** @param onWarning - gets the warnings of a sender without a report. */
  constructor(log: Cipherlog, signers: readonly OperatorSigner[] | undefined, onWarning?: (warning: Warning) => void) {
    this.#onWarning = onWarning
    this.log = log
    this.#signers = signers
  }

  get signers(): readonly OperatorSigner[] {
    return this.#signers ?? this.log.keyring.operators(this.log.cluster)
  }

  get isDraft(): boolean {
    return this.#draft !== undefined
  }

  warn(...warnings: readonly Warning[]): void {
    if (this.report !== undefined) this.report.add(...warnings)
    else for (const warning of warnings) this.#onWarning?.(warning)
  }

  /** For a call that may find nothing left to send. A draft has changed nothing, so its submission is checked instead. */
  checkAccessAtEnd(): void {
    if (this.report !== undefined && !this.isDraft) this.report.checksAccess = true
  }

  /** Stops the work of a call that has ended. */
  throwIfEnded(): void {
    this.#ended?.throwIfAborted()
  }

  /** The registry as the next event will find it. In a draft, that includes the events drafted so far. */
  get registry(): Registry {
    return this.#draft?.registry ?? this.log.view.current.registry
  }

  /**
   * Runs a call within its deadline, with a sender of its own. No other method here looks at `timeoutMs` or `signal`.
   * @throws EventOutcomeUnknownError if the call ends early after it has sent an event.
   */
  async within<T>(options: CallOptions, work: (events: EventSender) => Promise<T>): Promise<T> {
    const events = new EventSender(this.log, this.#signers)
    events.#draft = this.#draft
    events.report = this.report
    try {
      return await withDeadline(this.log.clock, options, (deadline) => {
        events.#ended = deadline?.signal
        return work(events)
      })
    } catch (error) {
      const isEarly = ['ERR_TIMEOUT', 'ERR_ABORTED'].includes(errorCode(error) ?? '')
      throw isEarly && events.#sent !== undefined ? this.#outcomeUnknown(events.#sent, error) : error
    }
  }

  /** As {@link Operator.draft}. */
  async draft(
    work: (events: EventSender) => Promise<unknown>,
    { validMs = draftMs, byRecovery = false }: { readonly validMs?: number; readonly byRecovery?: boolean },
  ): Promise<string> {
    const { view, clock } = this.log
    const proven = await view.refresh()
    const { registry, batchRecord } = proven
    const seen = await firstCheckpointOfHour(this.log, proven)
    const notAfter = Math.max(clock.now(), batchRecord.logTime) + validMs
    const events = new EventSender(this.log, this.#signers)
    const draft = new EventDraft(registry, { seen, notAfter })
    events.#draft = draft
    await work(events)
    return draft.request(byRecovery ? roles.recovery : roles.operator)
  }

  /** Builds on the newest proven event, unless another is given. */
  async build(operation: KeyOperation, after?: ChainPosition): Promise<Uint8Array> {
    const { view, clock } = this.log
    // One replica can pass an interim checkpoint off as the head, but not as one that ends with a batch record.
    const { registry, batchRecord, checkpoint } = await view.fresh()
    return buildKeyEvent({
      after: after ?? registry,
      operation,
      seen: { treeSize: checkpoint.size, rootHash: checkpoint.rootHash },
      notAfter: Math.max(clock.now(), batchRecord.logTime) + eventMsMax,
    })
  }

  /** As {@link Operator.propose}. */
  async propose(signed: Uint8Array, options: Omit<WaitOptions, keyof CallOptions>): Promise<AppliedEvent> {
    await this.#check(signed)
    const { registry } = this.log.view.current
    const { event, digest } = decodeKeyEvent(signed)
    // The log answers a repeated event with the digest of its first copy, which other operators may have signed.
    return this.#propose(
      hasEvent(registry, event.number, digest) ? registry.signedEvent(event.number) : signed,
      options,
    )
  }

  /** Submits events that follow {@link registry} and each other. Only the last one waits for a checkpoint and the groups. */
  async submitChain(operations: readonly KeyOperation[], onApplied: () => void): Promise<void> {
    let after: ChainPosition = this.registry
    for (const [i, operation] of operations.entries()) {
      if (this.#draft !== undefined) this.#draft.add(operation)
      else {
        const event = await this.build(operation, after)
        await this.#propose(signKeyEvent(event, this.#signersFor()), { published: i === operations.length - 1 })
        after = positionAfter(event)
      }
      onApplied()
    }
  }

  async #propose(
    signed: Uint8Array,
    options: Omit<WaitOptions, keyof CallOptions>,
    onProven?: () => void,
  ): Promise<AppliedEvent> {
    const { published = true, inGroups = true, onGroup } = options
    const { view } = this.log
    const { event, digest } = decodeKeyEvent(signed)
    if (event.operation.type === 'setRules')
      this.warn(...widenedByRules(view.current.registry, event.operation.rulesVersion, logTimeOf(this.log)))
    const { leaf, signedAnswer } = await this.#send({ kind: entryKinds.keyEvent, signed })
    this.report?.noteEvent(event.operation)
    const applied = { number: event.number, leaf, digest }
    if (!published) return applied
    if (!hasEvent((await view.past(leaf)).registry, event.number, digest)) {
      throw new VerificationError(
        'ERR_VERIFY_APPLIED',
        `A replica signed that key event ${event.number} is at leaf ${leaf}, but the log lacks it. Keep its answer as evidence, and repeat the change under another leader.`,
        { details: { answer: signedAnswer } },
      )
    }
    onProven?.()
    if (!inGroups) return applied
    const openGroups = await this.#openGroups(event.number, onGroup, restrictions.includes(event.operation.type))
    return openGroups.length === 0 ? applied : { ...applied, openGroups }
  }

  /** For a call that finds its restriction on the root log already: waits until the groups have that event, by default the newest. */
  async confirmInGroups(number = this.registry.head.number, onGroup?: WaitOptions['onGroup']): Promise<void> {
    if (!this.isDraft) await this.#openGroups(number, onGroup, true)
  }

  /** Waits for the groups to sync an event, and returns those that have not done so in time. */
  async #openGroups(number: number, onGroup: WaitOptions['onGroup'], isRestriction: boolean): Promise<string[]> {
    const open: string[] = []
    for await (const group of groupsSynced(this.log, { number }, { signal: this.#ended })) {
      onGroup?.(group)
      if (!group.follows) open.push(group.group)
    }
    if (open.length > 0 && isRestriction && onGroup === undefined) {
      const seconds = (this.registry.groups?.registryAgeMsMax ?? 0) / 1000
      const message = `These groups have not confirmed the change, and may keep to the old keys, rights and indexes for up to ${seconds} s: ${open.toSorted().join(', ')}. Check that their nodes run and reach the root log.`
      this.warn({ code: 'groups-unconfirmed', severity: 'warning', message })
    }
    return open
  }

  /** Proposes signed events one after the other. */
  async proposeAll(
    events: readonly Uint8Array[],
    options: Omit<WaitOptions, keyof CallOptions>,
  ): Promise<AppliedEvent[]> {
    const applied: AppliedEvent[] = []
    for (const signed of events) applied.push(await this.propose(signed, options))
    return applied
  }

  /** As {@link Operator.submit}. */
  async submit(
    operation: KeyOperation | (() => Promise<KeyOperation>),
    options: Omit<SubmitOptions, keyof CallOptions>,
  ): Promise<AppliedEvent> {
    if (this.#draft !== undefined) {
      const { number } = this.#draft.add(typeof operation === 'function' ? await operation() : operation)
      return { number, leaf: Number.NaN, digest: this.#draft.registry.head.digest }
    }
    const role = options.byRecovery === true ? roles.recovery : roles.operator
    const signers = this.#signersFor(role)
    return inTurn(this.log, async (release) => {
      this.#ended?.throwIfAborted()
      const made = typeof operation === 'function' ? await operation() : operation
      const signed = signKeyEvent(await this.build(made), signers, role)
      await this.#check(signed)
      return this.#propose(signed, options, release)
    })
  }

  /** A refusal may rest on an outdated registry. A newer one refuses the event's number instead, so that it is built again. */
  async #check(signed: Uint8Array): Promise<void> {
    const { view } = this.log
    const known = view.current.registry
    try {
      known.checkUnplaced(signed)
    } catch (error) {
      const newer = await view.find(({ registry }) => (registry.head.number > known.head.number ? registry : undefined))
      if (newer === undefined) throw error
      newer.checkUnplaced(signed)
    }
  }

  /** As {@link Operator.quarantine}. */
  async quarantine(entry: PausedEntry): Promise<{ readonly leaf: number }> {
    const { bytes, log } = await prepareQuarantine(this.log, entry)
    const signed = signQuarantine(bytes, this.#signersFor())
    const { leaf } = await this.#send({ kind: entryKinds.quarantine, signed, log })
    return { leaf }
  }

  /** A keyset as the next event will find it. In a draft, that includes the events drafted so far. */
  async keyset(keyset: Uint8Array): Promise<KeysetEntry> {
    const entry =
      this.#draft?.registry.keyset(keyset) ?? (await this.log.view.find(({ registry }) => registry.keyset(keyset)))
    if (entry === undefined) {
      throw new CipherlogError('ERR_REGISTRY_UNKNOWN', `There is no keyset ${toHex(keyset)}; create it first.`)
    }
    return entry
  }

  async #send(entry: SignedEntry): Promise<Delivered> {
    this.#ended?.throwIfAborted()
    const { clock, proposeMsMax } = this.log
    const { kind, signed, log: { view, replicas } = this.log } = entry
    const before = this.#sent
    this.#sent = entry
    try {
      const proposal = { kind, signed, body: new Uint8Array(0), receipt: true }
      return await deliver(proposal, 0, { replicas, view, clock, deadlineMs: proposeMsMax })
    } catch (error) {
      if (error instanceof ProposalOutcomeUnknownError) throw this.#outcomeUnknown(entry, error)
      this.#sent = before
      throw error
    }
  }

  #outcomeUnknown(entry: SignedEntry, cause: unknown): EventOutcomeUnknownError {
    const { kind, signed } = entry
    const resend = (options: WaitOptions = {}) => {
      if (kind !== entryKinds.keyEvent)
        return this.within(options, async (events) => ({ leaf: (await events.#send(entry)).leaf }))
      const propose = (events: EventSender) => events.propose(signed, options)
      return hasLimits(options) ? this.within(options, propose) : propose(this)
    }
    return new EventOutcomeUnknownError({ signed, resend }, cause)
  }

  #signersFor(role: SigningRole = roles.operator): readonly OperatorSigner[] {
    const { quorum, recovery } = this.log.view.current.registry.operatorSet
    const keys = role === roles.operator ? quorum : recovery?.keys
    const signers = keys === undefined ? [] : signersOf(keys, this.signers)
    const what = role === roles.operator ? 'operator keys' : 'keys of the recovery set'
    if (keys === undefined) throw keyMissing(`${what}: this cluster has none`)
    if (signers.length < keys.threshold) {
      const message = `${keys.threshold} ${keys.threshold === 1 ? what.replace('keys', 'key') : what} of this cluster must sign, and this keyring has ${signers.length} of them. Create a request for the others to sign: \`--request FILE\` of this command, or \`Operator.draft\`.`
      throw new CipherlogError('ERR_KEY_MISSING', message)
    }
    return signers
  }
}

function hasEvent(registry: Registry, number: number, digest: Uint8Array): boolean {
  const known = registry.eventDigest(number)
  return known !== undefined && equalBytes(known, digest)
}

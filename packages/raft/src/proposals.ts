/**
 * Proposals: a leader appends them to its log and reports their outcome.
 *
 * Invariants: only a leader appends entries of its own. The payloads of uncommitted entries stay below the limit,
 * except for one proposal. For each proposal, either its index is committed, or exactly one effect says that it was
 * dropped, forwarded or lost.
 */
import { fromHex, invariant } from '@cipherlog/core'
import type { Core } from './core.ts'
import type { PeerId } from './membership.ts'
import { isPayload, type ProposedEntry, type ProposeMessage } from './messages.ts'
import { type DropReason, emptyDigestHex, type EntryRef, noOpKind } from './types.ts'

export interface ProposalsDump {
  readonly waiting: readonly (readonly [number, number])[]
  readonly uncommittedBytes: number
}

export class Proposals {
  readonly #core: Core
  /** Ids of appended proposals that are not known to be committed, by index. */
  readonly #waiting = new Map<number, number>()
  /** Payload bytes that this leader has appended and not committed. */
  #uncommittedBytes = 0

  constructor(core: Core) {
    this.#core = core
  }

  beginLeading(): void {
    const { log, commit } = this.#core
    this.#uncommittedBytes = 0
    for (let index = commit + 1; index <= log.lastIndex; index++) this.#uncommittedBytes += log.payloadBytes(index)
    // Entries of earlier terms are committed only together with one of this term (Raft §3.6.2).
    this.append({ kind: noOpKind, bytes: 0, digest: fromHex(emptyDigestHex) })
  }

  propose(proposals: readonly (ProposedEntry & { readonly proposalId: number })[], agreedMs = 0): void {
    if (!proposals.every(isPayload)) {
      throw new RangeError('A proposal needs a u16 kind, a u32 length and a digest of 32 bytes')
    }
    const { log, role, replication } = this.#core
    const { lastIndex } = log
    for (const { proposalId, kind, bytes, digest, change } of proposals) {
      const entry = { kind, bytes, digest: digest.slice(), ...(change === undefined ? {} : { change }) }
      if (role !== 'leader') {
        this.#forward(proposalId, entry)
        continue
      }
      const reason = this.#refusal(entry)
      if (reason === undefined) this.append(entry, proposalId, agreedMs)
      else this.#drop(proposalId, reason)
    }
    if (log.lastIndex > lastIndex) replication.broadcastAppend()
  }

  /** Appends the proposals of a follower's clients: all or none, so that payloads and entries match. */
  receive({ entries }: ProposeMessage): void {
    const core = this.#core
    if (core.role !== 'leader') return
    const changes = entries.filter(({ change }) => change !== undefined).length
    const bytes = entries.reduce((sum, entry) => sum + entry.bytes, 0)
    if (changes > 1 || this.#limited(bytes) || entries.some((entry) => this.#refusal(entry) !== undefined)) return
    for (const entry of entries) this.append(entry)
    core.replication.broadcastAppend()
  }

  append({ kind, bytes, digest, change }: ProposedEntry, proposalId?: number, agreedMs = 0): void {
    const core = this.#core
    invariant(core.role === 'leader', 'Only a leader appends entries of its own')
    const { id, electionTicks, maxClockErrorMs } = core.config
    const { voters } = core.reconfiguration.confState
    const time = core.replication.clocks.stamp(
      { id, clockMs: core.clock.wallMs, lastStamp: core.log.lastTime, agreedMs },
      voters,
      core.clock.ticks - electionTicks,
      maxClockErrorMs,
    )
    const index = core.log.lastIndex + 1
    const ref: EntryRef = { term: core.term, index, kind, time, bytes, digest }
    const whole = change === undefined ? ref : { ...ref, change }
    core.log.append(whole)
    core.out.append(whole, proposalId)
    this.#uncommittedBytes += bytes
    if (change !== undefined) core.reconfiguration.appended(index)
    if (proposalId !== undefined) this.#waiting.set(index, proposalId)
  }

  /** Called when the commit index rises from `from` to `to`. */
  committed(from: number, to: number): void {
    const { log, role } = this.#core
    for (let at = from + 1; at <= to; at++) {
      this.#waiting.delete(at)
      if (role === 'leader') this.#uncommittedBytes -= log.payloadBytes(at)
    }
  }

  /** Called when the entries from `from` on are dropped from this log. */
  overwritten(from: number): void {
    for (const [index, proposalId] of this.#waiting) {
      if (index < from) continue
      this.#core.out.effects.push({ type: 'lost', proposalId })
      this.#waiting.delete(index)
    }
  }

  dump(): ProposalsDump {
    return { waiting: [...this.#waiting], uncommittedBytes: this.#uncommittedBytes }
  }

  load({ waiting, uncommittedBytes }: ProposalsDump): void {
    for (const [index, proposalId] of waiting) this.#waiting.set(index, proposalId)
    this.#uncommittedBytes = uncommittedBytes
  }

  #refusal(entry: ProposedEntry): DropReason | undefined {
    const { transfer, reconfiguration } = this.#core
    if (transfer.target !== undefined) return 'transferring'
    // With `stepDownOnRemoval` off, a removed leader remains the leader but accepts no proposals.
    if (!reconfiguration.members.includes(this.#core.id)) return 'not-leader'
    if (entry.change !== undefined) {
      const reason = reconfiguration.refusal(entry.change)
      if (reason !== undefined) return reason
    }
    return this.#limited(entry.bytes) ? 'uncommitted-limit' : undefined
  }

  /** Whether the limit refuses a proposal. One proposal always fits, and so does one without payload. */
  #limited(bytes: number): boolean {
    const sum = this.#uncommittedBytes + bytes
    return this.#uncommittedBytes > 0 && bytes > 0 && sum > this.#core.config.maxUncommittedBytes
  }

  #forward(proposalId: number, entry: ProposedEntry): void {
    const { config, role, leaderId, id, term, out } = this.#core
    if (!config.forwardProposals || role !== 'follower' || leaderId === undefined) {
      return this.#drop(proposalId, 'not-leader')
    }
    out.effects.push({ type: 'forwarded', proposalId, leaderId })
    out.send({ type: 'propose', from: id, to: leaderId, term, entries: [entry] })
  }

  #drop(proposalId: number, reason: DropReason): void {
    const leaderId: PeerId | undefined = this.#core.leaderId
    const effect = { type: 'dropped' as const, proposalId, reason }
    this.#core.out.effects.push(leaderId === undefined ? effect : { ...effect, leaderId })
  }
}

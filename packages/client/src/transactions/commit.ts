/**
 * Commits the commands of a transaction. If one log serves all names, they are one atomic run of a bundle and take no
 * locks. Otherwise they take a two-phase commit ({@link file://./shared-commits.ts}).
 *
 * Invariant: commands go to the logs that they were divided for. If one has ended, the attempt ends as a conflict.
 */
import { errorCode, ProposalOutcomeUnknownError } from '@cipherlog/core'
import { verdicts } from '@cipherlog/format'
import { preparedBytesMax } from '@cipherlog/format/transaction'
import { routingKeyOf } from '@cipherlog/registry'
import { cancellable, type Deadline } from '../model/deadline.ts'
import { logEnded } from '../model/errors.ts'
import type { AtomicWrite } from '../values/atomic.ts'
import type { OpenLog } from '../trust/logs.ts'
import type { CommandOutcome } from '../write/bundler.ts'
import { withoutEffect } from '../write/delivery.ts'
import { doneOf, provenReceipt } from '../write/done.ts'
import { sizeOf } from '../write/seal-bundle.ts'
import { isIndexed } from '../write/seal-context.ts'
import type { SealedWrite } from '../write/write.ts'
import type { Writer } from '../write/writer.ts'
import { namesMax, tooManyNames, type Commands } from './attempt.ts'
import { Conflict, conflictOf, outcomeUnknown, type Committed, type Part } from './outcomes.ts'
import { SharedCommits } from './shared-commits.ts'

/** Room for the fields of a bundle beside its commands, and for the descriptor of a transaction. */
const bundleOverheadBytes = 2048

export class Committer {
  readonly #writer: Writer
  readonly #acrossGroups: SharedCommits

  constructor(writer: Writer) {
    this.#writer = writer
    this.#acrossGroups = new SharedCommits(writer, () => this.#bytesMax)
  }

  /**
   * Adds the commands that keep indexes, and commits all.
   * @param mayShare - as in {@link SharedCommits.commit}.
   * @throws RangeError if the commands are too many or too large, CipherlogError `ERR_NOT_UNIQUE`: before anything is sent.
   */
  async commit(own: Commands, deadline: Deadline | undefined, mayShare = false): Promise<Committed | Conflict> {
    if (own.all.length > namesMax) throw tooManyNames()
    const { registry } = this.#writer.view.current
    const { all, writeCount } = own.all.some(({ place }) => isIndexed(registry, place))
      ? await (await this.#writer.indexes).withEntries(own, deadline)
      : own
    const logs = await this.#logsOf(all, deadline)
    const isOneLog = logs.every((log) => log === logs[0])
    const writes = all.map((write, i) =>
      isOneLog && i === 0 && all.length > 1 ? { ...write, args: { ...write.args, atomic: all.length } } : write,
    )
    let sealed: SealedWrite[]
    try {
      sealed = await this.#writer.seal(writes, logs, { isAtomic: !isOneLog, deadline })
    } catch (error) {
      if (errorCode(error) === logEnded) return new Conflict('ended')
      throw error
    }
    const parts = [...new Set(logs)].map((log): Part => {
      const indexes = [...logs.keys()].filter((index) => logs[index] === log)
      return { log, sealed: indexes.map((i) => sealed[i]!), commands: indexes.map((i) => all[i]!), indexes }
    })
    const bytes = this.#checkedSize(parts)
    if (isOneLog) return this.#inOneLog(parts[0]!, { writeCount, isBulk: own.isBulk }, deadline)
    return this.#acrossGroups.commit({ parts, writeCount, bytes, deadline }, mayShare)
  }

  /** The log of each command. */
  async #logsOf(all: readonly AtomicWrite[], deadline: Deadline | undefined): Promise<OpenLog[]> {
    const { view, contexts } = this.#writer
    const logs: OpenLog[] = []
    for (const { namespace, place } of all) {
      const routingKey = () => routingKeyOf(namespace, place.key)
      logs.push(view.logs.at(routingKey) ?? (await contexts.beforeSending(deadline, () => view.logs.find(routingKey))))
    }
    return logs
  }

  /** The limit is that of one part, so that a split or a merge does not decide whether a transaction fits. */
  get #bytesMax(): number {
    const { bodiesBytesMax } = this.#writer.view.current.registry.genesis.limits
    return Math.min(preparedBytesMax, bodiesBytesMax) - bundleOverheadBytes
  }

  #checkedSize(parts: readonly Part[]): number {
    const bytesMax = this.#bytesMax
    let bytes = 0
    for (const { sealed } of parts) {
      for (const { headBytes, bodyBytes } of sealed.map(({ command }) => sizeOf(command)))
        bytes += headBytes + bodyBytes
    }
    if (bytes <= bytesMax) return bytes
    throw new RangeError(
      `a transaction takes at most ${bytesMax} bytes once it is sealed, and this one has ${bytes}; nothing was written. Divide the work`,
    )
  }

  async #inOneLog(
    part: Part,
    { writeCount, isBulk }: Omit<Commands, 'all'>,
    deadline: Deadline | undefined,
  ): Promise<Committed | Conflict> {
    const { done } = this.#writer
    let outcomes: CommandOutcome[]
    try {
      outcomes = await this.#writer.send(part.sealed, { log: part.log, isOfTransaction: true, isBulk, deadline })
    } catch (error) {
      if (errorCode(error) === logEnded) return new Conflict('ended')
      if (writeCount === 0) throw withoutEffect(error)
      throw error instanceof ProposalOutcomeUnknownError ? outcomeUnknown(error.cause ?? error) : error
    }
    if (outcomes.every(({ verdict }) => verdict === verdicts.applied)) {
      const results = outcomes.flatMap((outcome, i) => {
        const { place } = part.commands[i]!
        return place.op === 'check' ? [] : [doneOf(done, place, outcome)]
      })
      return { id: undefined, writes: () => Promise.resolve(results.slice(0, writeCount)) }
    }
    if (writeCount > 0) {
      // A leader could apply the commands and report a rejection. The next attempt would then do the work a second time.
      const rejected = outcomes.find(({ verdict }) => verdict !== verdicts.applied)!
      await cancellable(deadline, (signal) => provenReceipt(done, rejected, signal)).catch((error: unknown) => {
        throw outcomeUnknown(error)
      })
    }
    return conflictOf(this.#writer, part, outcomes)
  }
}

/**
 * `poll`: each voter has one encrypted ballot, with a proof that it is a valid choice. After the close, trustees open the
 * sums and nothing else. Anyone can verify the result.
 */
import { CipherlogError, namedLike, normalized, PolicyError } from '@cipherlog/core'
import type { NamespaceDefinition } from '@cipherlog/format'
import type { PollDefinition } from '@cipherlog/format/poll'
import { ballotStatementOf, pollKeyOf, trusteesOf, whyNoResult, type Registry } from '@cipherlog/registry'
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { contextOf, startHead, withBodies } from '../keys/seal-command.ts'
import { callOptionKinds, withDeadline, type Deadline, type CallOptions } from '../model/deadline.ts'
import { readWithDeadline } from '../transport/read-retries.ts'
import { findNamespace } from '../trust/namespaces.ts'
import type { LogContext } from '../watch/log-entry.ts'
import type { Done } from '../write/done.ts'
import type { SealContext } from '../write/seal-context.ts'
import type { Writer } from '../write/writer.ts'

export interface PollContext extends LogContext {
  readonly writer: Writer
}

export interface PollOptions extends CallOptions {
  /** Called with the number of ballots that have been read so far. */
  readonly onProgress?: ((ballots: number) => void) | undefined
}

const pollOptionKinds: OptionKinds<PollOptions> = { ...callOptionKinds, onProgress: ['function'] }

export interface PollTrustee {
  /** The client with the trustee's reader key, 16 bytes. Undefined if no client has it. */
  readonly client: Uint8Array | undefined
  readonly label: string | undefined
  /** A revoked trustee cannot open the poll, but whoever has its keyring still has its share. */
  readonly revoked?: true
}

/** The definition of a poll, from the proven registry. */
export interface PollInfo {
  readonly name: string
  readonly question: string | undefined
  readonly options: readonly string[]
  /** The number of options that a ballot chooses. */
  readonly choose: { readonly least: number; readonly most: number }
  /** The first log time at which a ballot counts, in milliseconds since 1970. */
  readonly opensAt: number
  /** The first log time at which a ballot is too late. */
  readonly closesAt: number
  /** A poll with fewer ballots is never opened. */
  readonly ballotsMin: number
  readonly trustees: readonly PollTrustee[]
  /** The number of trustees who open the poll together. So many could also open each ballot. */
  readonly threshold: number
}

/** The result of {@link Poll.open}. */
export interface PollOpened {
  /** The position of this trustee's shares. */
  readonly position: string
  readonly ballots: number
  /** The number of further trustees who had to open the poll when it was read. 0 means that it has its result. */
  readonly sharesMissing: number
}

/** The verified result of a poll. */
export interface PollResult {
  /** In the order of the options. */
  readonly counts: readonly { readonly option: string; readonly votes: number }[]
  readonly ballots: number
  /** The clients whose ballots were counted, in log order, 16 bytes each. */
  readonly voters: readonly Uint8Array[]
  readonly openedBy: readonly PollTrustee[]
  /** The position of the last shares that were needed. */
  readonly position: string
  /** The tree size of the checkpoint that proves that position. */
  readonly treeSize: number
}

/** A handle for a `poll` namespace. */
export class Poll {
  readonly namespace: string
  readonly #context: PollContext

  constructor(namespace: string, context: PollContext) {
    this.namespace = namespace
    this.#context = context
  }

  /**
   * Returns the question, the options, the times and the trustees. It needs no identity.
   * @throws PolicyError `ERR_POLICY_NAMESPACE`, `ERR_POLICY_RULES`.
   */
  async info(options: CallOptions = {}): Promise<PollInfo> {
    checkOptions('info', options, callOptionKinds)
    const namespace = await readWithDeadline(this.#context.replicas, options, () => this.#find())
    return pollInfoOf(this.#context.view.current.registry, namespace)
  }

  /**
   * Casts the ballot of this client, which needs the grant `vote`. Only its first ballot counts. Everyone sees that it has
   * voted, but not how.
   * @param choices - the names of the chosen options.
   * @throws RangeError if the poll does not allow this choice, before anything is sent.
   * @throws RejectedError `ERR_REJECTED_VOTED`, `ERR_REJECTED_POLL_CLOSED`; otherwise as `Kv.put`.
   */
  async vote(choices: readonly string[], options: CallOptions = {}): Promise<Done> {
    checkArgument('the choices of vote()', choices, 'Array')
    for (const choice of choices) checkArgument('a choice', choice, 'string')
    checkOptions('vote', options, callOptionKinds)
    const { writer } = this.#context
    const seal = async ({ identity, namespace, active: { keyEpoch, version } }: SealContext) => {
      const votes = votesOf(namespace.poll!, choices)
      const head = startHead({ namespace, op: 'vote', keyEpoch, random: writer.random })
      const context = contextOf(writer.cluster, identity.client, head)
      const statement = ballotStatementOf(version.publicKey!, namespace.poll!, context)
      const { babyJubjub, proveBallot } = await import('../sums/zk-provers.ts')
      return withBodies(head, proveBallot(babyJubjub(), statement, votes, writer.random))
    }
    const place = { namespace: this.namespace, machine: 'poll', op: 'vote' } as const
    return this.#whenFound(options, (deadline) => writer.write({ place, seal }, { deadline }))
  }

  /**
   * Gives the decryption shares of this keyring's trustee, whose client needs the grant `open`. It first verifies every
   * ballot, and waits until a quorum has cosigned their tally. The keyring is saved with the digest of that tally, and
   * never opens another one of this poll. Repeating the call is safe.
   * @throws PolicyError `ERR_POLL_RUNNING` before the close; RejectedError `ERR_REJECTED_FEW_BALLOTS`.
   * @throws CipherlogError `ERR_POLL_OPENED` if the ballots have changed since this trustee opened the poll,
   *   `ERR_KEY_MISSING`; VerificationError `ERR_VERIFY_POLL`.
   */
  async open(options: PollOptions = {}): Promise<PollOpened> {
    checkOptions('open', options, pollOptionKinds)
    const { openPoll } = await import('./opening.ts')
    return this.#whenFound(options, (deadline) => openPoll(this.#context, this.namespace, deadline, options.onProgress))
  }

  /**
   * Verifies every ballot and the shares of the trustees, and returns the counts. It needs no identity and no key.
   * @throws CipherlogError `ERR_POLL_NOT_OPENED` until enough trustees have opened the poll. Its `details` have `ballots`
   *   and `sharesMissing`. VerificationError `ERR_VERIFY_POLL`.
   */
  async result(options: PollOptions = {}): Promise<PollResult> {
    checkOptions('result', options, pollOptionKinds)
    const context = this.#context
    const { readPoll } = await import('./replay.ts')
    return readWithDeadline(context.replicas, options, async (signal) => {
      const namespace = await this.#find()
      const read = await readPoll(context, namespace, { signal, onProgress: options.onProgress })
      const { counts, tally, voters, openedBy, openings } = read
      const info = pollInfoOf(context.view.current.registry, namespace)
      if (counts === undefined) {
        const why = whyNoResult(context.view.current.registry, namespace, read, context.clock.now())
        const message = `The poll ${info.name} has no result: ${why}. Ballots cast: ${tally.ballots}.`
        const sharesMissing = info.threshold - openedBy.length
        const details = { ballots: tally.ballots, sharesMissing, closesAt: info.closesAt }
        throw new CipherlogError('ERR_POLL_NOT_OPENED', message, { details })
      }
      const { position, checkpoint } = await [...openings.values()].at(-1)!.receipt({ signal, published: true })
      return {
        counts: counts.map((votes, i) => ({ option: info.options[i]!, votes })),
        ballots: tally.ballots,
        voters,
        openedBy: openedBy.map((trustee) => info.trustees[trustee]!),
        position,
        treeSize: checkpoint.size,
      }
    })
  }

  #whenFound<T>(options: CallOptions, write: (deadline: Deadline | undefined) => Promise<T>): Promise<T> {
    const { writer } = this.#context
    return withDeadline(writer.clock, options, async (deadline) => {
      await writer.contexts.beforeSending(deadline, () => this.#find())
      return write(deadline)
    })
  }

  async #find(): Promise<NamespaceDefinition> {
    const { view } = this.#context
    const namespace = await findNamespace(view, this.namespace, 'poll')
    if (namespace.poll !== undefined) return namespace
    throw new PolicyError(
      'ERR_POLICY_NAMESPACE',
      `The namespace ${this.namespace} runs an application's own machine, and is not a built-in poll.`,
    )
  }
}

function pollInfoOf(registry: Registry, namespace: NamespaceDefinition): PollInfo {
  const { question, options, least, most, opensAt, closesAt, ballotsMin } = namespace.poll!
  const { threshold } = pollKeyOf(registry, namespace)
  const trustees = trusteesOf(registry, namespace).map((client) => ({
    client: client?.id,
    label: client?.label,
    ...(client?.revoked && { revoked: true as const }),
  }))
  return {
    name: namespace.name,
    question,
    options,
    choose: { least, most },
    opensAt,
    closesAt,
    ballotsMin,
    trustees,
    threshold,
  }
}

/** 1 for each chosen option, and 0 for the others. Errors do not repeat a valid choice, because errors are logged. */
function votesOf({ options, least, most }: PollDefinition, choices: readonly string[]): number[] {
  const chosen = choices.map((choice) => {
    const alike = namedLike(options, choice, (option) => option)
    return normalized(alike.length === 1 ? alike[0]! : choice)
  })
  const votes = options.map((option) => chosen.reduce((sum, choice) => sum + Number(choice === normalized(option)), 0))
  if (votes.reduce((sum, vote) => sum + vote) !== chosen.length) {
    throw new RangeError(
      `a choice is not an option of the poll; it has ${options.map((each) => JSON.stringify(each)).join(', ')}`,
    )
  }
  if (votes.some((vote) => vote > 1)) throw new RangeError('a ballot chooses each option at most once')
  if (chosen.length < least || chosen.length > most) {
    throw new RangeError(
      `a ballot of this poll must choose ${least === most ? least : `${least} to ${most}`} of the options`,
    )
  }
  return votes
}

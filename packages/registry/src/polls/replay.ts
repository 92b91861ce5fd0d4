/**
 * Verifies a poll from its commands, for trustees and for strangers (docs/reference/protocol.md "Polls"). It trusts no
 * replica for the ballots: each must be of a different voter and have a valid proof, and every opening must name exactly
 * their tally.
 *
 * The caller verifies the signature of each command, and the receipt of an opening. That receipt shows that no ballot is
 * missing.
 */
import { equalBytes, invariant, toHex, VerificationError } from '@cipherlog/core'
import { elgamalCiphertextBytes, elgamalPointBytes, openWithShares } from '@cipherlog/crypto/evaluate/elgamal'
import { labelledHash, labels, sha256 } from '@cipherlog/crypto/hash'
import { allHold, babyJubjub, readBallot, readProof, readShares, type ReadProof } from '@cipherlog/crypto/zk'
import { contextBytes, type CommandBodies, type CommandHead, type NamespaceDefinition } from '@cipherlog/format'
import type { PollDefinition, PollTally } from '@cipherlog/format/poll'
import { wasVoter } from '../events/check-client.ts'
import type { ClientEntry } from '../registry-state.ts'
import type { Registry } from '../registry.ts'
import { ballotStatementOf, emptyTally, isSameTally, openingOf, pollKeyOf, withBallot, type PollKey } from './tally.ts'

/** Proofs that are checked together. A larger batch saves little, and blocks the thread for longer. */
const batchProofsMax = 32

/** A command of the poll that a replica reports as applied. */
export interface PollCommand {
  /** The client that has signed it. */
  readonly client: ClientEntry
  readonly head: CommandHead
  /** Attacker-controlled. */
  readonly bodies: CommandBodies | undefined
  readonly position: string
}

export class PollReplay {
  readonly key: PollKey
  readonly #registry: Registry
  readonly #name: string
  readonly #poll: PollDefinition
  #tally: PollTally
  /** By the id of their line's first client in hex, in the order of their ballots. */
  readonly #voters = new Map<string, Uint8Array>()
  readonly #shares = new Map<number, Uint8Array>()
  /** `finish` checks these first, so that nothing unproven leaves this class. */
  #unchecked: { readonly position: string; readonly proof: ReadProof | undefined }[] = []

  /** @param namespace - a poll of the registry. */
  constructor(registry: Registry, namespace: NamespaceDefinition) {
    this.key = pollKeyOf(registry, namespace)
    this.#registry = registry
    this.#name = namespace.name
    this.#poll = namespace.poll!
    this.#tally = emptyTally(this.#poll)
  }

  /** Takes the next applied command. @throws VerificationError `ERR_VERIFY_POLL`; the replay is then useless. */
  add({ client, head, bodies, position }: PollCommand): void {
    const opening = head.op === 'open' ? openingOf(head) : undefined
    if (head.op !== 'vote' && opening === undefined) throw this.#invalid(position, 'is neither a ballot nor an opening')
    if (opening !== undefined && !isSameTally(opening.tally, this.#tally)) {
      throw this.#invalid(position, `names another tally than that of the ${this.#tally.ballots} ballots before it`)
    }
    if (opening !== undefined && opening.trustee === undefined) return
    const [ciphertext, proof] = (['ciphertext', 'proof'] as const).map((part) => {
      const [body, digest] = [bodies?.[part], head[part]?.sha256]
      if (body !== undefined && digest !== undefined && equalBytes(sha256(body), digest)) return body
      throw this.#invalid(position, `lacks the ${part} that its client has signed`)
    }) as [Uint8Array, Uint8Array]
    const context = labelledHash(labels.context, contextBytes(this.#registry.cluster, client.id, head))
    const proven = { position, context, ciphertext, proof }
    if (opening === undefined) this.#addBallot(client, proven)
    else this.#addShares(opening.trustee!, proven)
    if (this.#unchecked.length >= batchProofsMax) this.#check()
  }

  #addBallot(voter: ClientEntry, { position, context, ciphertext, proof }: ProvenBodies): void {
    if (!wasVoter(this.#registry.clientInPoll(voter, this.#name), this.#name))
      throw this.#invalid(position, 'is of a client that was never allowed to vote')
    const line = toHex(this.#registry.firstOfLine(voter.id))
    if (this.#voters.has(line)) throw this.#invalid(position, 'is the second ballot of its voter')
    if (this.#shares.size > 0) throw this.#invalid(position, 'is a ballot that follows an opening')
    const statement = ballotStatementOf(this.key.publicKey, this.#poll, context)
    const fits = ciphertext.length === this.#tally.sums.length
    const read = fits ? readProof(() => readBallot(babyJubjub(), statement, { ciphertext, proof })) : undefined
    if (read === undefined) throw this.#invalid(position, 'is a malformed ballot')
    this.#unchecked.push({ position, proof: read })
    this.#voters.set(line, voter.id)
    this.#tally = withBallot(this.#tally, voter.id, ciphertext)
  }

  #addShares(trustee: number, { position, context, ciphertext: shares, proof }: ProvenBodies): void {
    if (trustee >= this.key.trustees.length) throw this.#invalid(position, 'names no trustee of the poll')
    const statement = { publicShare: this.key.publicShare(trustee), context, sums: this.#tally.sums }
    this.#unchecked.push({ position, proof: readProof(() => readShares(babyJubjub(), statement, { shares, proof })) })
    this.#shares.set(trustee, shares)
  }

  /** The number of ballots so far, for a display of progress. Their proofs may not be checked yet. */
  get ballotsRead(): number {
    return this.#tally.ballots
  }

  /** Whether enough trustees have given shares. Their proofs may not be checked yet. */
  get hasEnoughShares(): boolean {
    return this.#shares.size >= this.key.threshold
  }

  /** The verified state after the commands so far. @throws VerificationError `ERR_VERIFY_POLL`. */
  finish(): ReplayedPoll {
    this.#check()
    return {
      tally: this.#tally,
      voters: [...this.#voters.values()],
      openedBy: [...this.#shares.keys()],
      counts: this.hasEnoughShares ? this.#poll.options.map((_, option) => this.#countOf(option)) : undefined,
    }
  }

  #countOf(option: number): number {
    const partOf = (row: Uint8Array, bytes: number) => row.subarray(option * bytes, (option + 1) * bytes)
    const shares = new Map([...this.#shares].map(([trustee, row]) => [trustee, partOf(row, elgamalPointBytes)]))
    const count = openWithShares(partOf(this.#tally.sums, elgamalCiphertextBytes), shares, this.#tally.ballots)
    invariant(count !== undefined, 'Proven shares of proven ballots opened to no count.')
    return count
  }

  #check(): void {
    const holds = (some: readonly { readonly proof: ReadProof | undefined }[]): boolean =>
      allHold(
        babyJubjub(),
        some.map(({ proof }) => proof),
      )
    if (!holds(this.#unchecked)) {
      throw this.#invalid(this.#unchecked.find((each) => !holds([each]))!.position, 'has an invalid proof')
    }
    this.#unchecked = []
  }

  #invalid(position: string, what: string): VerificationError {
    return new VerificationError(
      'ERR_VERIFY_POLL',
      `The poll ${this.#name} does not verify: the command at ${position} ${what}. Ask another replica; if all answer so, audit the log.`,
      { details: { poll: this.#name, position } },
    )
  }
}

export interface ReplayedPoll {
  readonly tally: PollTally
  /** Client ids, in the order of their ballots. */
  readonly voters: readonly Uint8Array[]
  /** The members of the keyset who have given their shares. */
  readonly openedBy: readonly number[]
  /** The votes for each option; undefined until enough trustees have given their shares. */
  readonly counts: readonly number[] | undefined
}

interface ProvenBodies {
  readonly position: string
  readonly context: Uint8Array
  readonly ciphertext: Uint8Array
  readonly proof: Uint8Array
}

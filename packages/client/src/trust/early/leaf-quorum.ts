/**
 * Collects the signatures of a quorum on leaves that no checkpoint covers yet (docs/reference/protocol.md "Early reads").
 *
 * Invariant: each member counts once, by its signature and never by its address. No answer of a replica fails a read here,
 * because a leaf without a quorum waits for its checkpoint instead.
 */
import { CipherlogError, decode, equalBytes, toHex, VerificationError } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import { leafConfirmation, signedLeafConfirmation } from '@cipherlog/format'
import { Answers } from '../../transport/hedged-request.ts'
import { SharedRequests } from '../../transport/shared-requests.ts'
import type { OpenLog } from '../logs.ts'

/** Each request costs a quorum of signatures, so further leaves wait and share the next one. */
const requestsAtOnceMax = 2
/** After this time without an answer, the remaining replicas are asked too. */
const hedgeMs = 50
/** After this time without a quorum, the read waits for the checkpoint. */
const quorumMsMax = 1_000
/** How long no replica is asked after too few members have answered, as in a cluster that is not upgraded yet. */
const pauseMs = 5_000

export interface HashedLeaf {
  readonly leaf: number
  /** The RFC 6962 hash of the record, 32 bytes. */
  readonly hash: Uint8Array
}

/** A verified confirmation. */
interface Vote {
  readonly address: string
  /** The peer id in hex. */
  readonly member: string
  readonly hashes: ReadonlyMap<number, Uint8Array>
  readonly signed: Uint8Array
}

export class LeafQuorum {
  readonly #log: OpenLog
  readonly #requests = new SharedRequests(requestsAtOnceMax, (leaves: HashedLeaf[]) => this.#collect(leaves))
  /** The addresses of the last quorum. They are asked first, so a replica that is down delays only one request. */
  #lastQuorum: readonly string[] = []
  #pausedUntil = -Infinity

  constructor(log: OpenLog) {
    this.#log = log
  }

  /** @returns the signed confirmations of a quorum, or undefined if no quorum signs this hash. */
  async confirm(leaf: HashedLeaf): Promise<Uint8Array[] | undefined> {
    const votes = this.#quorumFor(leaf, await this.#requests.add(leaf))
    if (votes !== undefined) this.#lastQuorum = votes.map(({ address }) => address)
    return votes?.map(({ signed }) => signed)
  }

  #quorumFor({ leaf, hash }: HashedLeaf, votes: ReadonlyMap<string, Vote>): Vote[] | undefined {
    const agreeing = [...votes.values()].filter(({ hashes }) => hashes.has(leaf) && equalBytes(hashes.get(leaf)!, hash))
    return agreeing.length >= this.#log.view.signers.quorum ? agreeing : undefined
  }

  /** @returns the votes by member. */
  async #collect(leaves: readonly HashedLeaf[]): Promise<Map<string, Vote>> {
    const { view, replicas } = this.#log
    const { clock } = replicas
    const { quorum } = view.signers
    const votes = new Map<string, Vote>()
    if (clock.monotonic() < this.#pausedUntil) return votes
    const deadline = clock.monotonic() + quorumMsMax
    const unasked = [...new Set([...this.#lastQuorum, replicas.preferred, ...replicas.addresses])]
    const answers = new Answers<Vote>(clock)
    const ask = (count: number): void => {
      for (const address of unasked.splice(0, count)) answers.add(address, this.#ask(address, leaves))
    }
    ask(quorum)
    while (answers.awaited.length > 0 && clock.monotonic() < deadline) {
      const answer = await answers.next(hedgeMs)
      if (answer !== undefined && 'value' in answer) {
        votes.set(answer.value.member, answer.value)
        if (leaves.every((leaf) => this.#quorumFor(leaf, votes) !== undefined)) return votes
        if (answers.awaited.length > 0) continue
      } else if (answer !== undefined && !(answer.error instanceof CipherlogError)) throw answer.error as Error
      ask(unasked.length)
    }
    if (votes.size < quorum || answers.awaited.length > 0) this.#pausedUntil = clock.monotonic() + pauseMs
    return votes
  }

  async #ask(address: string, asked: readonly HashedLeaf[]): Promise<Vote> {
    const { view, replicas } = this.#log
    const signed = await replicas.connection(address).confirmLeaves(asked.map(({ leaf }) => leaf))
    const [statement, signature] = decode(signedLeafConfirmation, signed)
    const { origin, replica, leaves } = decode(leafConfirmation, statement)
    const member = view.signers.members.find(({ peerId }) => equalBytes(peerId, replica))
    if (
      member === undefined ||
      origin !== view.trusted.origin ||
      !verifyLabelled(member.answerKey, labels.leafConfirmation, statement, signature)
    ) {
      throw new VerificationError(
        'ERR_VERIFY_CONFIRMATION',
        'No member has signed the confirmation for this log; check the replica that sent it.',
      )
    }
    return { address, member: toHex(replica), hashes: new Map(leaves), signed }
  }
}

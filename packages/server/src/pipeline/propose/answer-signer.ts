/**
 * Signs the answers to proposals. With many clients a signature is the most expensive step of an answer, so those that are
 * ready together share one, as the responses of Roughtime do: it covers the root of a Merkle tree of the answers.
 */
import { encode } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { answersPerSignatureMax, sharedApplied, signedApplied } from '@cipherlog/format'
import { smallTree } from '@cipherlog/merkle/tree'
import { leafHash } from '@cipherlog/merkle/verify'
import { signAnswer } from '../sign-answer.ts'

export class AnswerSigner {
  readonly #answerKey: Uint8Array
  /** The answers that wait for the next signature, and their signed forms. */
  #next: { readonly statements: Uint8Array[]; readonly signed: Promise<Uint8Array[]> } | undefined

  constructor(answerKey: Uint8Array) {
    this.#answerKey = answerKey
  }

  /** @returns a `signed-applied`. @throws as {@link signAnswer} */
  alone(statement: Uint8Array): Uint8Array {
    return encode(signedApplied, [statement, signAnswer(this.#answerKey, labels.applied, statement)])
  }

  /**
   * Waits only for the microtasks that are queued already. They answer the other entries that were applied in the same run.
   * @returns a `shared-applied`, or a `signed-applied` if no other answer was ready. @throws as {@link signAnswer}
   */
  shared(statement: Uint8Array): Promise<Uint8Array> {
    if (this.#next === undefined || this.#next.statements.length === answersPerSignatureMax) {
      const statements: Uint8Array[] = []
      this.#next = { statements, signed: Promise.resolve(statements).then(this.#signTogether) }
    }
    const index = this.#next.statements.push(statement) - 1
    return this.#next.signed.then((all) => all[index]!)
  }

  readonly #signTogether = (statements: readonly Uint8Array[]): Uint8Array[] => {
    if (this.#next?.statements === statements) this.#next = undefined
    if (statements.length === 1) return [this.alone(statements[0]!)]
    const { root, proofs } = smallTree(statements.map(leafHash))
    const signature = signAnswer(this.#answerKey, labels.sharedApplied, root)
    return statements.map((each, i) => encode(sharedApplied, [each, signature, i, statements.length, proofs[i]!]))
  }
}

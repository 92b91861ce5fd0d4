/** The answers that a replica signs together, as the SDK verifies them. */
import { decode, encode, systemRandom } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { generateSigningKey, signLabelled } from '@cipherlog/crypto/signature'
import { applied, sharedApplied, signedApplied } from '@cipherlog/format'
import { leafHash, nodeHash } from '@cipherlog/merkle/verify'
import { expect, test } from 'vitest'
import { openApplied } from '../../packages/client/src/write/delivery.ts'
import { AnswerSigner } from '../../packages/server/src/pipeline/propose/answer-signer.ts'

const origin = 'example.com/log/0'
const { secretKey, publicKey } = generateSigningKey(systemRandom)
const view = { signers: { members: [{ answerKey: publicKey }] }, trusted: { origin } } as never
const statementOf = (leaf: number) =>
  encode(applied, { version: 1, origin, leaf, digest: sha256(Uint8Array.of(leaf)), verdicts: [0] })
const signer = new AnswerSigner(secretKey)
const answersOf = (count: number) => Promise.all(Array.from({ length: count }, (_, i) => signer.shared(statementOf(i))))

test.each([
  [1, 1],
  [2, 1],
  [7, 1],
  [256, 1],
  [257, 2],
  [300, 2],
])('each of %i answers verifies separately, and together they have %i signatures', async (count, signatures) => {
  const answers = await answersOf(count)
  expect(answers.map((answer) => openApplied(answer, view).leaf)).toEqual([...answers.keys()])
  const signatureOf = (answer: Uint8Array) =>
    String((answer[0] === 0x82 ? decode(signedApplied, answer) : decode(sharedApplied, answer))[1])
  expect(new Set(answers.map(signatureOf)).size).toBe(signatures)
})

test('a shared signature proves no other statement, and a signature for another purpose cannot replace it', async () => {
  const [statement, signature, index, count, proof] = decode(sharedApplied, (await answersOf(2))[0]!)
  const root = nodeHash(leafHash(statement), proof[0]!)
  const forged = [
    encode(sharedApplied, [statementOf(9), signature, index, count, proof]),
    encode(sharedApplied, [statement, signature, 1, count, proof]),
    encode(sharedApplied, [statement, signature, 2, count, proof]),
    encode(sharedApplied, [statement, signature, index, count, [root]]),
    encode(sharedApplied, [statement, signature, index, 3, [proof[0]!, root]]),
    encode(sharedApplied, [statement, signLabelled(secretKey, labels.applied, root), index, count, proof]),
    encode(signedApplied, [statement, signature]),
  ]
  for (const answer of forged) {
    expect(() => openApplied(answer, view)).toThrow(expect.objectContaining({ code: 'ERR_VERIFY_APPLIED' }) as Error)
  }
})

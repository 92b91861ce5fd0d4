import { toHex } from '@cipherlog/core'
import { expect, onTestFinished, test, vi } from 'vitest'
import { labels } from '../../hash/labels.ts'
import { verifyAnswer } from '../answer.ts'
import { publicKeyOf, sign, signLabelled, verifyUsing } from '../signature.ts'
import { answersBeforeLoading, AnswerTables } from './answer-tables.ts'
import { signaturesToEarn } from './key-tables.ts'
import type { NativeTables } from './native.ts'

const secretKey = new Uint8Array(32).fill(7)
const publicKey = publicKeyOf(secretKey)
const answersToEarn = answersBeforeLoading + signaturesToEarn - 1

let messages = 0
/** Each message is new, because a remembered signature is not counted. */
const nextMessage = (): Uint8Array => new TextEncoder().encode(`answer ${messages++}`)

/** Tables whose native verdict the test sets. OpenSSL confirms every acceptance. */
function tablesWith({ hasBinary = true } = {}) {
  const state = { verdict: true, loads: 0, verdicts: 0 }
  const native: NativeTables = {
    source: '',
    baseTableBytes: 1,
    keyTableBytes: 1,
    hasPrimeOrder: () => false,
    fillBaseTable: (table) => table.fill(1),
    fillKeyTable: (table) => table.fill(1),
    verify() {
      state.verdicts++
      return state.verdict
    },
  }
  const load = (): NativeTables | undefined => {
    state.loads++
    return hasBinary ? native : undefined
  }
  const tables = new AnswerTables(load, { bytes: (length) => new Uint8Array(length) })
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue()
  onTestFinished(() => warn.mockRestore())
  const accepts = (isGood: boolean): boolean => {
    const message = nextMessage()
    return verifyUsing(tables, publicKey, message, sign(secretKey, isGood ? message : nextMessage()))
  }
  const answer = (count: number): void => {
    for (let i = 0; i < count; i++) expect(accepts(true)).toBe(true)
  }
  return { state, warn, accepts, answer }
}

test.each([true, false])('the binary is loaded once, and only after enough good answers (usable: %s)', (hasBinary) => {
  const { state, warn, accepts, answer } = tablesWith({ hasBinary })
  answer(answersBeforeLoading - 1)
  expect([accepts(false), state.loads]).toEqual([false, 0])
  answer(signaturesToEarn + 2)
  expect(state).toMatchObject({ loads: 1, verdicts: hasBinary ? 3 : 0 })
  expect(warn).not.toHaveBeenCalled()
})

test.each([
  { fault: 'refuses the answer that earned it', before: answersToEarn - 1, isGood: true },
  { fault: 'refuses a good answer', before: answersToEarn, isGood: true },
  { fault: 'accepts a bad answer of the sample', before: answersToEarn, isGood: false },
])('if a table $fault, OpenSSL decides, the tables stay off, and one warning says so', ({ before, isGood }) => {
  const { state, warn, accepts, answer } = tablesWith()
  answer(before)
  state.verdict = !isGood
  expect(accepts(isGood)).toBe(isGood)
  const { verdicts } = state
  answer(answersToEarn + 1)
  expect([accepts(false), state.verdicts]).toEqual([false, verdicts])
  expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining('has turned its tables off'), {
    type: 'CipherlogWarning',
    code: 'ERR_INVARIANT',
    detail: expect.stringContaining(toHex(publicKey)),
  })
})

test('verifyAnswer() accepts only the right key, label and bytes, before and after the key has a table', () => {
  const otherKey = publicKeyOf(new Uint8Array(32).fill(8))
  for (let i = 0; i < answersToEarn + 2; i++) {
    const answer = nextMessage()
    const signature = signLabelled(secretKey, labels.applied, answer)
    expect(verifyAnswer(publicKey, answer, signature)).toBe(true)
    if (i > 0 && i < answersToEarn) continue
    expect(verifyAnswer(otherKey, answer, signature)).toBe(false)
    expect(verifyAnswer(publicKey, nextMessage(), signature)).toBe(false)
    expect(verifyAnswer(publicKey, answer, signLabelled(secretKey, labels.bundle, answer))).toBe(false)
  }
})

test('verifyAnswer() accepts the last valid signature again only if every byte is the same', () => {
  const root = nextMessage()
  const [key, signature] = [publicKey.slice(), signLabelled(secretKey, labels.sharedApplied, root)]
  const isValid = () => verifyAnswer(key, root, signature, labels.sharedApplied)
  const verify = vi.spyOn(AnswerTables.prototype, 'verify')
  onTestFinished(() => verify.mockRestore())
  expect([isValid(), isValid()]).toEqual([true, true])
  expect(verify).toHaveBeenCalledTimes(1)
  expect(verifyAnswer(key, root, signature, labels.applied)).toBe(false)
  for (const part of [key, root, signature]) {
    part[part.length - 1]! ^= 1
    expect([isValid(), isValid()]).toEqual([false, false])
    part[part.length - 1]! ^= 1
    expect(isValid()).toBe(true)
  }
})

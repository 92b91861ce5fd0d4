import { describe, expect, test } from 'vitest'
import {
  bfvSuites,
  inspectKeySwitch,
  keySwitchParts,
  loadBfvEvaluator,
  type BfvSuiteNumber,
} from '../evaluate/bfv/index.ts'
import { loadBfvClient } from './index.ts'

const valuesOf = (slots: BigInt64Array, count: number) => [...slots.subarray(0, count)].map(Number)

describe.each<BfvSuiteNumber>([4, 5])('suite %i', (suite) => {
  test('rekeyed sums keep their values under the new key, and accept further additions', async () => {
    const [client, evaluator] = [await loadBfvClient(suite), await loadBfvEvaluator(suite)]
    const [before, after] = [client.generateKey(), client.generateKey()]
    const keySwitch = client.makeKeySwitch({ from: before.secretKey, to: after.secretKey })
    const encrypt = (values: number[], { publicKey } = before) => client.encrypt({ publicKey, values })
    const sums = [evaluator.add(undefined, encrypt([5, -7]), encrypt([1000, 0, 3])), encrypt([-1])]
    const [first, second] = evaluator.switchKey(keySwitch, sums)
    expect(evaluator.switchKey(keySwitch, sums)[0]).toEqual(first)
    const open = (ciphertext: Uint8Array, { secretKey } = after) => client.decrypt({ secretKey, ciphertext })
    expect(valuesOf(open(first!), 4)).toEqual([1005, -7, 3, 0])
    expect(valuesOf(open(second!), 2)).toEqual([-1, 0])
    expect(valuesOf(open(evaluator.add(first!, encrypt([1, 1], after))), 3)).toEqual([1006, -6, 3])
    expect(valuesOf(open(first!, before), 4)).not.toEqual([1005, -7, 3, 0])
    const budget = (ciphertext: Uint8Array, { secretKey } = after) =>
      client.openEach({ secretKey, ciphertexts: [ciphertext] })[0]!.noiseBudget
    expect(budget(first!)).toBeGreaterThanOrEqual(budget(sums[0]!, before) - 4)
    // The other direction leads nowhere.
    const back = client.makeKeySwitch({ from: after.secretKey, to: before.secretKey })
    expect(valuesOf(open(evaluator.switchKey(back, sums)[0]!), 4)).not.toEqual([1005, -7, 3, 0])
  })
})

test('no two key-switching keys share a template, because their difference would reveal the keys', async () => {
  const client = await loadBfvClient(4)
  const [from, to] = [client.generateKey().secretKey, client.generateKey().secretKey]
  const uniform = () => keySwitchParts(4, client.makeKeySwitch({ from, to })).map((part) => part.subarray(-8 * 4096))
  const [one, another] = [uniform(), uniform()]
  for (const [i, part] of one.entries()) expect(part).not.toEqual(another[i])
})

test('the gate refuses key-switching keys of another form', async () => {
  const client = await loadBfvClient(4)
  const [from, to] = [client.generateKey().secretKey, client.generateKey().secretKey]
  const good = client.makeKeySwitch({ from, to })
  expect(() => inspectKeySwitch(4, good)).not.toThrow()
  const changedAt = (at: number, value: number) => good.map((byte, i) => (i === at ? value : byte))
  const { publicKeyBytes } = bfvSuites[4]
  expect(() => inspectKeySwitch(4, good.subarray(1))).toThrow(/393506 bytes, not 393505/)
  for (const at of [5, 20, 48, 56, 64 + 48, 64 + publicKeyBytes + 49]) {
    expect(() => inspectKeySwitch(4, changedAt(at, 0xfe))).toThrow(expect.objectContaining({ code: 'ERR_GATE_HEADER' }))
  }
  const coefficient = 64 + publicKeyBytes + 113 + 7
  expect(() => inspectKeySwitch(4, changedAt(coefficient, 1))).toThrow(/not reduced/)
  expect(() => inspectKeySwitch(3, good)).toThrow(/0 bytes/)
})

test('sums of bfv-2048 cannot be moved', async () => {
  const client = await loadBfvClient(3)
  const [from, to] = [client.generateKey().secretKey, client.generateKey().secretKey]
  expect(() => client.makeKeySwitch({ from, to })).toThrow('sums of bfv-2048 cannot be moved to another key')
})

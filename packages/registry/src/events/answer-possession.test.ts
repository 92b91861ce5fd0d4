import { expect, test } from 'vitest'
import { roles } from '@cipherlog/format'
import { provesPossession } from '../model/claims.ts'
import { cosignerSetEvent, ExampleCluster, keyOf } from '../example-cluster.fixture.ts'

test('the proof of possession of an answer key comes from the genesis or the first set that lists it, and stays valid', () => {
  const example = new ExampleCluster()
  const { registry } = example
  const holds = (replica: string): boolean => {
    const answerKey = keyOf(`${replica} answer`)
    const proof = registry.answerPossession(answerKey)
    return proof !== undefined && provesPossession(answerKey, roles.answer, registry.cluster, proof)
  }
  expect(['r1', 'r2', 'r3', 'r4'].map(holds)).toEqual([true, true, true, false])
  example.apply(cosignerSetEvent(['r1', 'r2', 'r4']))
  expect(['r1', 'r2', 'r3', 'r4'].map(holds)).toEqual([true, true, true, true])
})

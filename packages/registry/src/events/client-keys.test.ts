import { roles, type KeyOperation } from '@cipherlog/format'
import { labels } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import { expect, test } from 'vitest'
import { possessionOf } from '../model/claims.ts'
import { clientKeySignature, hasSigned, keyChangeMsMin } from './check-client.ts'
import {
  addClient,
  cluster,
  codeOf,
  ExampleCluster,
  idOf,
  keyOf,
  seedOf,
  signedEvent,
} from '../example-cluster.fixture.ts'
import { buildKeyEvent } from './key-event.ts'
import { signAsClient } from './signed-alone.ts'

type ChangeClientKey = Extract<KeyOperation, { type: 'changeClientKey' }>

const changeKey = (client: string, next: string, present = client): ChangeClientKey => ({
  type: 'changeClientKey',
  client: idOf(client),
  publicKey: keyOf(next),
  possession: possessionOf(seedOf(next), roles.client, cluster),
  signature: clientKeySignature(seedOf(present), { cluster, client: idOf(client), publicKey: keyOf(next) }),
})

function exampleOf({ threshold = 1, rules = 3 } = {}): ExampleCluster {
  const example = new ExampleCluster()
  if (rules > 1) example.apply({ type: 'setRules', rulesVersion: rules })
  example.apply(addClient('wanda'))
  example.apply(addClient('walter'))
  if (threshold === 1) {
    const operators = { threshold, keys: ['olga', 'otto', 'ole'].map(keyOf) }
    example.apply({ type: 'setOperators', operators, possessions: [] })
  }
  return example
}

/** The event as the client sends it by itself. */
const byClient = ({ registry }: ExampleCluster, operation: KeyOperation, signer: string): Uint8Array => {
  const seen = { treeSize: 2, rootHash: new Uint8Array(32) }
  return signAsClient(
    buildKeyEvent({ after: registry, operation, seen, notAfter: 8_640_000_000_000_000 }),
    seedOf(signer),
  )
}

const codeFor = ({ registry, logTime }: ExampleCluster, signed: Uint8Array, later = 0) =>
  codeOf(() => registry.check(signed, { logTime: logTime + later, knowsSeen: () => true }))

test('a client can replace its key by itself if the operator threshold is one', () => {
  const example = exampleOf()
  const change = changeKey('wanda', 'wanda 2')
  expect(codeFor(example, byClient(example, change, 'walter'), 0), 'signed by another').toBe('ERR_REGISTRY_SIGNATURES')
  expect(codeFor(example, byClient(example, change, 'wanda 2')), 'by the new key').toBe('ERR_REGISTRY_SIGNATURES')
  expect(codeFor(example, byClient(example, change, 'wanda'))).toBeUndefined()
  const several = exampleOf({ threshold: 2 })
  expect(codeFor(several, byClient(several, change, 'wanda'))).toBe('ERR_REGISTRY_SIGNATURES')
  expect(codeFor(several, signedEvent(several.registry, change)), 'operators have signed too').toBeUndefined()
  const early = exampleOf({ threshold: 2, rules: 2 })
  expect(codeFor(early, signedEvent(early.registry, change))).toBe('ERR_REGISTRY_RULES')
})

test('a client cannot sign any other event', () => {
  const example = exampleOf()
  for (const operation of [
    addClient('eve'),
    { type: 'revokeClient', client: idOf('walter'), reason: '' },
    { type: 'setGrants', client: idOf('wanda'), grants: [] },
  ] satisfies KeyOperation[]) {
    expect(codeFor(example, byClient(example, operation, 'wanda'))).toBe('ERR_REGISTRY_SIGNATURES')
  }
})

test("operators cannot replace a client's key without the client, and nobody can reuse a key", () => {
  const example = exampleOf({ threshold: 2 })
  const refusal = (operation: KeyOperation) => codeFor(example, signedEvent(example.registry, operation))
  expect(refusal(changeKey('wanda', 'eve', 'eve'))).toBe('ERR_REGISTRY_SIGNATURES')
  expect(refusal({ ...changeKey('wanda', 'eve'), possession: new Uint8Array(64) })).toBe('ERR_REGISTRY_POSSESSION')
  expect(refusal(changeKey('wanda', 'wanda')), 'the present one').toBe('ERR_REGISTRY_KEY_USED')
  expect(refusal(changeKey('wanda', 'walter'))).toBe('ERR_REGISTRY_KEY_USED')
  expect(refusal(changeKey('nobody', 'eve'))).toBe('ERR_REGISTRY_UNKNOWN')
  example.apply(changeKey('wanda', 'wanda 2'))
  expect(refusal(changeKey('wanda', 'wanda', 'wanda 2')), 'one that it had').toBe('ERR_REGISTRY_KEY_USED')
  expect(refusal(changeKey('wanda', 'eve')), 'signed by one that it had').toBe('ERR_REGISTRY_SIGNATURES')
  example.apply({ type: 'revokeClient', client: idOf('wanda'), reason: 'stolen' })
  expect(refusal(changeKey('wanda', 'wanda 3', 'wanda 2'))).toBe('ERR_REGISTRY_REVOKED')
})

test('a stolen client key can delay operators at most once an hour', () => {
  const example = exampleOf()
  example.apply(changeKey('wanda', 'wanda 2'))
  const next = changeKey('wanda', 'wanda 3', 'wanda 2')
  const soon = example.registry.client(idOf('wanda'))!.keyChangedAt! + keyChangeMsMin - example.logTime
  expect(codeFor(example, byClient(example, next, 'wanda 2'), soon - 1)).toBe('ERR_REGISTRY_KEY_STATE')
  expect(codeFor(example, byClient(example, next, 'wanda 2'), soon)).toBeUndefined()
  expect(codeFor(example, signedEvent(example.registry, next)), 'operators are not held up').toBeUndefined()
})

test('hasSigned() accepts what the client signed under any of its keys', () => {
  const example = exampleOf()
  example.apply(changeKey('wanda', 'wanda 2'))
  const wanda = example.registry.client(idOf('wanda'))!
  const bytes = new Uint8Array([1, 2, 3])
  const by = (signer: string) =>
    hasSigned(wanda, labels.bundle, bytes, signLabelled(seedOf(signer), labels.bundle, bytes))
  expect([by('wanda'), by('wanda 2'), by('walter')]).toEqual([true, true, false])
})

import { type KeyOperation, suites } from '@cipherlog/format'
import { expect, test } from 'vitest'
import {
  codeOf,
  createKeyset,
  ExampleCluster,
  idOf,
  memberKeysVersion,
  signedEvent,
} from '../example-cluster.fixture.ts'

const nameKey = (version: number, check = version): KeyOperation => ({
  type: 'replaceNameKey',
  version,
  check: new Uint8Array(33).fill(check, 0, 1),
  shares: [],
})

function exampleOf(rulesVersion = 3) {
  const example = new ExampleCluster()
  if (rulesVersion > 1) example.apply({ type: 'setRules', rulesVersion })
  example.apply(createKeyset('orders', suites.hpkeXwing, memberKeysVersion('orders', [0, 1])))
  const { registry } = example
  const create = (name: string) =>
    example.apply({ type: 'createNamespace', name, machine: 'kv', suite: 1, keyset: idOf('orders'), readPolicy: 1 })
  const refusal = (operation: KeyOperation) =>
    codeOf(() => registry.check(signedEvent(registry, operation), { logTime: example.logTime, knowsSeen: () => true }))
  return { example, registry, create, refusal }
}

test('a namespace uses the name keys from the one at its creation up to the current one', () => {
  const { example, registry, create } = exampleOf()
  create('old')
  expect([registry.nameKeys, registry.nameKeysOf('old')]).toEqual([[], undefined])
  example.apply(nameKey(2))
  create('newer')
  example.apply(nameKey(3))
  create('newest')
  expect(['old', 'newer', 'newest'].map((name) => registry.nameKeysOf(name))).toEqual([
    { first: 1, current: 3 },
    { first: 2, current: 3 },
    { first: 3, current: 3 },
  ])
  const copy = registry.copy()
  expect([copy.nameKeys.map(({ version }) => version), copy.nameKeysOf('newer')]).toEqual([
    [2, 3],
    { first: 2, current: 3 },
  ])
})

test('versions must be consecutive, and the first event may name any version', () => {
  const { example, refusal } = exampleOf()
  expect([refusal(nameKey(7)), refusal(nameKey(7, 6))]).toEqual([undefined, 'ERR_REGISTRY_KEY_STATE'])
  example.apply(nameKey(4))
  expect([3, 4, 5, 6].map((version) => refusal(nameKey(version)))).toEqual([
    'ERR_REGISTRY_KEY_STATE',
    'ERR_REGISTRY_KEY_STATE',
    undefined,
    'ERR_REGISTRY_KEY_STATE',
  ])
})

test('older rules keep the first name key', () => {
  expect([1, 2].map((rules) => exampleOf(rules).refusal(nameKey(2)))).toEqual([
    'ERR_REGISTRY_RULES',
    'ERR_REGISTRY_RULES',
  ])
})

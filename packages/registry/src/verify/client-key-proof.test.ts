import { encode } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import { commandBundle, group0, roles, signedCommandBundle, type KeyOperation } from '@cipherlog/format'
import { clientKeyProof, type ClientKeyProof } from '@cipherlog/format/disclosure'
import { expect, test } from 'vitest'
import { clientKeySignature } from '../events/check-client.ts'
import { buildKeyEvent, signKeyEvent, type ChainPosition } from '../events/key-event.ts'
import { addClient, cluster, ExampleCluster, idOf, keyOf, seedOf, signedEvent } from '../example-cluster.fixture.ts'
import { possessionOf } from '../model/claims.ts'
import { proveKeyOfBundle, verifyBundleSigner } from './client-key-proof.ts'
import { openGenesis } from '../model/genesis.ts'

function bundleOf(client: string, signer = client, forCluster = cluster): Uint8Array {
  const head = { namespace: 'a', op: 'put', keyset: idOf('k'), keyEpoch: 1, suite: 1, commandId: idOf('c') }
  const ofSession = { generation: 0, registry: 0, session: 1, firstSequence: 1, auth: 1 as const, heads: [head] }
  const bytes = encode(commandBundle, {
    version: 1,
    cluster: forCluster,
    group: group0,
    client: idOf(client),
    ...ofSession,
  })
  return encode(signedCommandBundle, [bytes, signLabelled(seedOf(signer), labels.bundle, bytes)])
}

const changeKey = (present: string, next: string): KeyOperation => ({
  type: 'changeClientKey',
  client: idOf('wanda'),
  publicKey: keyOf(next),
  possession: possessionOf(seedOf(next), roles.client, cluster),
  signature: clientKeySignature(seedOf(present), { cluster, client: idOf('wanda'), publicKey: keyOf(next) }),
})

const onlyOperator = (name: string): KeyOperation => ({
  type: 'setOperators',
  operators: { threshold: 1, keys: [keyOf(name)] },
  possessions: [[roles.operator, 0, possessionOf(seedOf(name), roles.operator, cluster)]],
})

const signedBy = (name: string) => (after: ChainPosition, operation: KeyOperation) => {
  const seen = { treeSize: 2, rootHash: new Uint8Array(32) }
  const bytes = buildKeyEvent({ after, operation, seen, notAfter: 8_640_000_000_000_000 })
  return signKeyEvent(bytes, [{ index: 0, secretKey: seedOf(name) }])
}

// Two of three operators add Walter, and hand over to Nora. She adds Wanda, who changes her key twice and is revoked.
const example = new ExampleCluster()
const { registry } = example
example.apply({ type: 'setRules', rulesVersion: 3 })
example.apply(addClient('walter'))
const toNora = example.apply(onlyOperator('nora'))
example.closeBatch()
example.apply(addClient('wanda'), signedBy('nora'))
const keyChange = example.apply(changeKey('wanda', 'wanda 2'), signedBy('nora'))
example.apply(changeKey('wanda 2', 'wanda 3'), signedBy('nora'))
example.apply({ type: 'revokeClient', client: idOf('wanda'), reason: '' }, signedBy('nora'))
example.apply(onlyOperator('nils'), signedBy('nora'))

const openedGenesis = openGenesis(example.signedEvents[0]!)
const verify = (proof: ClientKeyProof, signedBundle: Uint8Array, client = 'wanda') =>
  verifyBundleSigner({ openedGenesis, proof, signedBundle, client: idOf(client) })

test.each([
  ['walter', 'walter', 0, 0],
  ['wanda', 'wanda', 1, 0],
  ['wanda', 'wanda 2', 1, 1],
  ['wanda', 'wanda 3', 1, 2],
])('the proof for %s under the key "%s" verifies, and has no later event', (client, key, operators, keys) => {
  const bundle = bundleOf(client, key)
  const proof = proveKeyOfBundle(registry, bundle)!
  expect([proof.operatorChanges.length, proof.keyChanges.length]).toEqual([operators, keys])
  expect(() => verify(proof, bundle, client)).not.toThrow()
})

test('the size of a proof does not depend on the other clients', () => {
  const crowded = new ExampleCluster()
  for (let i = 0; i < 12; i++) crowded.apply(addClient(`client ${i}`))
  const size = (client: string) => encode(clientKeyProof, proveKeyOfBundle(crowded.registry, bundleOf(client))!).length
  expect(size('client 9')).toBe(size('client 0'))
})

test('no proof is made for an unknown client or key', () => {
  expect(proveKeyOfBundle(registry, bundleOf('mallory'))).toBeUndefined()
  expect(proveKeyOfBundle(registry, bundleOf('wanda', 'walter'))).toBeUndefined()
})

const honest = proveKeyOfBundle(registry, bundleOf('wanda'))!
const ofWalter = proveKeyOfBundle(registry, bundleOf('walter'))!
const first = new ExampleCluster().registry
const asWanda = { ...addClient('mallory'), client: idOf('wanda') }
const forged = bundleOf('wanda', 'mallory')
const otherCluster = new Uint8Array(32)
const afterNora = { cluster, operatorSetVersion: 3, head: { number: 3, digest: cluster } }
const toMallory = (signer: string, client = 'wanda'): ClientKeyProof['keyChanges'] => [
  [
    keyOf('mallory'),
    clientKeySignature(seedOf(signer), { cluster, client: idOf(client), publicKey: keyOf('mallory') }),
  ],
]
const notByOperators = 'not signed by the operators'

test.each<[string, Partial<ClientKeyProof>, Uint8Array, string]>([
  ['a bundle that another key has signed', {}, forged, 'has not signed the bundle'],
  ['a bundle of another client', ofWalter, bundleOf('walter'), 'names another client'],
  ['a bundle for another cluster', {}, bundleOf('wanda', 'wanda', otherCluster), 'another cluster'],
  ['the event of another client', ofWalter, bundleOf('wanda', 'walter'), 'does not add that client'],
  ['an event that adds no client', { addClient: keyChange }, bundleOf('wanda', 'wanda 2'), 'does not add that client'],
  [
    'a key that a stranger has registered',
    { addClient: signedBy('mallory')(afterNora, asWanda) },
    forged,
    notByOperators,
  ],
  [
    'a key that too few operators have registered',
    { operatorChanges: [], addClient: signedEvent(first, asWanda, { operators: [0] }) },
    forged,
    notByOperators,
  ],
  [
    'a key that the operators have registered in another cluster',
    { addClient: signedBy('nora')({ ...afterNora, cluster: otherCluster }, asWanda) },
    forged,
    'ERR_REGISTRY_CLUSTER',
  ],
  [
    'operators who have appointed themselves',
    {
      operatorChanges: [toNora, signedBy('mallory')(afterNora, onlyOperator('mallory'))],
      addClient: signedBy('mallory')({ ...afterNora, operatorSetVersion: 4 }, asWanda),
    },
    forged,
    notByOperators,
  ],
  ['a missing change of operators', { operatorChanges: [] }, bundleOf('wanda'), 'ERR_REGISTRY_OPERATOR_SET'],
  [
    'another event among the changes of operators',
    { operatorChanges: [ofWalter.addClient] },
    forged,
    'sets no operators',
  ],
  ['a next key that has named itself', { keyChanges: toMallory('mallory') }, forged, 'the key before'],
  [
    'a next key that was named for another client',
    { keyChanges: toMallory('wanda', 'walter') },
    forged,
    'the key before',
  ],
])('verifyBundleSigner() rejects %s', (_, changes, bundle, words) => {
  expect(() => verify({ ...honest, ...changes }, bundle)).toThrow(
    expect.objectContaining({ code: 'ERR_VERIFY_WRITER', message: expect.stringContaining(words) as string }) as Error,
  )
})

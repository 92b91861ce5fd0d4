import { sumOfPoints } from '@cipherlog/crypto/evaluate/elgamal'
import { readPolicies, suites, type KeyOperation } from '@cipherlog/format'
import { FixtureCluster, namespace } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { FixturePoll, lunch } from '@cipherlog/testkit/paper-poll'
import { describe, expect, test } from 'vitest'
import { Registry } from '../registry.ts'
import { problemOfThreshold } from './check-poll.ts'
import { buildKeyEvent } from './key-event.ts'

const cluster = await FixtureCluster.build({ rulesVersion: 3, setUp: () => [] })
const { createKeyset, activate, createPoll } = new FixturePoll(cluster)
const rules: KeyOperation = { type: 'setRules', rulesVersion: 4 }
const amounts = cluster.createKeyset('amounts', suites.elgamalBjj, cluster.elgamalVersion('amounts', 1))

function after(before: Registry, ...operations: readonly KeyOperation[]): Registry {
  const registry = before.copy()
  for (const operation of operations) {
    registry.preview(buildKeyEvent({ after: registry, operation, seen: cluster.seen, notAfter: 0 }))
  }
  return registry
}

const old = after(Registry.fromGenesis(cluster.signedGenesis), amounts)
const empty = after(old, rules)
const withKey = after(empty, createKeyset, activate)
const refused = (code: string, text: string) =>
  expect.objectContaining({ code, message: expect.stringContaining(text) as string }) as Error

describe('a key of trustees', () => {
  const { version, members, keyset } = createKeyset
  const { commitments, dealers } = version.trustees!
  const withTrustees = (changes: object) => ({
    version: { ...version, trustees: { commitments, dealers, ...changes } },
  })
  const orderTwo = Uint8Array.from([
    ...new Uint8Array(32),
    ...Buffer.from('30644e72e131a029b85045b68181585d2833e84879b9709143e1f593f0000000', 'hex'),
  ])

  test('becomes active, and has no reader', () => {
    expect(withKey.activeEpoch(keyset)).toBe(1)
    expect(withKey.keyset(keyset)!.readers.size).toBe(0)
  })

  test('needs rules 4', () => {
    expect(() => after(old, createKeyset)).toThrow(refused('ERR_REGISTRY_RULES', 'cluster rules 4'))
  })

  test.each<[string, object, string]>([
    ['of another suite', { suite: suites.hpkeXwing }, 'KEY_VERSION'],
    [
      'with a proof of possession of the whole',
      { version: { ...version, possession: opaque('pop', 96) } },
      'KEY_VERSION',
    ],
    ['that not all must sign', { readyMin: 2 }, 'READY'],
    ['whose members have changed places', { members: members.toReversed() }, 'POSSESSION'],
    ['for another keyset', { keyset: idOf('other') }, 'POSSESSION'],
    ['with a dealer too few', withTrustees({ dealers: dealers.slice(1) }), 'KEY_VERSION'],
    ['with a copied dealing', withTrustees({ dealers: dealers.with(2, dealers[0]!) }), 'POSSESSION'],
    ['that is not the sum of its parts', { version: { ...version, publicKey: dealers[0]!.commitment } }, 'KEY_VERSION'],
    [
      'whose threshold is above its trustees',
      withTrustees({ commitments: Array(3).fill(commitments[0]) }),
      'KEY_VERSION',
    ],
    ['with a commitment that is no point', withTrustees({ commitments: [opaque('no point', 64)] }), 'KEY_VERSION'],
    [
      'with a commitment outside the subgroup',
      withTrustees({ commitments: [sumOfPoints([commitments[0]!, orderTwo])] }),
      'KEY_VERSION',
    ],
  ])('%s is refused', (_, changes, code) => {
    expect(() => after(empty, { ...createKeyset, ...changes })).toThrow(refused(`ERR_REGISTRY_${code}`, ''))
  })

  test('is not active without the signature of every trustee', () => {
    const partly = { ...activate, ready: activate.ready.slice(1) }
    expect(() => after(empty, createKeyset, partly)).toThrow(
      refused('ERR_REGISTRY_READY', '2 members are ready, 3 must be'),
    )
  })

  test.each<KeyOperation>([
    cluster.addKeyVersion('board', 2, cluster.elgamalVersion('board', 2)),
    { type: 'addReader', keyset, reader: members[0]!, endorsement: [0, opaque('signature', 64)] },
    { type: 'setKeyRules', keyset, rotateAfterMs: 60_000 },
  ])('refuses $type, and says why', (operation) => {
    expect(() => after(withKey, operation)).toThrow(refused('ERR_REGISTRY_KEY_STATE', 'never rotated'))
  })

  test('cannot be the next version of another keyset', () => {
    const next = cluster.addKeyVersion('amounts', 2, version)
    expect(() => after(empty, next)).toThrow(refused('ERR_REGISTRY_KEY_VERSION', 'a keyset of its own'))
  })

  test('has a threshold above half of its trustees', () => {
    const allowed = (trustees: number) => [1, 2, 3, 4, 5].filter((k) => problemOfThreshold(k, trustees) === undefined)
    expect([1, 2, 3, 4, 17].map(allowed)).toEqual([[], [2], [2, 3], [3, 4], []])
  })
})

describe('a poll', () => {
  test('is created, and cannot get a retention later', () => {
    const registry = after(withKey, createPoll)
    expect(registry.namespace('lunch')!.poll).toEqual(lunch)
    const keep: KeyOperation = { type: 'setRetention', namespace: 'lunch', retention: { keepMs: 1000 } }
    expect(() => after(registry, keep)).toThrow(refused('ERR_REGISTRY_NAMESPACE', 'retention'))
  })

  test.each<[string, object]>([
    ['key of trustees', { keyset: idOf('amounts') }],
    ['its options', { poll: undefined }],
    ['only polls can use such a key', { machine: 'counter', circuit: 'sealed-amount-32', poll: undefined }],
    ['is public', { readPolicy: readPolicies.granted }],
    ['takes no `circuit`', { circuit: 'sealed-amount-32' }],
    ['takes no `retention`', { retention: { keepMs: 1000 } }],
    ['takes no `application`', { application: { version: 1, code: opaque('code', 32) } }],
    ['listed twice', { poll: { ...lunch, options: ['pasta', 'pasta'] } }],
    ['is empty', { poll: { ...lunch, options: ['pasta', ''] } }],
    ['from 2 to 1', { poll: { ...lunch, least: 2 } }],
    ['3 of 2 options', { poll: { ...lunch, most: 3 } }],
    ['close before it opens', { poll: { ...lunch, closesAt: lunch.opensAt } }],
  ])('is refused with "%s"', (text, changes) => {
    expect(() => after(withKey, { ...createPoll, ...changes })).toThrow(refused('ERR_REGISTRY_NAMESPACE', text))
  })

  test('needs rules 4, and an application can still name its own machine poll', () => {
    const named = namespace('lunch', 'poll', suites.elgamalBjj, 'amounts')
    expect(() => after(old, named)).toThrow(refused('ERR_REGISTRY_NAMESPACE', 'cluster rules 4'))
    const own = { ...named, circuit: 'sealed-amount-32', application: { version: 1, code: opaque('code', 32) } }
    for (const registry of [old, empty]) expect(after(registry, own).namespace('lunch')).toBeDefined()
  })
})

import { suites, type KeyOperation } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { expect, test } from 'vitest'
import {
  activate,
  addKeyVersion,
  codeOf,
  createKeyset,
  elgamalVersion,
  ExampleCluster,
  idOf,
  memberKeysVersion,
  opaque,
  shareFor,
  signedEvent,
} from '../example-cluster.fixture.ts'
import { afterRevoking, endOfUse, isDueByUse } from './key-life.ts'
import { dueAt, type KeysetEntry } from './key-versions.ts'

const id = idOf('orders')
const day = 86_400_000
const versions = [1, 2, 3].map((epoch) => memberKeysVersion(`orders ${epoch}`, [0, 1]))
const rules = (days?: { rotate?: number; end?: number }): KeyOperation => ({
  type: 'setKeyRules',
  keyset: id,
  ...(days?.rotate === undefined ? {} : { rotateAfterMs: days.rotate * day }),
  ...(days?.end === undefined ? {} : { endAfterMs: days.end * day }),
})
const end = (keyEpoch: number, to: keyof typeof keyEnds): KeyOperation => ({
  type: 'endKeyVersion',
  keyset: id,
  keyEpoch,
  to: keyEnds[to],
})

class LateExample extends ExampleCluster {
  override apply(operation: KeyOperation): Uint8Array {
    const notAfter = this.logTime + day
    return super.apply(operation, (after, made) => signedEvent(after, made, { notAfter }))
  }
}

function exampleOf(rulesVersion = 3) {
  const example = new LateExample()
  if (rulesVersion > 1) example.apply({ type: 'setRules', rulesVersion })
  example.apply(createKeyset('orders', suites.hpkeXwing, versions[0]!))
  example.apply(activate('orders', 1, versions[0]!))
  const { registry } = example
  const states = (later = 0) =>
    [...registry.keyset(id)!.versions.keys()].map((epoch) => registry.keyState(id, epoch, example.logTime + later))
  const refusal = (operation: KeyOperation) =>
    codeOf(() => registry.check(signedEvent(registry, operation), { logTime: example.logTime, knowsSeen: () => true }))
  const rotate = (keyEpoch: number, graceMs = 0) => {
    example.apply(addKeyVersion('orders', keyEpoch, versions[keyEpoch - 1]!))
    example.apply(activate('orders', keyEpoch, versions[keyEpoch - 1]!, graceMs))
  }
  return { example, registry, states, refusal, rotate }
}

test('a version that is not replaced in time stops accepting commands, at the exact log time', () => {
  const { example, registry, states, rotate } = exampleOf()
  const begun = example.logTime
  example.apply(rules({ rotate: 90, end: 10 }))
  const left = begun + 100 * day - example.logTime
  expect(dueAt(registry.keyset(id)!, registry.keyset(id)!.versions.get(1)!)).toBe(begun + 90 * day)
  expect([states(left - 1), states(left)]).toEqual([['active'], ['decrypt-only']])
  expect(registry.acceptsEpoch(id, 1, example.logTime + left)).toBe(false)
  // The next version has a time of its own, and grace revives no version that has ended.
  example.logTime += left
  rotate(2, day)
  expect(states()).toEqual(['decrypt-only', 'active'])
  expect([states(100 * day - 1)[1], states(100 * day)[1]]).toEqual(['active', 'decrypt-only'])
  example.apply(rules())
  expect(states(1000 * day)[1], 'without rules').toBe('active')
})

test('key rules that are set for an old version do not end it at once', () => {
  const { example, states } = exampleOf()
  example.logTime += 400 * day
  example.apply(rules({ rotate: 90, end: 10 }))
  expect([states(10 * day - 1), states(10 * day)]).toEqual([['active'], ['decrypt-only']])
})

test('a version that is only due continues', () => {
  const { example, states, refusal } = exampleOf()
  example.apply(rules({ rotate: 1 }))
  expect(states(1000 * day)).toEqual(['active'])
  expect(refusal(rules({ end: 1 })), 'an end without a time to replace it').toBe('ERR_REGISTRY_KEY_STATE')
  expect(refusal({ ...rules({ rotate: 1 }), keyset: idOf('none') } as KeyOperation)).toBe('ERR_REGISTRY_UNKNOWN')
})

test('an old version can be retired, reinstated, retired again and permanently destroyed', () => {
  const { example, states, refusal, rotate } = exampleOf()
  expect(refusal(end(1, 'retired')), 'the one in use').toBe('ERR_REGISTRY_KEY_STATE')
  rotate(2, day)
  expect(refusal(end(1, 'destroyed')), 'not retired').toBe('ERR_REGISTRY_KEY_STATE')
  expect(refusal(end(1, 'decryptOnly'))).toBe('ERR_REGISTRY_KEY_STATE')
  expect(states()).toEqual(['grace', 'active'])
  example.apply(end(1, 'retired'))
  expect(states(), 'also within its grace period').toEqual(['retired', 'active'])
  example.apply(end(1, 'decryptOnly'))
  expect(states(day)).toEqual(['decrypt-only', 'active'])
  example.apply(end(1, 'retired'))
  example.apply(end(1, 'destroyed'))
  expect(states()).toEqual(['destroyed', 'active'])
  for (const to of ['decryptOnly', 'retired', 'destroyed'] as const) {
    expect(refusal(end(1, to)), to).toBe('ERR_REGISTRY_KEY_STATE')
  }
})

test('BFV: a version can be destroyed only after its successors, because it can be derived from them', () => {
  const { example, refusal } = exampleOf()
  const bfv = (epoch: number) => ({ publicKey: opaque(`bfv ${epoch}`, 32_881) })
  const elgamal = (epoch: 1 | 2) => elgamalVersion('amounts', epoch, epoch)
  const keysets = { sums: [suites.bfv2048, bfv], amounts: [suites.elgamalBjj, elgamal] } as const
  for (const [name, [suite, versionOf]] of Object.entries(keysets)) {
    example.apply(createKeyset(name, suite, versionOf(1), ['ada']))
    example.apply(activate(name, 1, versionOf(1)))
    example.apply(addKeyVersion(name, 2, versionOf(2)))
    example.apply(activate(name, 2, versionOf(2)))
    example.apply({ ...end(1, 'retired'), keyset: idOf(name) } as KeyOperation)
    const code = refusal({ ...end(1, 'destroyed'), keyset: idOf(name) } as KeyOperation)
    expect(code, name).toBe(name === 'sums' ? 'ERR_REGISTRY_KEY_STATE' : undefined)
  }
})

test('a version whose secret is on the log, sealed to readers, is never called destroyed', () => {
  const { example, refusal } = exampleOf()
  const shared = (epoch: 1 | 2) => ({ ...elgamalVersion('shared', epoch, epoch), shares: [shareFor(0), shareFor(1)] })
  example.apply(createKeyset('shared', suites.elgamalBjj, shared(1)))
  example.apply(activate('shared', 1, shared(1)))
  example.apply(addKeyVersion('shared', 2, shared(2)))
  example.apply(activate('shared', 2, shared(2)))
  example.apply({ ...end(1, 'retired'), keyset: idOf('shared') } as KeyOperation)
  expect(refusal({ ...end(1, 'destroyed'), keyset: idOf('shared') } as KeyOperation)).toBe('ERR_REGISTRY_KEY_STATE')
})

test('a version is due, and ends, by entries and by bytes too', () => {
  const { example, registry, refusal } = exampleOf()
  const use = { rotateAfterEntries: 10, endAfterEntries: 5, rotateAfterBytes: 1000 }
  example.apply({ ...rules(), ...use } as KeyOperation)
  const keyset = registry.keyset(id)!
  const isDue = (entries: number, bytes: number) => isDueByUse(keyset, { entries, bytes })
  expect([isDue(9, 999), isDue(10, 0), isDue(0, 1000)]).toEqual([false, true, true])
  expect(endOfUse(keyset, { entries: 0, bytes: 0 })).toEqual({ entries: 15, bytes: Infinity })
  expect(endOfUse(keyset, { entries: 90, bytes: 0 }), 'rules that come late').toMatchObject({ entries: 95 })
  expect(isDueByUse({}, { entries: 1e9, bytes: 1e9 }), 'without rules').toBe(false)
  for (const end of [{ endAfterEntries: 1 }, { endAfterBytes: 1 }, { rotateAfterBytes: 1, endAfterEntries: 1 }]) {
    expect(refusal({ ...rules({ rotate: 1 }), ...end } as KeyOperation)).toBe('ERR_REGISTRY_KEY_STATE')
  }
})

test('rules 1 and 2 support neither key rules nor retirement', () => {
  const { refusal } = exampleOf(2)
  expect([refusal(rules({ rotate: 1 })), refusal(end(1, 'retired'))]).toEqual([
    'ERR_REGISTRY_RULES',
    'ERR_REGISTRY_RULES',
  ])
})

test.each([
  ['the active version', { keyEpoch: 3, version: {} }, /cipherlog keys rotate orders/],
  ['an older version', { keyEpoch: 4, version: {} }, /^Version 4 stays active\.$/],
  ['a key of trustees', { keyEpoch: 3, version: { trustees: {} } }, /cannot be rotated.*trustees begin/],
])('afterRevoking() advises a step that is possible and needed: %s', (_, current, advice) => {
  expect(afterRevoking({ current } as unknown as KeysetEntry, 'orders', 3)).toMatch(advice)
})

import type { KeyOperation } from '@cipherlog/format'
import { describe, expect, test } from 'vitest'
import { codeOf, ExampleCluster, idOf, keyOf, nodesEvent, signedEvent } from '../example-cluster.fixture.ts'

const rules3: KeyOperation = { type: 'setRules', rulesVersion: 3 }
const groups = (membersMin = 1, zonesMin = 1): KeyOperation => ({
  type: 'groups',
  membersMin,
  zonesMin,
  registryAgeMsMax: 60_000,
})

function after(...operations: readonly KeyOperation[]): ExampleCluster {
  const example = new ExampleCluster()
  for (const operation of operations) example.apply(operation)
  return example
}
const refusal = (operation: KeyOperation, { registry, logTime }: ExampleCluster) =>
  codeOf(() => registry.check(signedEvent(registry, operation), { logTime, knowsSeen: () => true }))

describe('nodes', () => {
  test('are listed with their zones, can change zone, and can retire permanently', () => {
    const example = after(rules3, nodesEvent({ r4: 'north', r1: 'south' }), nodesEvent({ r4: 'east' }, ['r1']))
    expect(example.registry.nodes().map(({ zone, retired }) => [zone, retired])).toEqual([
      ['east', false],
      ['south', true],
    ])
    expect(refusal(nodesEvent({ r1: 'south' }), example)).toBe('ERR_REGISTRY_ID_USED')
    expect(refusal(nodesEvent({}, ['r1']), example)).toBe('ERR_REGISTRY_REVOKED')
  })

  test('can retire as replicas of the root log that were never listed', () => {
    const example = after(rules3, nodesEvent({}, ['r2']))
    expect(example.registry.nodes()).toMatchObject([{ member: { peerId: idOf('r2') }, zone: '', retired: true }])
    expect(refusal(nodesEvent({ r2: 'north' }), example)).toBe('ERR_REGISTRY_ID_USED')
  })

  test('prove possession of their answer keys for a cosigner set too', () => {
    const { listed = [] } = nodesEvent({ r4: 'north' })
    const { registry } = after(rules3, nodesEvent({ r4: 'north' }))
    expect(registry.answerPossession(listed[0]!.member.answerKey)).toEqual(listed[0]!.possession)
  })

  const listed = nodesEvent({ r4: 'north' }).listed!
  test.each<[string, KeyOperation, string]>([
    ['no node', { type: 'nodes' }, 'ERR_REGISTRY_UNKNOWN'],
    ['an unknown node that retires', nodesEvent({}, ['r9']), 'ERR_REGISTRY_UNKNOWN'],
    ['a node that comes and goes', nodesEvent({ r4: 'north' }, ['r4']), 'ERR_REGISTRY_ID_USED'],
    [
      'the key of an operator',
      { type: 'nodes', listed: [{ ...listed[0]!, member: { ...listed[0]!.member, logKey: keyOf('olga') } }] },
      'ERR_REGISTRY_KEY_USED',
    ],
    [
      'the possession of another node',
      { type: 'nodes', listed: [{ ...listed[0]!, possession: nodesEvent({ r5: '' }).listed![0]!.possession }] },
      'ERR_REGISTRY_POSSESSION',
    ],
  ])('are refused with %s', (_, operation, code) => {
    expect(refusal(operation, after(rules3))).toBe(code)
  })
})

describe('groups', () => {
  test('need rules 3, as nodes do', () => {
    expect(refusal(groups(), after())).toBe('ERR_REGISTRY_RULES')
    expect(refusal(nodesEvent({ r4: 'north' }), after())).toBe('ERR_REGISTRY_RULES')
    const example = after(rules3)
    expect(example.registry.groups).toBeUndefined()
    example.apply(groups(3))
    expect(example.registry.groups).toEqual({ membersMin: 3, zonesMin: 1, registryAgeMsMax: 60_000 })
  })

  test('start on the replicas of the root log, of which there must be enough', () => {
    expect(refusal(groups(4), after(rules3))).toBe('ERR_REGISTRY_COSIGNERS')
    expect(refusal(groups(3, 2), after(rules3))).toBe('ERR_REGISTRY_COSIGNERS')
    expect(refusal(groups(3, 2), after(rules3, nodesEvent({ r1: 'south' })))).toBeUndefined()
  })

  test('accept later settings, even if the first group does not satisfy them', () => {
    expect(refusal(groups(5), after(rules3, groups()))).toBeUndefined()
  })
})

import { equalBytes } from '@cipherlog/core'
import type { KeyOperation, RegistryLeaf } from '@cipherlog/format'
import { formatTlogProof } from '@cipherlog/merkle/verify'
import { describe, expect, test } from 'vitest'
import { addClient, codeOf, cosignerSetEvent, ExampleCluster, idOf, signedEvent } from '../example-cluster.fixture.ts'
import { Registry } from '../registry.ts'
import { syncRegistry } from './root-attestation.ts'

/** The last batch record under a checkpoint of its tree, signed by two of three replicas. */
function leafOf(root: ExampleCluster, replicas: readonly string[] = ['r1', 'r2']): RegistryLeaf {
  const size = root.leaves.length
  const checkpoint = root.note(size, { replicas })
  return {
    version: 1,
    rootBatchRecord: root.leaves[size - 1]!,
    tlogProof: formatTlogProof({ index: size - 1, proof: root.inclusionProof(size - 1), checkpoint }),
  }
}

/** The root log after these operations, and the registry of a group that knows the genesis only. */
function after(...operations: readonly KeyOperation[]) {
  const root = new ExampleCluster()
  const events = operations.map((operation) => root.apply(operation))
  if (events.length > 0) root.closeBatch()
  return { root, events, group: Registry.fromGenesis(root.registry.signedGenesis), logTime: root.logTime + 500 }
}

describe('a group syncs with the root log', () => {
  test('by checking key events against their head, and changes nothing until it adopts them', () => {
    const { root, events, group, logTime } = after(addClient('alice'), addClient('bob'))
    const followed = syncRegistry(group, leafOf(root), events, logTime)
    expect(followed.events.map(({ event }) => event.number)).toEqual([1, 2])
    expect(followed).toMatchObject({ treeSize: root.leaves.length, heardAt: Math.floor(root.logTime / 1000) * 1000 })
    expect(group.head.number).toBe(0)
    expect(group.client(idOf('alice'))).toBeUndefined()
    group.takeOver(followed.registry)
    expect(group.head).toEqual(root.registry.head)
    expect(group.client(idOf('bob'))).toEqual(root.registry.client(idOf('bob')))
  })

  test('in steps after a long absence, and each step counts as attested at its own time', () => {
    const { root, events, group, logTime } = after(addClient('alice'))
    const [size, time] = [root.leaves.length, root.logTime]
    root.logTime += 90_000
    const later = root.apply(cosignerSetEvent(['r1', 'r2', 'r4']))
    const transition = root.closeBatch()
    root.notes.set(transition, root.note(transition, { replicas: ['r1', 'r2', 'r4'] }))
    root.addLeaf(3, new Uint8Array(0), [])
    root.closeBatch()
    const checkpoint = root.note(root.leaves.length, { replicas: ['r2', 'r4'] })
    const wordAt = (end: number): RegistryLeaf => ({
      version: 1,
      rootBatchRecord: root.leaves[end - 1]!,
      policyChain: root.policyChain(),
      tlogProof: formatTlogProof({ index: end - 1, proof: root.inclusionProof(end - 1), checkpoint }),
    })
    const first = syncRegistry(group, wordAt(size), events, logTime)
    expect(first).toMatchObject({ treeSize: size, heardAt: time })
    group.takeOver(first.registry)
    const last = syncRegistry(group, wordAt(root.leaves.length), [later], logTime)
    group.takeOver(last.registry)
    expect(last.heardAt).toBeGreaterThan(time + 80_000)
    expect(group.head).toEqual(root.registry.head)
  })

  test('even without new events, to show that it is up to date', () => {
    const { root, group, logTime } = after()
    expect(syncRegistry(group, leafOf(root), [], logTime).registry).toBe(group)
  })

  test('across a change of cosigners, but only with the policy chain', () => {
    const { root, events, group, logTime } = after(cosignerSetEvent(['r1', 'r2', 'r4']))
    const size = root.leaves.length
    const both = ['r1', 'r2', 'r4']
    root.notes.set(size, root.note(size, { replicas: both }))
    expect(codeOf(() => syncRegistry(group, leafOf(root, both), events, logTime))).toBe('ERR_REGISTRY_COSIGNERS')
    const leaf = { ...leafOf(root, both), policyChain: root.policyChain() }
    group.takeOver(syncRegistry(group, leaf, events, logTime).registry)
    expect(group.cosignerSets).toEqual(root.registry.cosignerSets)
    root.addLeaf(3, new Uint8Array(0), [])
    root.closeBatch()
    expect(codeOf(() => syncRegistry(group, leafOf(root, ['r2', 'r4']), [], logTime))).toBeUndefined()
    expect(codeOf(() => syncRegistry(group, leafOf(root, ['r2', 'r3']), [], logTime))).toBe('ERR_POLICY_QUORUM')
  })

  test.each<[string, (parts: ReturnType<typeof after>) => void, string]>([
    [
      'the last event is missing',
      ({ root, events, group, logTime }) => syncRegistry(group, leafOf(root), events.slice(0, 1), logTime),
      'ERR_REGISTRY_NUMBER',
    ],
    [
      'the first event is missing',
      ({ root, events, group, logTime }) => syncRegistry(group, leafOf(root), events.slice(1), logTime),
      'ERR_REGISTRY_NUMBER',
    ],
    [
      'an event is another than that of the root log',
      ({ root, events, group, logTime }) => {
        const other = group.copy()
        const checked = other.checkUnplaced(events[0]!)
        if (checked.kind === 'new') other.applyUnplaced(checked)
        syncRegistry(group, leafOf(root), [events[0]!, signedEvent(other, addClient('eve'))], logTime)
      },
      'ERR_REGISTRY_NUMBER',
    ],
    [
      'an event came with the leaf before',
      ({ root, events, group, logTime }) => {
        group.takeOver(syncRegistry(group, leafOf(root), events, logTime).registry)
        syncRegistry(group, leafOf(root), events.slice(1), logTime)
      },
      'ERR_REGISTRY_NUMBER',
    ],
    [
      'too few replicas signed',
      ({ root, events, group, logTime }) => syncRegistry(group, leafOf(root, ['r1']), events, logTime),
      'ERR_POLICY_QUORUM',
    ],
  ])('but not if %s', (_, follow, code) => {
    const parts = after(addClient('alice'), addClient('bob'))
    expect(codeOf(() => follow(parts))).toBe(code)
  })
})

test('a registry adopts only a copy that extends it', () => {
  const { root, events, group, logTime } = after(addClient('alice'))
  const copy = group.copy()
  group.takeOver(syncRegistry(group, leafOf(root), events, logTime).registry)
  expect(equalBytes(copy.head.digest, group.head.digest)).toBe(false)
  expect(() => group.takeOver(copy)).toThrow(/extends it/)
})

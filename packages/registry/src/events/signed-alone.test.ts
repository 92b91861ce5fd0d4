import type { KeyOperation } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { addClient, codeOf, ExampleCluster, idOf, keyOf, seedOf, signedEvent } from '../example-cluster.fixture.ts'
import { buildKeyEvent } from './key-event.ts'
import { nodeBackupMsMin, signAsNode } from './signed-alone.ts'

function exampleOf(threshold = 1): ExampleCluster {
  const example = new ExampleCluster()
  example.apply({ type: 'setRules', rulesVersion: 3 })
  example.apply({ type: 'groups', membersMin: 1, zonesMin: 1, registryAgeMsMax: 60_000 })
  const operators = { threshold, keys: ['olga', 'otto', 'ole'].map(keyOf) }
  if (threshold === 1) example.apply({ type: 'setOperators', operators, possessions: [] })
  return example
}

const backupBy = (node: string): KeyOperation => ({ type: 'backup', node: idOf(node) })

const byNode = ({ registry }: ExampleCluster, operation: KeyOperation, signer: string): Uint8Array => {
  const seen = { treeSize: 2, rootHash: new Uint8Array(32) }
  const event = buildKeyEvent({ after: registry, operation, seen, notAfter: 8_640_000_000_000_000 })
  return signAsNode(event, seedOf(`${signer} answer`))
}

const codeFor = ({ registry, logTime }: ExampleCluster, signed: Uint8Array, later = 0) =>
  codeOf(() => registry.check(signed, { logTime: logTime + later, knowsSeen: () => true }))

test('a node can sign a backup event by itself if the operator threshold is one', () => {
  const example = exampleOf()
  expect(codeFor(example, byNode(example, backupBy('r1'), 'r1'))).toBeUndefined()
  expect(codeFor(example, byNode(example, backupBy('r1'), 'r2')), 'signed by another').toBe('ERR_REGISTRY_SIGNATURES')
  expect(codeFor(example, byNode(example, backupBy('r9'), 'r9')), 'not listed').toBe('ERR_REGISTRY_SIGNATURES')
  expect(codeFor(example, signedEvent(example.registry, backupBy('r1'))), 'by operators').toBe(
    'ERR_REGISTRY_SIGNATURES',
  )
  const several = exampleOf(2)
  expect(codeFor(several, byNode(several, backupBy('r1'), 'r1'))).toBe('ERR_REGISTRY_SIGNATURES')
})

test('a node cannot sign any other event', () => {
  const example = exampleOf()
  for (const operation of [
    { type: 'backup' },
    addClient('eve'),
    { type: 'nodes', retired: [idOf('r2')] },
  ] satisfies KeyOperation[]) {
    expect(codeFor(example, byNode(example, operation, 'r1'))).toBe('ERR_REGISTRY_SIGNATURES')
  }
})

test('a node announces a backup under rules 4, once in ten minutes, and may then sign that backup', () => {
  const example = exampleOf()
  const announcement = (): Uint8Array => byNode(example, { type: 'announceBackup', node: idOf('r1') }, 'r1')
  expect(codeFor(example, announcement())).toBe('ERR_REGISTRY_RULES')
  example.apply({ type: 'setRules', rulesVersion: 4 })
  expect(codeFor(example, announcement())).toBeUndefined()
  example.apply({ type: 'announceBackup' })
  expect(example.registry.announcedBackup).toBe(example.registry.head.number)
  expect(codeFor(example, announcement())).toBe('ERR_REGISTRY_BACKUP')
  expect(codeFor(example, announcement(), nodeBackupMsMin)).toBeUndefined()
  expect(codeFor(example, byNode(example, backupBy('r1'), 'r1'))).toBeUndefined()
  example.apply({ type: 'backup' })
  expect(example.registry.announcedBackup).toBeUndefined()
  expect(codeFor(example, announcement())).toBe('ERR_REGISTRY_BACKUP')
})

test('a stolen node key can delay operators at most once in ten minutes', () => {
  const example = exampleOf()
  example.apply({ type: 'backup' })
  const again = byNode(example, backupBy('r1'), 'r1')
  const due = example.registry.event(example.registry.lastBackup)!.logTime + nodeBackupMsMin - example.logTime
  expect(codeFor(example, again, due - 1)).toBe('ERR_REGISTRY_BACKUP')
  expect(codeFor(example, again, due)).toBeUndefined()
  expect(
    codeFor(example, signedEvent(example.registry, { type: 'backup' })),
    'operators are not held up',
  ).toBeUndefined()
})

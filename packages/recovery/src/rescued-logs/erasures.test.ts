import { suites, type NamespaceDefinition } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { isApplicable } from './erasures.ts'

test('a restore repeats the erasure of a partition only if the backup has a namespace that can hold it', () => {
  const known: Record<string, object> = {
    events: { machine: 'log' },
    sorted: { machine: 'kv', ordered: true },
    own: { machine: 'kv', application: {} },
  }
  const namespace = (name: string) =>
    known[name] && ({ ...known[name], suite: suites.hpkeXwing } as NamespaceDefinition)
  const erasures = [
    { subject: Uint8Array.of(1) },
    ...['events', 'sorted', 'own', 'newer'].map((name) => ({
      partition: { namespace: name, partition: new Uint8Array(16) },
    })),
  ]
  expect(erasures.filter((each) => isApplicable(each, { namespace }))).toEqual(erasures.slice(0, 2))
})

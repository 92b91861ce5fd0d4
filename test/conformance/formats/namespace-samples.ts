/** Samples of declarations and of permanent logs. */
import * as format from '@cipherlog/format'
import { caseOf, sample, type Sample } from './sample.ts'

export const namespaceSamples = (keysetId: Uint8Array): readonly Sample[] => [
  sample(
    format.namespaceDefinition,
    {
      name: 'audit',
      machine: 'log',
      suite: format.suites.hpkeXwing,
      keyset: keysetId,
      readPolicy: format.readPolicies.granted,
      permanentMs: 316_224_000_000,
    },
    'permanent',
  ),
  caseOf(format.keyOperation, {
    type: 'declare',
    namespace: 'orders',
    subjects: true,
    partitions: false,
    expiry: true,
  }),
  caseOf(format.keyOperation, { type: 'extendPermanence', namespace: 'audit', permanentMs: 790_560_000_000 }),
]

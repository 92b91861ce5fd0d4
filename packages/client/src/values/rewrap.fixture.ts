/** For the tests of rewrapping. */
import { encode, equalBytes } from '@cipherlog/core'
import { keyEnvelope } from '@cipherlog/format'
import type { Connection, Dial } from '../transport/connection.ts'
import type { TestLog } from '../fixtures/test-log.fixture.ts'

/** Replicas that can list envelopes, one for each page. */
export const listing =
  (log: TestLog): Dial =>
  (...args) => {
    const connection = log.dial(...args)
    const envelopes: Connection['envelopes'] = async ({ namespace, after }) => {
      const { keyset } = log.ledger.registry.namespace(namespace)!
      for await (const { id, envelope, wraps, offered } of log.ledger.reads.envelopes(after)) {
        if (!equalBytes(envelope.keyset, keyset)) continue
        return { envelopes: [{ fixed: encode(keyEnvelope, envelope), wraps, offered }], next: id }
      }
      return { envelopes: [], next: undefined }
    }
    const inGroup = (id: Uint8Array): Connection =>
      listing(log.groups.find(({ ledger }) => equalBytes(ledger.group, id))!)(...args)
    return Object.assign(connection, { envelopes, inGroup })
  }

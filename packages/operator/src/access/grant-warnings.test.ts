/** Raising the rules must not widen a grant without a word. */
import { testGenesis } from '@cipherlog/client/test-log'
import { testWorld } from '@cipherlog/client/test-world'
import type { Warning } from '@cipherlog/core'
import { suites, type Grant } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { Operator } from '../operator.ts'

test('raising the rules to 7 names each client that can then erase whole partitions, and no other', async () => {
  const { operator, testLog, connect, keyset, identity } = await testWorld(await testGenesis({ rulesVersion: 5 }))
  await operator.createNamespace({ name: 'sorted', machine: 'kv', suite: suites.hpkeXwing, keyset, ordered: true })
  const erasing = (namespaces: string, more = {}): Grant => ({ namespaces, operations: ['erase'], ...more })
  const grants = {
    janitor: erasing('audit'),
    future: erasing('tenants/*'),
    ordered: erasing('sorted'),
    expired: erasing('*', { notAfter: 1 }),
    writer: erasing('*', { operations: ['append'] }),
  }
  for (const [label, grant] of Object.entries(grants)) await operator.addClient({ label, grants: [grant] })
  await operator.submit({ type: 'revokeClient', client: identity.client, reason: 'has left' })
  const warnings: Warning[] = []
  const onWarning = (warning: Warning) => void warnings.push(warning)
  const raising = new Operator(await connect(), { signers: [testLog.genesis.operator], onWarning })
  await raising.submit({ type: 'setRules', rulesVersion: 7 })
  expect(warnings).toEqual(
    [/janitor.* in audit,/, /future.* in tenants\/\*,/].map((text) => ({
      code: 'rules-widen-grant',
      severity: 'warning',
      message: expect.stringMatching(text) as string,
    })),
  )
})

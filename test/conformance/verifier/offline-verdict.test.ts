/** What the offline verdict says about the keys on which a self-contained export rests. */
import { matchExportedEvents } from '@cipherlog/verify'
import { eventsText } from '@cipherlog/verify/export/export-text'
import { idOf, keyOf } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { trustPolicyOf } from '../../../packages/registry/src/example-cluster.fixture.ts'
import { evidenceOf, startExporter } from './paper-exports.ts'

/** `alice` has written the only event. Her line follows those of the `decoys`. */
async function matchedAfter(decoys: readonly string[]) {
  const { cluster, root, write, stamp, header, writer, sign } = await startExporter()
  const event = await write([{ value: 'first' }])
  await stamp()
  const { tree, leaf, end } = evidenceOf(root)
  const writers = [...decoys, 'alice'].map((name) => writer(name))
  const lines = sign([header(), tree, ...writers, leaf(event, { signer: decoys.length }), ...event.records, end()])
  return matchExportedEvents(lines, { trustPolicy: trustPolicyOf({ cluster: cluster.id }) })
}

test('unused lines of writers cannot push the real writer out of the verdict', async () => {
  const { writers } = await matchedAfter(Array.from({ length: 10 }, () => 'bob'))
  expect(writers).toEqual([{ client: idOf('alice'), key: keyOf('alice'), records: 1 }])
})

test('the verdict says that operators could have invented a restore in the file', async () => {
  const matched = await matchedAfter([])
  expect(eventsText(matched).says).not.toContain('operators')
  expect(eventsText({ ...matched, restores: [{ generation: 1, startedAt: 0 }] }).says).toContain('operators')
})

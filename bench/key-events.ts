/** Makes many changes to the registry at once. One by one, with a proof each, a thousand would take minutes. */
import type { Cipherlog } from '@cipherlog/client'
import { entryKinds, type KeyOperation } from '@cipherlog/format'
import { buildKeyEvent, positionAfter, signKeyEvent, type ChainPosition } from '@cipherlog/registry'

const eventMsMax = 600_000

/**
 * A key event for each operation, signed as one chain at once and proposed one after another; proven once at the end.
 * @param namespace - an existing kv namespace, for a put that follows all events.
 */
export async function submitKeyEvents(
  log: Cipherlog,
  namespace: string,
  operations: readonly KeyOperation[],
): Promise<void> {
  const { cluster, keyring, view, replicas, clock } = log
  const signers = keyring.operators(cluster)
  const { registry, batchRecord } = await view.refresh()
  const { treeSize, rootHash } = view.trusted.head!
  const notAfter = Math.max(clock.now(), batchRecord.logTime) + eventMsMax
  let after: ChainPosition = registry
  for (const operation of operations) {
    const event = buildKeyEvent({ after, operation, seen: { treeSize, rootHash }, notAfter })
    const signed = signKeyEvent(event, signers)
    await replicas.read((connection) =>
      connection.propose({ kind: entryKinds.keyEvent, signed, body: new Uint8Array(0), receipt: false }),
    )
    after = positionAfter(event)
  }
  const { leaf } = await log.kv(namespace).put('registered', null)
  const proven = await view.past(leaf)
  if (proven.registry.head.number < after.head.number) throw new Error('the log lacks key events that it was given')
}

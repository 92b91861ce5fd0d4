/** Conditions on names whose values may stand where the log that gets the write does not look. */
import { timeMsMax } from '@cipherlog/format/common'
import { routingKeyOf } from '@cipherlog/registry'
import { type AtomicWrite } from './atomic.ts'
import { factsOf, isGone, type Reader } from '../read/reader.ts'
import { type Writer } from '../write/writer.ts'

/**
 * A write whose condition the log can check. If the value that it speaks of stands under an earlier name key, it is the newest one
 * as long as nothing was written under the present key. The log with the present key may not have the earlier one
 * (docs/reference/protocol.md "Name keys"). Neither may it have a value that the released version has stored under another spelling.
 * @throws PolicyError `ERR_POLICY_READ` if the client may not read such values.
 */
export async function acrossNameKeys(reader: Reader, writer: Writer, write: AtomicWrite): Promise<AtomicWrite> {
  // From here on nothing is written under an earlier key.
  await writer.sealing(write.place)
  const { namespace, name, place, args } = write
  const { logs } = reader.context.view
  const log = await logs.find(() => routingKeyOf(namespace, place.key!))
  const { position: wanted, otherKey } = args!.condition!
  // Something was written under the present key, so nothing else counts.
  if (otherKey === undefined && log.view.lastSeen(namespace, place.key!) !== undefined) return write
  const newest = await reader.newest(write, name, { linearizable: true, replicas: 'one' })
  const { current } = reader.names.versionsOf(namespace)
  if (newest === undefined || isGone(newest.put)) return write
  const { put, version } = newest
  if (version === current && (await logs.find(() => routingKeyOf(namespace, put.head.key!))) === log) return write
  const position = { generation: logs.named(put.origin)!.generation, leaf: put.leaf, command: put.command }
  const isWanted =
    version < current &&
    wanted?.generation === position.generation &&
    wanted.leaf === position.leaf &&
    wanted.command === position.command
  // The present key has no such value, so the log rejects the write.
  const condition = isWanted
    ? { unwrittenUntil: factsOf(put).expiresAt ?? timeMsMax, otherKey }
    : { position, otherKey }
  return { ...write, args: { ...args, condition } }
}

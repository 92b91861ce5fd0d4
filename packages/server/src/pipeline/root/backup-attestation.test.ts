import { parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import { afterEach, expect, test } from 'vitest'
import { ManyLogs } from '../fixtures/many-logs.fixture.ts'
import { until } from '../replica.fixture.ts'

let many: ManyLogs | undefined
afterEach(async () => {
  await many?.stop()
  many = undefined
})

/** The logs of each node: the root log and the group. */
const logs = () => many!.up.flatMap(({ groups }) => groups.members)

test('every replica publishes the checkpoints of the backup points, while clients write', async () => {
  many = await ManyLogs.start()
  const writer = await many.writer()
  let isWriting = true
  const writes = (async () => {
    for (let n = 0; isWriting; n++) await many.write(writer, `value ${n}`)
  })()
  const backUp = async (): Promise<void> => {
    const before = logs()[0]!.ledger.registry.head.number
    await many!.toRoot(many!.cluster.event({ type: 'backup' }))
    // A later event comes to the group with a leaf of its own.
    await many!.toRoot(many!.cluster.event(many!.cluster.addClient(`zoe ${before}`, [])))
    const haveCut = (): boolean =>
      logs().every(
        ({ ledger, replica }) => ledger.backupPoint?.event === before + 1 && replica.backupPointNote() !== undefined,
      )
    await until(haveCut, 'all logs are cut')
  }
  await backUp()
  const first = logs().map(({ ledger }) => ledger.backupPoint!.size)
  await backUp()
  isWriting = false
  await writes
  const sizes = logs().map(({ replica }) => parseCheckpoint(parseNote(replica.backupPointNote()!).text).size)
  expect(sizes).toEqual(logs().map(({ ledger }) => ledger.backupPoint!.size))
  // Both logs went on in between.
  sizes.forEach((size, i) => expect(size).toBeGreaterThan(first[i]!))
  await until(
    () => logs().every(({ ledger }) => ledger.registry.head.number === logs()[0]!.ledger.registry.head.number),
    'the group has heard of everything',
  )
  // A replica still has the checkpoint after a restart.
  const [node] = many.nodes
  await node!.stop()
  await node!.start()
  await until(() => node!.groups.members.length === 2, 'the group runs again')
  for (const { ledger, replica } of node!.groups.members) {
    expect(parseCheckpoint(parseNote(replica.backupPointNote()!).text).size).toBe(ledger.backupPoint!.size)
  }
  expect(many.faults).toEqual([])
})

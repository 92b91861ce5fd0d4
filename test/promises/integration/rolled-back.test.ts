/** `doctor` notices that a node was set back to a snapshot of its disk. */
import { cpSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { expect, onTestFinished, test } from 'vitest'
import { judgeGroupHistories } from '../../../packages/cluster/src/doctor/history-findings.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { testGenesis } from '../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld } from '../../../packages/client/src/fixtures/test-world.fixture.ts'
import { quickenKeyring } from '../../support/quick-keyring.ts'

const passphrase = 'only for this test'

test('doctor fails on a log that was set back, also once it has grown again, and leaves the memory as it is', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'cipherlog-rolled-back-'))
  const [cluster, snapshot] = [join(folder, 'cluster'), join(folder, 'snapshot')]
  const [data, memory] = [join(cluster, 'nodes/1/data'), join(cluster, 'me.memory')]
  async function attempt(...words: string[]) {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_NEW_PASSPHRASE: passphrase })
    return { code: await run(['--dir', cluster, '--json', ...words], io), out: io.out(), err: io.err() }
  }
  const cipherlog = async (...words: string[]) => expect(await attempt(...words)).toMatchObject({ code: 0 })
  const diagnosis = async () => {
    const { code, out } = await attempt('doctor')
    const { findings } = JSON.parse(out) as { findings: { code: string }[] }
    return { code, findings: findings.filter((finding) => finding.code.startsWith('log-')) }
  }
  onTestFinished(async () => {
    await attempt('down')
    rmSync(folder, { recursive: true })
  })
  await cipherlog('up', '--detach', '--nodes', '1', '--base-port', '0')
  await quickenKeyring(cluster, passphrase)
  await cipherlog('namespaces', 'create', 'events', '--machine', 'log')
  await cipherlog('down')
  cpSync(data, snapshot, { recursive: true })
  await cipherlog('up', '--detach')
  await cipherlog('append', 'events', '1', '--receipt', join(folder, 'receipt'))
  expect((await diagnosis()).findings).toEqual([])
  await cipherlog('down')
  rmSync(data, { recursive: true })
  renameSync(snapshot, data)
  const remembered = readFileSync(memory)
  renameSync(memory, snapshot)
  await cipherlog('up', '--detach')
  renameSync(snapshot, memory)

  const finding = { code: 'log-rolled-back', evidence: [expect.any(String), expect.any(String)] }
  expect(await diagnosis()).toMatchObject({ code: 69, findings: [finding] })
  await using other = await Cipherlog.open(cluster, { passphrase, memory: inMemory() })
  for (let i = 0; i < 6; i++) await (await other.log('events').append(i)).receipt({ published: true })
  expect(await diagnosis()).toMatchObject({ code: 69, findings: [finding] })
  expect(readFileSync(memory)).toEqual(remembered)
  rmSync(memory)
  expect((await diagnosis()).findings).toEqual([])
})

test('doctor reports a group that was set back although the root log is whole', async () => {
  const { testLog, operator, connect } = await testWorld(await testGenesis({ rulesVersion: 5 }))
  await operator.enableGroups()
  const [memory, group] = [inMemory(), testLog.groups[0]!]
  const older = await group.dial(testLog.endpoints[0]!, () => undefined).checkpoint()
  const writer = await connect({ memory })
  await (await writer.log('audit').append('lost')).receipt({ published: true })
  await writer.close()
  expect(await judgeGroupHistories(await connect({ memory }))).toEqual([])
  testLog.intercept = async (call, next) => {
    if (call.group !== group) return next()
    return call.method === 'checkpoint' ? older : call.method === 'tile' ? undefined : next()
  }
  expect(await judgeGroupHistories(await connect({ memory }))).toMatchObject([{ code: 'log-rolled-back' }])
})

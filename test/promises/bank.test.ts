/** Transactions with real processes: examples/bank.ts, and a client that dies between its prepares and its commit. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { openAdmin } from '@cipherlog/cluster'
import { Cipherlog, inMemory, type Connection, type Dial } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { fromHex } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { nodeDial } from '../../packages/client/src/node/node-connection.ts'
import { root } from '../../scripts/pack/entries.ts'
import { createKv, passphrase, startProcesses } from '../integration/processes.ts'

test.concurrent('the total of the example never changes, its audit is valid, and its backup has the same total', async () => {
  const { stdout } = await promisify(execFile)(process.execPath, ['examples/bank.ts'], { cwd: root })
  expect(stdout.split('\n')).toEqual([
    'one log becomes four groups: the total is 20000',
    'a backup, a merge and a split: the total is 20000',
    'two nodes are killed in turn: the total is 20000',
    'the audit is valid',
    'the backup is restored: the total is 20000',
    '',
  ])
}, 600_000)

test.concurrent('locks that outlive their client expire, and none of its writes is applied', async ({
  onTestFinished,
}) => {
  const cluster = await startProcesses({ nodes: 1 })
  onTestFinished(() => cluster.close())
  const { log } = cluster
  for (const name of ['east', 'west']) await createKv(cluster, name)
  await cluster.operator.enableGroups({ membersMin: 1 })
  for (const name of ['east', 'west']) await log.kv(name).put('ada', 100)
  const admin = await openAdmin(cluster.directory, log)
  onTestFinished(() => admin.close())
  const serving = async () => (await listGroups(log)).filter(({ successors }) => successors.length === 0)
  await admin.splitGroup(fromHex((await serving())[0]!.group), routingKeyOf('west'))
  await expect.poll(serving).toHaveLength(2)

  // The request for a decision never leaves this client.
  const prepared = Promise.withResolvers<void>()
  const dial: Dial = (...args) => {
    const connection = nodeDial({ kind: 'pinned' })(...args)
    const propose = connection.propose.bind(connection)
    const cut: Connection['propose'] = (proposal) =>
      proposal.kind === entryKinds.decide ? new Promise(() => prepared.resolve()) : propose(proposal)
    return Object.assign(connection, { propose: cut })
  }
  const dying = await Cipherlog.open(cluster.directory, { passphrase, memory: inMemory(), dial })
  const death = new AbortController()
  const commit = dying.transaction(
    (tx) => {
      for (const name of ['east', 'west']) tx.put(dying.kv(name), 'ada', 0)
    },
    { signal: death.signal },
  )
  await Promise.race([prepared.promise, commit])
  const later = log.kv('east').put('ada', 7)
  death.abort()
  await expect(commit).rejects.toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN' })
  await dying.close()

  expect((await log.kv('west').get('ada', { timeoutMs: 60_000 }))?.value).toBe(100)
  await later
  const { entries } = await log.read({ namespace: 'east' })
  const applied = entries.filter(({ verdictName }) => verdictName === 'applied')
  expect(applied.map(({ value }) => value)).toEqual([100, 7])
  expect(entries.map(({ verdictName }) => verdictName)).toContain('locked')
})

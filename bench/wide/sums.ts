/** The calls of namespaces that servers add up: counters, vectors, statistics and polls. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cipherlog } from '@cipherlog/client'
import { repeat } from '../size/records.ts'
import type { Rows, Scene } from './scene.ts'
import { expectCount, once } from './values.ts'

const slots = [3, 1, 4, 1, 5, 9, 2, 6]

export const sumRows: Rows = {
  'counter: add': once(
    'put',
    15,
    ({ app }) =>
      () =>
        app.counter('sales').add(1999n, { cell: 'growing' }),
  ),
  'counter: read': once('get', 20, async ({ app }) => {
    await app.counter('sales').add(1999n, { cell: 'read' })
    return async () => assert.equal((await app.counter('sales').read({ cell: 'read' }))?.value, 1999n)
  }),
  'counter: total of ten': once('get', 5, async ({ app }) => {
    const cells = Array.from({ length: 10 }, (_, i) => `month ${i}`)
    await repeat(cells.length, 2, (i) => app.counter('sales').add(1n, { cell: cells[i]! }))
    return async () => assert.equal((await app.counter('sales').total(cells))?.value, 10n)
  }),
  'counter: contributions': once('get', 20, async ({ app }) => {
    await app.counter('sales').add(1n, { cell: 'listed' })
    return () => expectCount(app.counter('sales').contributions({ cell: 'listed' }), 1)
  }),
  'vector: add': once(
    'put',
    20,
    ({ app }) =>
      () =>
        app.vector('times').add(slots, { cell: 'growing' }),
  ),
  'vector: read': once('get', 20, async ({ app }) => {
    await app.vector('times').add(slots, { cell: 'read' })
    return async () => assert.deepEqual((await app.vector('times').read({ cell: 'read' }))?.values, slots)
  }),
  'statistics: add all rows': once('put', 10, ({ app, size }) => {
    const rows = Array.from({ length: size }, (_, i) => ({ delay: i % 1000 }))
    return () => app.statistics('flights').add(rows, { cell: 'growing' })
  }),
  'statistics: read': once('get', 10, async ({ app }) => {
    await app.statistics('flights').add([{ delay: 1 }], { cell: 'read' })
    return async () => assert.equal((await app.statistics('flights').read({ cells: ['read'] })).rows, 1)
  }),
  'poll: vote': once('put', 8, async (scene, total) => {
    const [voter] = await createPolls(scene, 'open', total, 3_600_000)
    return (n) => voter!.poll(`open-${n}`).vote(['curry'])
  }),
  'poll: open twice, and verify the result': once('get', 2, async (scene, total) => {
    const openMs = 5000 + 500 * total
    const people = await createPolls(scene, 'closed', total, openMs)
    const closed = sleep(openMs)
    for (const voter of people) await repeat(total, 1, (i) => voter.poll(`closed-${i}`).vote(['curry']))
    await closed
    return async (n) => {
      for (const trustee of people.slice(0, 2)) await trustee.poll(`closed-${n}`).open()
      assert.equal((await scene.app.poll(`closed-${n}` as never).result()).ballots, people.length)
    }
  }),
}

/** @returns three clients who may vote, and of whom two can open the polls. */
async function createPolls({ deployment, scope }: Scene, name: string, count: number, openMs: number) {
  const { owner, operator, software } = deployment
  const { requestToJoin, beginTrusteesKey, contributeToTrusteesKey } = software.operator
  const people: Cipherlog[] = []
  for (let i = 0; i < 3; i++) {
    const keyring = new software.client.Keyring()
    const grants = [{ namespaces: '*', operations: ['vote', 'open'] }]
    await operator.invite(await requestToJoin(keyring, owner.cluster), { label: `${name}-${i}`, grants })
    const options = { endpoints: owner.replicas.addresses, trustPolicy: owner.trustPolicy, keyring }
    people.push(scope.use(await software.client.Cipherlog.connect(options)))
  }
  let key = await beginTrusteesKey(owner, { trustees: people.map(({ identity }) => identity!.client), threshold: 2 })
  while (!key.isComplete) for (const trustee of people) key = await contributeToTrusteesKey(trustee, key.text)
  const { keyset } = await operator.createTrusteesKeyset(key.text)
  const poll = { keyset, options: ['pasta', 'curry', 'salad'], ballotsMin: people.length }
  for (let i = 0; i < count; i++)
    await operator.createPoll({ ...poll, name: `${name}-${i}`, closesAt: Date.now() + openMs })
  return people
}

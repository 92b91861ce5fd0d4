/** The erasure of a subject names one namespace of a keyset, and reaches the readers of all of them. */
import type { WatchEntry } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { suites } from '@cipherlog/format'
import { expect, onTestFinished, test } from 'vitest'
import { createWorld } from '../../support/world.ts'

const summaryOf = (entries: readonly WatchEntry[]) => entries.map(({ op, namespace }) => `${op} in ${namespace}`)

test('each reader gets the erasure of a subject once, although it names the index of a younger namespace', async () => {
  const world = await createWorld({ nodes: 1 })
  onTestFinished(() => world.close())
  const { log } = world
  const operator = new Operator(log, { signers: [world.cluster.operator] })
  const suite = suites.hpkeXwing
  const { keyset } = await operator.createKeyset({ suite, readers: [world.keyring] })
  await operator.createNamespace({ name: 'patients', machine: 'kv', suite, keyset })
  await log.kv('patients').put('grace', 1, { subject: 'grace' })
  const running = (await world.connect()).watch({ namespace: 'patients' })
  expect((await running.next()).value).toMatchObject({ op: 'put' })

  await operator.createNamespace({ name: 'visits', machine: 'kv', suite, keyset })
  await operator.createIndex('visits', 'ward', { fields: ['ward'] })
  const { position: after } = await log.kv('visits').erase('a name of another namespace')
  // The trail index has a table for each 16 leaves, and the erasure must be found through one.
  const fill = async () => {
    for (let i = 0; i < 20; i++) await log.log('audit').append(i)
  }
  await fill()
  await log.eraseSubject('grace')
  await fill()
  await log.kv('patients').put('alan', 2)

  expect((await running.next()).value).toMatchObject({ op: 'erase', namespace: 'patients', key: undefined })
  await running.return(undefined)
  for (const backwards of [false, true]) {
    const { entries } = await log.read({ namespace: 'patients', backwards })
    expect(summaryOf(entries)).toEqual(['put in patients', 'erase in patients', 'put in patients'])
    await entries[1]!.receipt()
  }
  expect(summaryOf((await log.read({ namespace: 'visits', after })).entries)).toEqual(['erase in visits'])
  const ofAll = (await log.read({ after })).entries.filter(({ op }) => op === 'erase')
  expect(summaryOf(ofAll)).toEqual(['erase in audit', 'erase in visits'])
  expect((await log.log('audit').read()).entries).toHaveLength(40)
})

/** Settings of a cluster with many logs, as operators sign them. */
import type { Cipherlog } from '@cipherlog/client'
import { testGenesis } from '@cipherlog/client/test-log'
import { testWorld, type TestWorld } from '@cipherlog/client/test-world'
import { timed, type TimedClock } from '@cipherlog/core'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { Operator } from './operator.ts'

let world: TestWorld
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  // The groups of this test log follow no key events. Nobody is to wait for them.
  const { clock } = world.testLog
  const impatient: TimedClock = {
    now: () => clock.now(),
    monotonic: () => clock.monotonic(),
    after: (ms, run) => timed(clock).after(Math.min(ms, 50), run),
  }
  log = await world.connect({ clock: impatient })
})
afterEach(() => log.close())

const settings = async () => (await log.view.refresh()).registry.groups

test('the pause and the limits of the placement driver survive changes to other settings', async () => {
  const operator = new Operator(log, { signers: [world.testLog.genesis.operator] })
  await expect(operator.setPlacement({ paused: true })).rejects.toMatchObject({ code: 'ERR_REGISTRY_UNKNOWN' })
  expect(await settings()).toBeUndefined()
  await operator.enableGroups({ membersMin: 1, registryAgeMsMax: 120_000 })
  await operator.setPlacement({ lostMs: 60_000 })
  await operator.setPlacement({ paused: true })
  await operator.enableGroups({ registryAgeMsMax: 90_000 })
  const placement = { paused: true, lostMs: 60_000 }
  expect(await settings()).toEqual({ membersMin: 1, zonesMin: 1, registryAgeMsMax: 90_000, placement })
  await operator.setPlacement({ paused: false })
  expect((await settings())?.placement).toEqual({ paused: false, lostMs: 60_000 })
})

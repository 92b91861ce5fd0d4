/** The bytes of an erased tenant leave five nodes with groups of three and an archive, and no repair or restore brings them back. */
import { afterAll, beforeAll, test, vi } from 'vitest'
import { Scenario } from '../support/erased-tenant/scenario.ts'

vi.setConfig({ testTimeout: 600_000, hookTimeout: 600_000 })
const scenario = new Scenario(5)
const { at } = scenario
beforeAll(() => scenario.fill())
afterAll(() => scenario.close())

test('a signed erasure leaves nothing of the tenant in a node, its archive, a continuous backup or a view', () =>
  scenario.erase())

test('a repair brings back only the other tenant', () => scenario.repair())

test('a restore of an older backup onto five nodes repeats the listed erasure', () =>
  scenario.restore([at('old'), '--erasures', at('erasures')], { isOlder: true, nodes: 5 }))

test('a fast restore of an older backup repeats the erasure that a newer one has', () =>
  scenario.restore([at('stale'), '--fast', '--erasures', at('followed')], { isOlder: true }))

test('a fast restore to a time before the erasure repeats it', () =>
  scenario.restore([at('followed'), '--fast', '--until', scenario.afterEarly], { isOlder: true }))

test('a fast restore from a later base takes no erased value from an older source', () =>
  scenario.restore([at('followed'), at('old'), '--fast'], { isOlder: false }))

test('a rescue of two survivors and an older backup keeps the erasure, and the write after it', () =>
  scenario.restore([at('cluster/nodes/1'), at('cluster/nodes/5'), at('old')], { isOlder: false }))

test('the restore of one group from an older backup repeats the erasure', () => scenario.restoreGroup())

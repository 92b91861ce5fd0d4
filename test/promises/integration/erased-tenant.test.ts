/** The bytes of an erased tenant leave one node, and do not return. test/long has the same on five nodes with groups and an archive. */
import { afterAll, beforeAll, test } from 'vitest'
import { Scenario } from '../../support/erased-tenant/scenario.ts'

const scenario = new Scenario(1)
const { at } = scenario
beforeAll(() => scenario.fill())
afterAll(() => scenario.close())

test('a signed erasure leaves nothing of the tenant in the node, a continuous backup or a view', () => scenario.erase())

test('a repair from an older backup brings back only the other tenant', () => scenario.repair())

test('a restore of an older backup repeats the listed erasure, and raises the rules', () =>
  scenario.restore([at('old'), '--erasures', at('erasures')], { isOlder: true }))

test('a restore to a time before the erasure repeats it', () =>
  scenario.restore([at('followed'), '--until', scenario.afterEarly], { isOlder: true }))

test('a fast restore keeps a write from after the erasure', () =>
  scenario.restore([at('followed'), at('old'), '--fast', '--erasures', at('erasures')], { isOlder: false }))

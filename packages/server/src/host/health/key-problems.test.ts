import { keyEnds } from '@cipherlog/format/key-rules'
import type { Registry } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { sentenceOf } from '../../problem.ts'
import { keyProblems } from './expiries.ts'

const day = 86_400_000
const begun = Date.UTC(2026, 0, 1)

function registryWith(rules: object | undefined, changes: object = {}): Pick<Registry, 'keysets' | 'namespaces'> {
  const active = { keyEpoch: 1, activatedBy: 2, activatedAt: begun, version: {}, ...changes }
  const keyset = {
    id: new Uint8Array(16).fill(1),
    label: 'orders',
    rules,
    current: active,
    versions: new Map([[1, active]]),
  }
  return { keysets: () => [keyset as never], namespaces: () => [] }
}

test('a finding warns from the day on which a key is due, and says when writes end', () => {
  const rules = { rotateAfterMs: 90 * day, endAfterMs: 30 * day, setBy: 3, since: begun }
  const warned = (days: number) => keyProblems(registryWith(rules), [], begun + days * day).map(sentenceOf)
  expect(warned(89)).toEqual([])
  expect(warned(90)).toEqual([
    'the key of keyset 01010101010101010101010101010101 (orders) is due to be replaced since 2026-04-01, and takes no more writes from 2026-05-01; run cipherlog keys rotate-due',
  ])
  expect(warned(120)[0]).toContain('has taken no writes since 2026-05-01')
  const soft = { ...rules, endAfterMs: undefined }
  expect(keyProblems(registryWith(soft), [], begun + 900 * day)[0]?.says).toMatch(/since 2026-04-01$/)
})

test('a key without rules, or a compromised one that no namespace uses, needs no warning', () => {
  const late = begun + 1000 * day
  const rules = { rotateAfterMs: day, setBy: 3, since: begun }
  expect(keyProblems(registryWith(undefined), [], late)).toEqual([])
  expect(keyProblems(registryWith(rules, { compromised: { number: 4, reason: '' } }), [], late)).toEqual([])
})

test('a compromised key of a namespace is critical until it is rotated or retired, unless it is of trustees', () => {
  const found = (changes: object) => {
    const registry = registryWith(undefined, { compromised: { number: 4, reason: '' }, ...changes })
    const namespaces = () => [{ name: 'orders', keyset: registry.keysets()[0]!.id } as never]
    return keyProblems({ ...registry, namespaces }, [], begun)
  }
  expect(found({})).toMatchObject([
    { severity: 'critical', action: `run cipherlog keys rotate ${'01'.repeat(16)} --grace 0s` },
  ])
  expect([found({ end: keyEnds.retired }), found({ version: { trustees: {} } })]).toEqual([[], []])
})

test('a key is due by the total use in all groups, and critical once one group refuses writes', () => {
  const rules = { rotateAfterEntries: 10, endAfterEntries: 5, setBy: 3, since: begun }
  const use = (entries: number, hasEnded = false, keyEpoch = 1) => ({
    keyset: new Uint8Array(16).fill(1),
    keyEpoch,
    entries,
    bytes: 2e6,
    hasEnded,
  })
  const found = (...uses: ReturnType<typeof use>[]) => keyProblems(registryWith(rules), uses, begun)
  expect(found(use(4), use(5), use(9, true, 2), { ...use(9), keyset: new Uint8Array(16) })).toEqual([])
  expect(found(use(4), use(6))).toMatchObject([{ severity: 'warning' }])
  expect(found(use(4), use(15, true))).toMatchObject([
    {
      severity: 'critical',
      says: 'the key of keyset 01010101010101010101010101010101 (orders) is due to be replaced: 19 entries with 4 MB were written under it, and it takes no more',
    },
  ])
})

test('a nearly full slice makes a key without rules due, and the advice depends on the slices that are left', () => {
  const use = { keyset: new Uint8Array(16).fill(1), keyEpoch: 1, entries: 9, bytes: 9, hasEnded: false }
  const actions = (hasFullSlice: boolean, slicesLeft: number) =>
    keyProblems(registryWith(undefined), [{ ...use, hasFullSlice, slicesLeft }], begun).map(({ action }) => action)
  expect(actions(false, 2)).toEqual([])
  expect(actions(true, 2)).toEqual(['run cipherlog keys rotate-due'])
  expect(actions(true, 1)).toEqual([expect.stringContaining('add to new cells')])
})

test('checking many keysets reads each use once, because a node checks every second', () => {
  const version = { keyEpoch: 1, activatedBy: 2, activatedAt: begun }
  const ids = Array.from({ length: 200 }, (_, i) => new Uint8Array(16).fill(i))
  const keysets = ids.map((id) => ({ id, versions: new Map([[1, version]]) }))
  let reads = 0
  const uses = ids.map((keyset) => ({
    keyset,
    entries: 1,
    bytes: 1,
    hasEnded: false,
    get keyEpoch() {
      reads++
      return 1
    },
  }))
  expect(keyProblems({ keysets: () => keysets as never, namespaces: () => [] }, uses, begun)).toEqual([])
  expect(reads).toBe(200)
})

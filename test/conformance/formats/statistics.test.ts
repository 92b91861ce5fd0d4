/**
 * The encoding of statistics is frozen. If a vector fails, clients would misread stored totals or no longer find their namespace.
 * Never change a vector: give the new encoding a new version.
 */
import { readFileSync } from 'node:fs'
import type { StatisticsDeclaration } from '@cipherlog/client'
import { decode, fromHex } from '@cipherlog/core'
import { declarationHash, statisticsDeclaration } from '@cipherlog/format/statistics'
import { describe, expect, it } from 'vitest'
import {
  addDigits,
  emptyTotals,
  layoutOf,
  statisticsNamespace,
  toDigits,
} from '../../../packages/client/src/statistics/layout.ts'
import { partName } from '../../../packages/client/src/statistics/parts.ts'
import { totalsOf } from '../../../packages/client/src/statistics/totals.ts'
import { cddlOf } from '../../../scripts/format-docs/cddl.ts'
import { docCommentsOf } from '../../../scripts/format-docs/doc-comments.ts'
import { formatSource } from './catalog.ts'

interface Golden {
  readonly name: string
  readonly declaration: StatisticsDeclaration
  readonly canonical: string
  readonly namespace: string
  readonly vector: { readonly length: number; readonly maxAbs: number; readonly maxCount: number }
  readonly rows: readonly object[]
  /** Runs of slots, by their first slot. All other slots are 0. */
  readonly digits: Readonly<Record<string, string>>
}

const read = (path: string): string => readFileSync(new URL(path, import.meta.url), 'utf8')
const { vectors } = JSON.parse(read('../vectors/statistics.json')) as { vectors: Golden[] }

describe.each(vectors)('$name', ({ name, declaration, canonical, namespace, vector, rows, digits }) => {
  it('has its namespace and limits', () => {
    expect(statisticsNamespace(name, declaration)).toEqual({ name: namespace, machine: 'vector', vector })
    expect(`${name}/stats-${declarationHash(decode(statisticsDeclaration, fromHex(canonical)))}`).toBe(namespace)
  })

  it('is written as its digits, and read from them', async () => {
    const values = new Array<number>(vector.length).fill(0)
    for (const [first, run] of Object.entries(digits))
      for (const [i, digit] of run.split(' ').entries()) values[Number(first) + i] = Number(digit)
    const layout = layoutOf(declaration)
    const [written, found] = [await totalsOf(layout, rows), emptyTotals(layout)]
    expect(toDigits(layout, written)).toEqual(values)
    addDigits(layout, found, { values, count: 1 })
    expect(found).toEqual(written)
  })
})

it('a part is named after its cell, key version and number', () => {
  expect(partName({ cell: '2001/01', keyEpoch: 12 }, 10)).toBe('2001/01/12/10')
  expect(partName({ cell: '', keyEpoch: 1 }, 0)).toBe('/1/0')
})

it('the page has the CDDL of the code, and the first vector as its example', () => {
  const page = read('../../../docs/reference/formats/statistics.md')
  const [{ declaration, canonical, namespace }] = vectors as [Golden]
  expect(page).toContain(cddlOf([statisticsDeclaration], [docCommentsOf('statistics', formatSource('statistics'))]))
  expect(JSON.parse(/```json(.*?)```/s.exec(page)![1]!)).toEqual(declaration)
  for (const text of [canonical, namespace]) expect(page.replaceAll('\n', '')).toContain(text)
})

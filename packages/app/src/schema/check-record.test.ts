import type { Value } from '@cipherlog/client'
import * as v from 'valibot'
import { expect, test } from 'vitest'
import { z } from 'zod'
import * as mini from 'zod/mini'
import { z as z3 } from 'zod/v3'
import { checkRecord } from './check-record.ts'
import type { CheckedNamespace } from './define-schema.ts'
import type { StandardSchema } from './types.ts'

function pathOf(validator: StandardSchema, value: unknown): unknown {
  const declared = { wanted: { name: 'pay' }, machine: 'kv', value: validator, allColumns: [] }
  try {
    return checkRecord(declared as unknown as CheckedNamespace, undefined, value as Value)
  } catch (error) {
    return (error as { details: { path: unknown } }).details.path
  }
}

test.each([
  ['zod', z.object({ by: z.record(z.string(), z.array(z.object({ cents: z.number() }))).optional() })],
  ['zod 3', z3.object({ by: z3.record(z3.array(z3.object({ cents: z3.number() }))).optional() })],
  ['zod mini', mini.object({ by: mini.record(mini.string(), mini.array(mini.object({ cents: mini.number() }))) })],
  ['Valibot', v.object({ by: v.optional(v.record(v.string(), v.array(v.object({ cents: v.number() })))) })],
])('with %s, details.path has the declared names and the indexes, but no key of a map', (_, validator) => {
  expect(pathOf(validator, { by: { ada: [{ cents: '' }] } })).toEqual(['by', '*', 0, 'cents'])
})

test('details.path has neither a numeric key nor an unknown field', () => {
  expect(pathOf(z.map(z.number(), z.string()), new Map([[4711, 1]]))).toEqual(['*'])
  const refined = z.array(z.number()).superRefine(([id], context) => context.addIssue({ code: 'custom', path: [id!] }))
  expect(pathOf(refined, [4711])).toEqual(['*'])
  expect(pathOf(v.strictObject({}), { ada: 1 })).toEqual(['*'])
})

test('a validator that makes new parts without end still gives a path', () => {
  const tree = (): z.ZodType =>
    z.object({
      size: z.number(),
      get left() {
        return tree().optional()
      },
    })
  expect(pathOf(tree(), { size: 1, left: { size: '' } })).toEqual(['left', 'size'])
})

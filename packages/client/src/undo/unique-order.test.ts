import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { circlesInOrder } from './unique-order.ts'

test('circlesInOrder() joins exactly the nodes that need each other, after all others that they need', async () => {
  const graphs = fc.array(fc.array(fc.nat(7), { maxLength: 2 }), { minLength: 8, maxLength: 8 })
  const property = fc.property(graphs, (edges) => {
    const circles = circlesInOrder(new Map(edges.entries()))
    const reached = edges.map((_, start) => {
      const found = new Set([start])
      for (const node of found) for (const next of edges[node]!) found.add(next)
      return found
    })
    const placeOf = (node: number) => circles.findIndex((circle) => circle.includes(node))
    expect(circles.flat()).toHaveLength(edges.length)
    for (const [a, ofA] of reached.entries())
      for (const b of ofA) expect(Math.sign(placeOf(a) - placeOf(b))).toBe(reached[b]!.has(a) ? 0 : 1)
  })
  await fc.assert(property, { seed: 1, numRuns: 300 })
})

test('circlesInOrder() takes a path that is longer than the stack', () => {
  const length = 50_000
  const circles = circlesInOrder(new Map(Array.from({ length }, (_, i) => [i, i + 1 < length ? [i + 1] : []])))
  expect([circles.length, circles[0]]).toEqual([length, [length - 1]])
})

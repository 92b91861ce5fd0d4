import { expect, test } from 'vitest'
import { selectFrom } from './read-only.ts'

function initial() {
  const ada = { seats: [2, 1] }
  return { ada, byName: new Map([['ada', ada]]), all: new Set([ada]), at: new Date(5), fixed: Object.freeze({ a: {} }) }
}
type Select = (state: ReturnType<typeof initial>) => unknown

test.each<Select>([
  (state) => state,
  (state) => ({ ...state, sorted: state.ada.seats.toSorted() }),
  (state) => [state.all.has(state.ada), state.byName.get('ada') === state.ada, state.all.size, state.fixed.a],
  (state) => [new Map(state.byName), [...state.all], Object.fromEntries(state.byName), JSON.stringify(state)],
])('selection %# gives what it would give without the guard', (select) => {
  expect(selectFrom(initial(), select)).toEqual(select(initial()))
})

test.each<Select>([
  (state) => state.ada.seats.sort(),
  (state) => state.byName.delete('ada'),
  (state) => state.byName.get('ada')!.seats.pop(),
  (state) => state.all.forEach((each) => (each.seats = [])),
])('change %# is refused, and has no effect', (select) => {
  const state = initial()
  expect(() => selectFrom(state, select)).toThrow('must not change the state')
  expect(state).toEqual(initial())
})

test('a chain that is deeper than the stack is copied with its cycle', () => {
  type Link = { next?: Link }
  const first: Link = {}
  let last = first
  for (let i = 0; i < 50_000; i++) last = last.next = {}
  last.next = first
  const copy = selectFrom(first, (state) => state)
  let length = 1
  for (let link = copy.next!; link !== copy; link = link.next!) length++
  expect([length, copy === first]).toEqual([50_001, false])
})

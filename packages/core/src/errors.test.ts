import { expect, it } from 'vitest'
import { DecodeError, InvariantViolation, invariant, parseJson, unlessThrown } from './errors.ts'

it('unlessThrown() passes on an error of another class', () => {
  expect(() => unlessThrown(DecodeError, () => invariant(false, 'a bug'))).toThrow(InvariantViolation)
})

it('parseJson() tells null from a text that is not JSON', () => {
  expect(['null', '0', '', '{'].map(parseJson)).toEqual([null, 0, undefined, undefined])
})

import { expect, test } from 'vitest'
import { splitOrigin } from './position.ts'

test('splitOrigin() counts from the end, because a name may contain slashes', () => {
  const folder = `0011223344556677/${'ab'.repeat(16)}/12`
  const ofLog = { group: 'ab'.repeat(16), generation: 12, folder }
  expect(splitOrigin(`a.example/b/c/${folder}`)).toEqual({
    name: 'a.example/b/c',
    prefix: 'a.example/b/c/0011223344556677',
    ...ofLog,
  })
  expect(splitOrigin(folder)).toMatchObject(ofLog)
  expect(splitOrigin('other')).toEqual({ name: '', prefix: '', group: '', generation: NaN, folder: 'other' })
})

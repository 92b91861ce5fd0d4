import { PassThrough } from 'node:stream'
import { expect, test } from 'vitest'
import { createOutput } from '../terminal/output.ts'
import { testIo } from '../streams.fixture.ts'
import { confirm } from './confirm.ts'
import type { Context } from './context.ts'

const ask = (typed: string, { isTTY = true, json = false } = {}) => {
  const stdin = Object.assign(new PassThrough(), { isTTY })
  stdin.end(typed)
  const io = { ...testIo(), stdin }
  return confirm(
    { ...io, directory: import.meta.dirname, output: createOutput(json, io) } as unknown as Context,
    'Really?',
  )
}

test.each([
  ['y\n', true],
  ['YES \n', true],
  ['n\n', false],
  ['\n', false],
  ['yesterday\n', false],
  ['', false],
])('confirm() reads %j as %s', async (typed, answer) => {
  expect(await ask(typed)).toBe(answer)
})

test('confirm() does not prompt without a terminal', async () => {
  expect(await ask('y\n', { isTTY: false })).toBe(false)
  expect(await ask('y\n', { json: true })).toBe(false)
})

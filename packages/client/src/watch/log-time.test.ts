import { expect, onTestFinished, test, vi } from 'vitest'
import { millisecondsOf } from './log-time.ts'

const ms = Date.UTC(2027, 0, 4)

test.each([
  [ms / 1000, ['time-in-seconds']],
  [new Date(ms / 1000), ['time-in-seconds']],
  [ms, []],
  [new Date(ms), []],
  [0, []],
])('the time %s keeps its value, with the warnings %j', (moment, codes) => {
  const warned = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warned.mockRestore())
  expect(millisecondsOf('since', moment)).toBe(Number(moment))
  expect(warned.mock.calls.map(([, options]) => (options as { code: string }).code)).toEqual(codes)
})

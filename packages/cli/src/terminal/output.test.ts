import { CipherlogError } from '@cipherlog/core'
import { describe, expect, test } from 'vitest'
import { testIo } from '../streams.fixture.ts'
import { createOutput, printError } from './output.ts'

describe('createOutput()', () => {
  test('prints results for people on standard output and hints on standard error', () => {
    const io = testIo()
    const output = createOutput(false, io)
    output.result({ position: 'x#1.0' }, 'applied at x#1.0')
    output.note('Verify it.')
    expect([io.out(), io.err()]).toEqual(['applied at x#1.0\n', 'Verify it.\n'])
  })

  test('with --json prints one object per result and nothing else', () => {
    const io = testIo()
    const output = createOutput(true, io)
    output.note('Verify it.')
    output.progress('50 %')
    output.result({ leaf: 1 }, 'one')
    output.result({ leaf: 2 }, 'two')
    expect([io.out(), io.err()]).toEqual(['{"leaf":1}\n{"leaf":2}\n', ''])
  })

  test('shows progress on a terminal only, and clears it before anything else', () => {
    const io = testIo()
    createOutput(false, io).progress('50 %')
    expect(io.err()).toBe('')
    const output = createOutput(false, { stdout: io.stdout, stderr: Object.assign(io.stderr, { isTTY: true }) })
    output.progress('50 %')
    output.result({}, 'done')
    expect(io.err()).toBe('50 %\r\u001b[K')
    expect(io.out()).toBe('done\n')
  })

  test('truncates a progress line that is wider than the terminal', () => {
    const io = testIo()
    const output = createOutput(false, { ...io, stderr: Object.assign(io.stderr, { isTTY: true, columns: 10 }) })
    output.progress('123456789')
    output.progress('1234567890')
    expect(io.err()).toBe('123456789\r\u001b[K12345678…')
  })
})

test('under npx, commands in hints and errors are shown with npx, and results are unchanged', () => {
  const [installed, npx] = [testIo(), testIo({ npm_lifecycle_event: 'npx' })]
  for (const io of [installed, npx]) {
    createOutput(false, io).note('Look at `cipherlog status`.')
    createOutput(false, io).result({}, 'the value `cipherlog down`')
    printError(new CipherlogError('ERR_DIRECTORY', 'Make one with `cipherlog init`.'), false, io)
    expect(io.out()).toBe('the value `cipherlog down`\n')
  }
  expect(installed.err()).toBe('Look at `cipherlog status`.\nERR_DIRECTORY: Make one with `cipherlog init`.\n')
  expect(npx.err()).toBe('Look at `npx cipherlog status`.\nERR_DIRECTORY: Make one with `npx cipherlog init`.\n')
})

test('control characters are escaped on a terminal, and passed unchanged to a pipe', () => {
  const text = 'a\u001b[2Jb\u202ec\td\ne'
  const [terminal, pipe] = [testIo(), testIo()]
  Object.assign(terminal.stdout, { isTTY: true })
  createOutput(false, terminal).result({}, text)
  createOutput(false, pipe).result({}, text)
  expect(terminal.out()).toBe('a\\u{1b}[2Jb\\u{202e}c\td\ne\n')
  expect(pipe.out()).toBe(`${text}\n`)
})

describe('printError()', () => {
  const error = new CipherlogError('ERR_DIRECTORY', 'There is none; make one.', { details: { path: '/x' } })

  test('prints the code and the message', () => {
    const io = testIo()
    printError(error, false, io)
    expect(io.err()).toBe('ERR_DIRECTORY: There is none; make one.\n')
  })

  test('with --json prints an object with the details', () => {
    const io = testIo()
    printError(error, true, io)
    const expected = { error: { code: 'ERR_DIRECTORY', message: 'There is none; make one.', details: { path: '/x' } } }
    expect(JSON.parse(io.err())).toEqual(expected)
  })

  test('prints the stack of an unexpected error', () => {
    const io = testIo()
    printError(new TypeError('x is undefined'), false, io)
    expect(io.err()).toMatch(/^ERR_INTERNAL: x is undefined\n(.|\n)*output\.test\.ts/)
  })
})

test('with --json, a warning does not turn a list into an object', () => {
  const io = testIo()
  const output = createOutput(true, io)
  output.warn('Careful.')
  output.result([1], '')
  output.flush()
  expect([io.out(), io.err()]).toEqual(['[1]\n', '{"warnings":["Careful."]}\n'])
})

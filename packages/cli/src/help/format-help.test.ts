import { describe, expect, test } from 'vitest'
import { createProgram, run } from '../program.ts'
import { testIo } from '../streams.fixture.ts'
import { examples } from './examples.ts'
import { pathOf, visibleTree } from './format-help.ts'

async function helpOf(...words: string[]): Promise<string> {
  const io = testIo()
  expect(await run([...words, '--help'], io)).toBe(0)
  return io.out()
}

/** Parses a command line with the real program, and returns the command that would run. */
async function commandOf(line: string): Promise<string | undefined> {
  const program = createProgram(testIo())
  let chosen: string | undefined
  for (const command of visibleTree(program).slice(1)) command.action(() => void (chosen = pathOf(command)))
  const words = line.replace(/ > .*/, '').match(/'[^']*'|\S+/g)!
  await program.parseAsync(
    words.slice(1).map((word) => word.replace(/^'(.*)'$/, '$1')),
    { from: 'user' },
  )
  return chosen
}

const paths = visibleTree(createProgram(testIo())).map(pathOf)

describe('examples', () => {
  test('exist for exactly the visible commands', () => {
    expect(Object.keys(examples).toSorted()).toEqual(paths.toSorted())
  })

  test.each(paths)('of `%s` are in its help, and the program accepts them', async (path) => {
    const help = await helpOf(...path.split(' ').slice(1))
    for (const line of examples[path]!.filter((each) => !each.startsWith('#'))) {
      expect(help).toContain(`\n  ${line}\n`)
      expect(`${await commandOf(line)} `).toMatch(new RegExp(`^${path} `))
    }
  })

  test.each(['cipherlog put orders a', 'cipherlog get orders a --fast', 'cipherlog keys rotat a'])(
    'would fail the check if they were written as %j',
    (line) => expect(commandOf(line)).rejects.toThrow(/^error: /),
  )
})

test('the help begins with the everyday commands, and only the shell helpers have no group of their own', async () => {
  const help = await helpOf()
  expect(help).toMatch(/\nCommands:\n\n Read and write\n {2}put .*\n {2}get /)
  expect(help).toMatch(/\n Other\n {2}completion .*\n {2}help .*\n\n/)
})

test('defaults are shown as they are typed', async () => {
  expect(await helpOf('erase')).toMatch(/default:\s+60s/)
  expect(await helpOf('clients', 'add')).not.toContain('[]')
})

test.each([
  ['rules show', 'rules'],
  ['rules raise --to 5', 'rules'],
  ['keys rules orders', 'rules'],
  ['init --host a.test', '--host'],
  ['restore saved --host a.test', '--host'],
  ['list orders --after cursor', '--after'],
  ['clients add --secret --no-checksum', '--no-checksum'],
  ['disclose 1.0 --out file --file-version 1', '--file-version'],
])('`%s` is refused, and the error names %s', async (words, unknown) => {
  const io = testIo()
  expect(await run(['--dir', '/nonexistent', ...words.split(' ')], io)).toBe(2)
  expect(io.err()).toMatch(new RegExp(`^ERR_USAGE: .*${unknown}\\b`))
})

import { readFileSync } from 'node:fs'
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
  [[], /^ {2}rules /m],
  [['keys'], /^ {2}\S*\brules /m],
  [['init'], /^ {2}--host </m],
  [['restore'], /^ {2}--host </m],
  [['list'], /^ {2}--after /m],
])('the help of %j lists %s only with --json', async (words, alias) => {
  expect(await helpOf(...words)).not.toMatch(alias)
  expect(await helpOf(...words, '--json')).toMatch(alias)
})

test.each([
  ['ac55792', []],
  ['62ad0f7', ['--json']],
])('a script finds every command and option of release %s in the help', async (release, flags) => {
  const found: string[] = []
  const walk = async (words: readonly string[]): Promise<void> => {
    const path = ['cipherlog', ...words].join(' ')
    found.push(path)
    let section = ''
    for (const line of (await helpOf(...words, ...flags)).split('\n')) {
      if (/^\S/.test(line)) section = line
      const term = /^ {2}(?:-\w, )?(\S+)/.exec(line)?.[1]
      if (term === undefined || term === 'help') continue
      if (section === 'Options:') found.push(`${path} ${term}`)
      if (section === 'Commands:') for (const word of term.split('|')) await walk([...words, word])
    }
  }
  await walk([])
  const surface = readFileSync(new URL(`../../../../test/released/${release}/surface.txt`, import.meta.url), 'utf8')
  const released = [...surface.matchAll(/^(?:command|option)\t(cipherlog(?: [^\t]+)?)\t/gm)].map(([, name]) => name!)
  expect(released.length).toBeGreaterThan(50)
  expect(released.filter((name) => !found.includes(name))).toEqual([])
})

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Command } from 'commander'
import { expect, onTestFinished, test, vi } from 'vitest'
import { CliCommand } from './session/context.ts'
import { createProgram, run } from './program.ts'
import { testIo } from './streams.fixture.ts'

async function emptyFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-main-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  return folder
}

test.for([
  ['watch', 'stop'],
  ['log', 'stop'],
  ['list lots', 'stop'],
  ['files list photos', 'stop'],
  ['doctor --help', undefined],
  ['indexes check lots', 'finish'],
  ['apply schema.ts --plan', 'finish'],
  ['apply schema.ts', 'fail'],
  ['clients add shop --secret --grant lots', 'fail'],
] as const)('the action of `%s` on a closed pipe is %s', async ([line, action]) => {
  const setClosedPipeAction = vi.fn<(action: string) => void>()
  await run([...line.split(' '), '--dir', await emptyFolder()], { ...testIo(), setClosedPipeAction })
  expect(setClosedPipeAction.mock.lastCall?.[0]).toBe(action)
})

test('every command whose help says that it prints or checks something declares what a closed pipe does', () => {
  const declare = vi.spyOn(CliCommand.prototype, 'onClosedPipe')
  onTestFinished(() => declare.mockRestore())
  const treeOf = (command: Command): Command[] => [command, ...command.commands.flatMap(treeOf)]
  const undeclared = treeOf(createProgram(testIo()))
    .filter((each) => /^(print|list|show|explain|verify|check|compare|diagnose|try)\b/.test(each.description()))
    .filter((each) => each.commands.length === 0 && !declare.mock.contexts.includes(each))
  // These two also change something.
  expect(undeclared.map((each) => `${each.parent!.name()} ${each.name()}`)).toEqual([
    'kubernetes approve',
    'polls open',
  ])
})

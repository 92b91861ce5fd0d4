/**
 * Operators change, as people do it with the `cipherlog` command: a second one comes, both sign on their own machines, and
 * the recovery set replaces the one who has lost her key.
 */
import { copyFile, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { run } from '@cipherlog/cli'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-operators-'))
  await as('olga', 'up', '-n', '1', '--base-port', '0', '--detach')
})
afterAll(async () => {
  await as('olga', 'down')
  await rm(folder, { recursive: true, force: true })
})

async function asked(person: string, ...args: readonly string[]) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: `of ${person}`, CIPHERLOG_NEW_PASSPHRASE: `of ${person}` })
  const code = await run(['--dir', join(folder, person), ...args], io)
  return { code, out: io.out().trimEnd(), err: io.err() }
}

/** A command that must succeed. */
async function as(person: string, ...args: readonly string[]): Promise<string> {
  const { code, out, err } = await asked(person, ...args)
  expect([args, code, err]).toEqual([args, 0, expect.anything()])
  return out
}

const operatorsOf = async (person: string) =>
  JSON.parse(await as(person, 'operators', 'list', '--json')) as {
    operators: { threshold: number; keys: string[] }
    announced?: object
  }

test('a second operator is added, both sign changes, and one who has lost her key is replaced', async () => {
  const { replicas } = JSON.parse(await as('olga', 'status', '--json')) as { replicas: { endpoint: string }[] }
  const invitation = await as('olga', 'clients', 'add', 'otto', await as('otto', 'join', replicas[0]!.endpoint))
  await as('otto', ...invitation.split(' ').slice(1))
  const key = await as('otto', 'operators', 'key')
  const recovery = ['--recovery-key', await as('olga', 'operators', 'key'), '--recovery-delay', '2s']
  await as('olga', 'operators', 'change', '--add', key, '--threshold', '2', ...recovery)
  const { operators } = await operatorsOf('otto')
  expect(operators).toMatchObject({ threshold: 2, keys: { length: 2 } })

  const grant = ['clients', 'grant', 'otto', '--grant', 'orders:put']
  expect(await asked('olga', ...grant)).toMatchObject({
    err: expect.stringMatching(/^ERR_KEY_MISSING.*--request/) as string,
  })
  const [request, copy] = [join(folder, 'request'), join(folder, 'copy')]
  await as('olga', ...grant, '--request', request)
  await copyFile(request, copy)
  await as('olga', 'operators', 'sign', request, '--yes')
  expect((await asked('otto', 'operators', 'submit', request)).err).toMatch(
    /^ERR_KEY_MISSING.* 1 of 2 signatures\. .*operators sign/,
  )
  await as('otto', 'operators', 'sign', copy, '--yes')
  await as('otto', 'operators', 'submit', request, copy)
  expect(await as('otto', 'clients', 'list')).toContain('orders: envelope, put')

  const recover = ['operators', 'recover', '--remove', operators.keys[1]!, '--threshold', '1']
  await as('olga', ...recover)
  expect(await operatorsOf('otto')).toMatchObject({ operators, announced: expect.anything() as object })
  await setTimeout(2_500)
  await as('olga', ...recover)
  expect((await operatorsOf('otto')).operators).toEqual({ threshold: 1, keys: [operators.keys[0]] })
  await as('olga', 'clients', 'revoke', 'otto', '--reason', 'lost his laptop')
  const trail = join(folder, 'olga/nodes/1/data/trail')
  expect(await as('olga', 'audit', 'verify', trail)).toMatch(/^valid$/m)
})

/** Promise to those who upgrade: the checks that came with each release pass with this version, run as they are. */
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { longTest } from '@cipherlog/testkit/long-form'
import { expect, test, type TestContext } from 'vitest'
import { firstRelease, releases } from '../released/releases.ts'

const checkout = join(import.meta.dirname, '../..')
const checkMsMax = 1_200_000

/** Each script says in its last line how it went, and before that what did not hold. */
async function expectOk({ signal }: TestContext, script: string, ...words: string[]): Promise<void> {
  const child = spawn(script, [checkout, ...words], { signal, stdio: ['ignore', 'pipe', 'pipe'] })
  const ended = new Promise((resolve, reject) => child.once('close', resolve).once('error', reject))
  const [out, err, code] = await Promise.all([text(child.stdout), text(child.stderr), ended])
  expect(out.trimEnd().split('\n').at(-1), err + out).toMatch(/^ok\b/)
  expect(code).toBe(0)
}

for (const { name, directory } of releases) {
  test(`everything that ${name} offered is still there`, (context) =>
    expectOk(context, join(directory, 'check-surface.sh')))

  longTest(`the data of ${name} opens whole`, (context) => expectOk(context, join(directory, 'check.sh')), checkMsMax)
}

const programs = join(firstRelease.directory, 'program/run.sh')

test(`the program of ${firstRelease.name} fits the types`, (context) => expectOk(context, programs, 'types'))

for (const part of ['program', 'commands']) {
  longTest(
    `what was written for ${firstRelease.name} runs: ${part}`,
    (context) => expectOk(context, programs, part),
    checkMsMax,
  )
}

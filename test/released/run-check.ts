/** Runs a script of a release against this checkout. */
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, type TestContext } from 'vitest'

const checkout = join(import.meta.dirname, '../..')
export const checkMsMax = 1_200_000

/** Each script says in its last line how it went, and before that what did not hold. */
export async function expectOk({ signal }: TestContext, script: string, ...words: string[]): Promise<void> {
  const child = spawn(script, [checkout, ...words], { signal, stdio: ['ignore', 'pipe', 'pipe'] })
  const ended = new Promise((resolve, reject) => child.once('close', resolve).once('error', reject))
  const [out, err, code] = await Promise.all([text(child.stdout), text(child.stderr), ended])
  expect(out.trimEnd().split('\n').at(-1), err + out).toMatch(/^ok\b/)
  expect(code).toBe(0)
}

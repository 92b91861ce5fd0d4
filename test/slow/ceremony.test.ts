/**
 * Counters in production, as docs/operating/ceremony.md sets them up: its lines are run word for word, on two machines that stand in
 * folders of their own. The file goes from one to the other after each contribution. Takes minutes: the powers of tau are new.
 */
import { execFile } from 'node:child_process'
import { copyFile, mkdir, mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { freePorts } from '@cipherlog/server'
import { afterAll, beforeAll, expect, test } from 'vitest'

const root = fileURLToPath(new URL('../../', import.meta.url))
const people = ['ana', 'ben']

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-ceremony-'))
  for (const name of people) await mkdir(join(folder, name))
})
afterAll(async () => {
  await cipherlog('ana', 'down')
  await rm(folder, { recursive: true, force: true })
})

/** @param user - whose cache of proving keys is used. */
async function cipherlog(machine: string, line: string, user = machine): Promise<string> {
  const env = { ...process.env, CIPHERLOG_PASSPHRASE: 'correct-horse', XDG_CACHE_HOME: join(folder, `cache-${user}`) }
  const program = join(root, 'packages/cli/bin/cipherlog.js')
  const options = { cwd: join(folder, machine), env }
  return (await promisify(execFile)(process.execPath, [program, ...line.split(' ')], options)).stdout
}

test('a production cluster made by two people with a ceremony adds proven amounts', async () => {
  const page = await readFile(join(root, 'docs/operating/ceremony.md'), 'utf8')
  const lines = /<!-- ceremony -->\n```\n([^`]*)```/.exec(page)![1]!.trim().split('\n')
  expect(lines.length).toBeGreaterThan(7)
  const [port] = await freePorts(1)
  const hashes: string[] = []
  const answers = new Map<string, string>()
  for (const line of lines) {
    const [, machine, command] = /^(\w+)\$ cipherlog (.*)$/.exec(line)!
    const ports = command!.startsWith('init ') ? ` --base-port ${Math.min(port!, 65_000)}` : ''
    const answer = await cipherlog(machine!, `${command!}${ports}`)
    answers.set(command!, answer)
    if (/^ceremony (?:begin|contribute) /.test(command!)) {
      hashes.push(...answer.match(/\b[0-9a-f]{64}\b/g)!)
      const other = people.find((name) => name !== machine)!
      await copyFile(join(folder, machine!, 'keys.ceremony'), join(folder, other, 'keys.ceremony'))
    }
  }
  expect(hashes).toHaveLength(4)
  const transcript = answers.get('ceremony verify keys.ceremony')!
  for (const hash of hashes) expect(transcript, 'what each person was shown').toContain(hash)
  expect(await cipherlog('ana', 'read revenue')).toBe('1999\n')
  expect(await cipherlog('ana', 'ceremony register keys.ceremony')).toContain('accepted these keys already')
  await cipherlog('ana', 'add revenue 1', 'another user')
  expect(await cipherlog('ana', 'read revenue')).toBe('2000\n')
  expect(await cipherlog('ana', 'status --json')).toContain('"provingKeys":"ceremony"')
}, 1_800_000)

/**
 * Counters in production, as docs/coding/circuits.md sets them up: its lines are run word for word, on two machines that stand in
 * folders of their own. The file goes from one to the other after each contribution. Takes minutes: the powers of tau are new.
 */
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { copyFile, mkdir, mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { freePorts } from '@cipherlog/server'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'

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
  const page = await readFile(join(root, 'docs/coding/circuits.md'), 'utf8')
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

test("a production cluster enforces an application's rule with keys from finished powers of tau", async () => {
  const page = await readFile(join(root, 'docs/coding/circuits.md'), 'utf8')
  const lines = /<!-- own-circuit -->\n```\n([^`]*)```/.exec(page)![1]!.trim().split('\n')
  // The public file is not in the repository, so these powers stand in for it, and everybody has to trust them by their hash.
  const powers = join(root, 'circuits/artifacts/powers-of-tau-12.ptau')
  const trust = ` --trust-powers ${createHash('blake2b512')
    .update(await readFile(powers))
    .digest('hex')}`
  const machines = { ana: 'ana-stock', ben: 'ben-stock' }
  for (const machine of Object.values(machines)) {
    await mkdir(join(folder, machine))
    for (const file of ['stock.circom', 'cases.json'])
      await copyFile(join(root, 'examples/stock', file), join(folder, machine, file))
    await copyFile(powers, join(folder, machine, 'powersOfTau28_hez_final_12.ptau'))
  }
  await cipherlog(machines.ana, 'init --nodes 1 --base-port 0')
  await cipherlog(machines.ana, 'up --detach')
  onTestFinished(async () => void (await cipherlog(machines.ana, 'down')))
  for (const line of lines) {
    const [, person, command] = /^(ana|ben)\$ cipherlog (.*)$/.exec(line)!
    const [machine, other] = person === 'ana' ? [machines.ana, machines.ben] : [machines.ben, machines.ana]
    if (command!.startsWith('ceremony begin')) {
      await expect(cipherlog(machine, command!)).rejects.toThrow('ERR_CEREMONY_POWERS')
      await expect(cipherlog(machine, 'circuits register stock')).rejects.toThrow('refuses development keys')
    }
    await cipherlog(machine, command!.includes('.ceremony') ? `${command!}${trust}` : command!)
    if (/^ceremony (?:begin|contribute) /.test(command!)) {
      await copyFile(join(folder, machine, 'stock.ceremony'), join(folder, other, 'stock.ceremony'))
    }
  }
  expect(await cipherlog(machines.ben, 'circuits test stock cases.json')).toMatch(
    /^ok +more than there is +refused +It breaks line 7/m,
  )
  expect(await cipherlog(machines.ana, 'circuits list')).toMatch(/^stock +inStock:u32,sold:u32 +ceremony/m)
  await cipherlog(machines.ana, 'put stock sku-1 {"inStock":2,"sold":0}')
  await expect(cipherlog(machines.ana, 'put stock sku-1 {"inStock":0,"sold":3}')).rejects.toThrow('It breaks line 7')
}, 900_000)

/**
 * docs/operating/keys.md on a cluster of real processes: every command of the page, in its order, while programs write and read.
 * What people type there in capitals comes from what the commands before have printed.
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { run } from '@cipherlog/cli'
import { Cipherlog } from '@cipherlog/client'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { codeBlocksOf } from '../support/manual.ts'

const pasted = { LINE: 'cipherlog-operator:', REQUEST: 'cipherlog-request:', INVITATION: 'cipherlog-invitation:' }

let folder: string
let address: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-keys-page-'))
  await as('olga', 'up', '-n', '3', '--base-port', '0', '--detach')
  await as('olga', 'namespaces', 'create', 'orders', '--machine', 'log')
  await as('olga', 'namespaces', 'create', 'diary', '--machine', 'log')
  const { replicas } = JSON.parse(await as('olga', 'status', '--json')) as { replicas: { endpoint: string }[] }
  address = replicas[0]!.endpoint
  for (const person of ['shop', 'otto', 'rita']) {
    const request = await as(person, 'join', address)
    const invitation = await as('olga', 'clients', 'add', person, '--read', '--grant', 'orders', request)
    await as(person, ...invitation.split(' ').slice(1))
  }
}, 300_000)
afterAll(async () => {
  await as('olga', 'down')
  await rm(folder, { recursive: true, force: true })
})

/** A command that must succeed. */
async function as(person: string, ...args: readonly string[]): Promise<string> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: person })
  const code = await run(['--dir', join(folder, person), ...args], io)
  expect([person, args, code, io.err()]).toEqual([person, args, 0, expect.anything()])
  return io.out().trimEnd()
}

interface Line {
  readonly person: string
  readonly words: readonly string[]
}

/** The commands of the page, and those that add a person: `olga$  cipherlog keys rotate orders   # why`. */
async function commands(): Promise<Line[]> {
  const blocks = [
    ...(await codeBlocksOf('docs/operating/keys.md')),
    ...(await codeBlocksOf('docs/operating/access.md', 'Add a person')),
  ]
  const lines = blocks.flatMap(({ code }) => code.split('\n'))
  return lines.flatMap((line) => {
    const [, person, rest] = /^(\w+)\$ +cipherlog (.*?)(?: +#.*)?$/.exec(line) ?? []
    if (person === undefined) return []
    return [{ person, words: [...rest!.matchAll(/'([^']*)'|(\S+)/g)].map(([, quoted, plain]) => quoted ?? plain!) }]
  })
}

/** A program that appends numbers until it is told to end, and remembers what was acknowledged. */
class Program {
  readonly acknowledged: string[] = []
  readonly #ended: Promise<unknown>
  #error: unknown
  #isOver = false

  constructor(name: string, log: Cipherlog) {
    this.#ended = (async () => {
      const orders = log.log<string>('orders')
      for (let i = 0; !this.#isOver; i++) {
        await orders.append(`${name} ${i}`)
        this.acknowledged.push(`${name} ${i}`)
        await sleep(5)
      }
    })().catch((error: unknown) => (this.#error = error))
  }

  /** @returns the error that ended it, if there was one. */
  async end(): Promise<unknown> {
    this.#isOver = true
    return this.#ended
  }

  async progress(after: string): Promise<void> {
    const { length } = this.acknowledged
    const deadline = Date.now() + 30_000
    while (this.acknowledged.length === length) {
      if (this.#error !== undefined || Date.now() > deadline) {
        throw new Error(`no write was acknowledged after: ${after}`, { cause: this.#error })
      }
      await sleep(10)
    }
  }
}

test('each command of docs/operating/keys.md works in its order while programs write, and nothing is lost or doubled', async () => {
  const lines = await commands()
  const names = ['clients change-key', 'keys rotate', 'cluster replace', 'operators change', 'operators recover']
  for (const name of names) expect(lines.map(({ words }) => words.join(' ')).join('\n')).toContain(name)

  const open = (person: string) => Cipherlog.open(join(folder, person), { passphrase: person })
  const [shopLog, appLog] = [await open('shop'), await open('olga')]
  const [shop, app] = [new Program('shop', shopLog), new Program('app', appLog)]
  await Promise.all([shop, app].map((program) => program.progress('the start')))

  const said = new Map([['ADDRESS', address]])
  const filled = async (word: string): Promise<string> => {
    if (word === '7d') return '2s'
    if (word === 'change.txt') return join(folder, word)
    if (word !== 'KEY') return said.get(word) ?? word
    const { operators } = JSON.parse(await as('olga', 'operators', 'list', '--json')) as {
      operators: { keys: string[] }
    }
    return operators.keys[0]!
  }
  for (const { person, words } of lines) {
    // That one would go on until Ctrl-C.
    const args = await Promise.all(words.filter((word) => word !== '--watch').map(filled))
    const isSigning = words.join(' ').startsWith('operators sign')
    // The first call of a recovery announces it.
    if (words.join(' ').startsWith('operators recover')) await sleep(2_500)
    const out = await as(person, ...args, ...(isSigning ? ['--yes'] : []))
    // The last word of what a command prints for another person to paste.
    for (const [name, prefix] of Object.entries(pasted)) {
      const word = out.split(' ').at(-1)!
      if (word.startsWith(prefix)) said.set(name, word)
    }
    await Promise.all([shop, app].map((program) => program.progress(words.join(' '))))
  }
  await as('olga', 'clients', 'revoke', 'shop', '--reason', 'closed')
  await app.progress('the revocation')

  expect(await shop.end(), 'it was revoked').toMatchObject({ code: expect.stringMatching(/REVOKED$/) as string })
  expect(await app.end()).toBeUndefined()
  const values: unknown[] = []
  for (let cursor: string | undefined, more = true; more;) {
    const { entries, cursor: next } = await appLog.read({
      namespace: 'orders',
      ...(cursor === undefined ? {} : { cursor }),
    })
    values.push(...entries.flatMap((entry) => (entry.verdictName === 'applied' ? [entry.value] : [])))
    more = next !== undefined
    cursor = next
  }
  expect(values.length).toBe(new Set(values).size)
  expect([...shop.acknowledged, ...app.acknowledged].filter((value) => !values.includes(value))).toEqual([])
  await Promise.all([shopLog.close(), appLog.close()])
  await as('olga', 'audit', 'verify', join(folder, 'olga/nodes/1/data/trail'))
})

/** Polls on three real nodes: by the command, in the example, against a dishonest client, on the page and in an audit. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { Readable, Writable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { run } from '@cipherlog/cli'
import { listGroups } from '@cipherlog/operator'
import { encode, systemRandom } from '@cipherlog/core'
import { proveShares } from '@cipherlog/crypto/seal'
import { babyJubjub, proveBallot } from '@cipherlog/crypto/zk'
import type { CommandBodies } from '@cipherlog/format'
import { pollOpening, type PollOpening } from '@cipherlog/format/poll'
import { ballotStatementOf, emptyTally, pollKeyOf, withBallot, type PollKey } from '@cipherlog/registry'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { contextOf, startHead, withBodies } from '../../packages/client/src/keys/seal-command.ts'
import { buildPage } from '../../scripts/pack/page.ts'
import { passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'
import { hasBrowser, startBrowser } from '../support/browser.ts'

const secrets = { CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_NEW_PASSPHRASE: passphrase }
const markup = '<b>tea</b>'
let cluster: ProcessCluster
let ana: string
/** The example runs beside the other tests, because most of its time is the wait for its close. */
let example: Promise<{ readonly stdout: string }>

async function cipherlog(words: string, ...more: string[]) {
  const said = { stdout: '', stderr: '' }
  const into = (name: keyof typeof said) => new Writable({ write: (chunk, _, done) => ((said[name] += chunk), done()) })
  const code = await run([...words.split(' '), ...more], {
    stdin: Readable.from([`${markup}\n`]),
    stdout: into('stdout'),
    stderr: into('stderr'),
    env: { ...secrets, CIPHERLOG_DIR: cluster.directory },
    stopSignal: () => new AbortController().signal,
  })
  return { code, ...said }
}

async function succeeds(words: string, ...more: string[]): Promise<string> {
  const { code, stdout, stderr } = await cipherlog(words, ...more)
  expect(code, stderr).toBe(0)
  return stdout + stderr
}

/** Sends a command of the poll with bodies that the SDK would not make. @returns its verdict. */
async function send(opening: PollOpening | undefined, prove: (key: PollKey, context: Uint8Array) => CommandBodies) {
  const { view, lowLevel, identity } = cluster.log
  const { registry } = await view.refresh()
  const namespace = registry.namespace('drinks')!
  const parts = opening === undefined ? { op: 'vote' } : { op: 'open', args: encode(pollOpening, opening) }
  const head = startHead({ namespace, keyEpoch: 1, random: systemRandom, ...parts })
  const bodies = prove(pollKeyOf(registry, namespace), contextOf(registry.cluster, identity!.client, head))
  return (await lowLevel.proposeBundle(await lowLevel.sealBundle([withBodies(head, bodies)]))).verdictNames[0]
}

const ballotOf = (votes: readonly number[]) => (key: PollKey, context: Uint8Array) => {
  const { poll } = cluster.log.view.current.registry.namespace('drinks')!
  return proveBallot(babyJubjub(), ballotStatementOf(key.publicKey, poll!, context), votes, systemRandom)
}

beforeAll(async () => {
  if (hasBrowser) await buildPage()
  cluster = await startProcesses({ nodes: 3 })
  ana = join(cluster.directory, '../alva')
})
afterAll(async () => {
  await Promise.allSettled([example])
  await cluster?.close()
})

test('two trustees make a key with the command, and an operator creates a poll', async () => {
  const file = join(cluster.directory, '../board.key')
  const added = await succeeds('clients add alva --read --grant drinks:vote,open --out', ana)
  expect(added).toContain('except for the ballots of polls')
  await succeeds('clients grant me --grant * --grant drinks:vote,open')
  expect(await succeeds('trustees begin --threshold 2 --of me,alva --label board', file)).toContain('on to me, alva.')
  await succeeds('trustees contribute', file)
  expect(await succeeds('trustees contribute', file, '--dir', ana)).toContain('on to me.')
  expect(await cipherlog('trustees register', file)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('of me'),
  })
  expect(await succeeds('trustees contribute', file)).toContain('The key is complete.')
  await succeeds('trustees register', file)
  const create = 'polls create drinks --keyset board --ballots-min 2 --closes 20s --option coffee'
  await succeeds(create, '--option', markup, '--question', 'What do we drink?')
  expect(await succeeds('polls list')).toContain(
    `drinks: What do we drink?\n  - coffee\n  - ${markup}\n  Choose 1, from`,
  )
})

test('real nodes refuse a ballot of 1,000 and a wrong share, and reject a double vote', async () => {
  await expect(send(undefined, ballotOf([1000, 0]))).rejects.toMatchObject({ code: 'ERR_PROOF' })
  await succeeds('polls vote drinks --stdin')
  await succeeds('polls vote drinks', markup, '--dir', ana)
  expect(await send(undefined, ballotOf([1, 0]))).toBe('voted')

  const { registry } = cluster.log.view.current
  const namespace = registry.namespace('drinks')!
  const { ciphertext } = ballotOf([1, 0])(pollKeyOf(registry, namespace), new Uint8Array(32))
  const tally = withBallot(emptyTally(namespace.poll!), new Uint8Array(16), ciphertext)
  const wrongShare = send({ tally, trustee: 0 }, (key, context) => {
    const statement = { publicShare: key.publicShare(0), context, sums: tally.sums }
    const { shares, proof } = proveShares(statement, systemRandom.bytes(32), systemRandom)
    return { ciphertext: shares, proof }
  })
  await expect(wrongShare).rejects.toMatchObject({ code: 'ERR_PROOF' })
  expect(await cipherlog('polls vote drinks')).toMatchObject({ code: 2, stderr: expect.stringContaining('--blank') })
})

test('the poll moves to a group, which is then split at the name of the poll', async () => {
  await succeeds('cluster groups on --yes')
  await succeeds('cluster groups pause')
  const { group } = (await listGroups(cluster.log)).find(({ successors }) => successors.length === 0)!
  await succeeds('cluster groups split --at drinks', group)
  const env = { ...process.env, ...secrets, CIPHERLOG_DIR: cluster.directory }
  example = promisify(execFile)(process.execPath, [join(import.meta.dirname, '../../examples/poll.ts')], { env })
  // The test of the example reports its failure.
  example.catch(() => undefined)
  expect(await cipherlog('polls result drinks')).toMatchObject({
    code: 69,
    stderr: expect.stringContaining('Ballots cast: 2'),
  })
})

test('after the close the trustees open the poll, and an anonymous client verifies its result', async () => {
  await sleep((await cluster.log.poll('drinks').info()).closesAt + 500 - Date.now())
  expect(await cipherlog('polls vote drinks coffee')).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('POLL_CLOSED'),
  })
  expect(await succeeds('polls open drinks')).toContain('1 more of its trustees')
  expect(await succeeds('polls open drinks --dir', ana)).toContain('The poll is open')
  const stranger = ['--node', cluster.log.replicas.preferred, '--policy', cluster.profile.trustPolicyFile]
  const printed = await succeeds('polls result drinks --dir nowhere', ...stranger)
  expect(printed).toContain(`0      coffee\n2      ${markup}\nVerified 2 ballots and the shares of me, alva.`)
})

test('the example prints its result', async () => {
  expect((await example).stdout.split('\n')).toEqual([
    'a second ballot of ben: ERR_REJECTED_VOTED',
    'a trustee has verified 5 ballots; shares missing: 1',
    'a trustee has verified 5 ballots; shares missing: 0',
    'pasta: 2',
    'curry: 3',
    'salad: 0',
    'opened by cy and ana',
    '',
  ])
})

testUnless(needs('Chromium', hasBrowser))(
  'the page verifies a result, and shows none if a byte is changed',
  async () => {
    await using browser = await startBrowser()
    const page = await (await browser.newContext({ ignoreHTTPSErrors: true })).newPage()
    await page.goto(`${cluster.log.replicas.preferred}/#polls/drinks`)
    await page.getByText('This browser has checked 2 ballots').waitFor()
    expect((await page.locator('.poll-options li').allInnerTexts()).map((text) => text.split(/\s+/))).toEqual([
      ['coffee', '0'],
      [markup, '2'],
    ])

    await page.route('**/ReadLeaves', async (route) => {
      const response = await route.fetch()
      const body = await response.body()
      // The leaves of the ballots reach beyond this byte.
      if (route.request().postDataBuffer()!.includes('lunch')) body[1500]! ^= 1
      await route.fulfill({ response, body })
    })
    await page.getByRole('link', { name: 'Polls' }).click()
    await page.getByRole('button', { name: 'Verify in this browser' }).click()
    await page.getByText('Not valid.').waitFor()
    expect(await page.locator('.polls > li').first().locator('.bar').count()).toBe(0)
  },
)

test('an audit checks the proof of every ballot and share', async () => {
  await cluster.stopNodes()
  const printed = await succeeds('audit verify --json', join(cluster.directory, 'nodes/1/data/trail'))
  const report = JSON.parse(printed) as { valid: boolean; proofsChecked: number; groups: { proofsChecked: number }[] }
  expect(report.valid).toBe(true)
  // Drinks has 4 ballots, of which 2 were rejected, and lunch has 6. Each has the shares of 2 trustees.
  expect([report, ...report.groups].reduce((sum, { proofsChecked }) => sum + proofsChecked, 0)).toBe(14)
})

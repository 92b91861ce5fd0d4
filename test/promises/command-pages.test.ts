/** The commands that the manual shows for polls, for the command line and for the HTTP API run on a real node. */
import { execFile } from 'node:child_process'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { root } from '../../scripts/pack/entries.ts'
import { passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'
import { codeBlocksOf, outputPattern } from '../support/manual.ts'

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
})
afterAll(() => cluster?.close())

/** Each person has a cluster directory of their own, and all share the working directory. `you` is the operator. */
async function shell(script: string, person = 'you'): Promise<string> {
  const cwd = dirname(cluster.directory)
  const env = {
    ...process.env,
    PATH: [dirname(process.execPath), join(root, 'node_modules/.bin'), process.env['PATH']].join(':'),
    CIPHERLOG_DIR: person === 'you' ? cluster.directory : join(cwd, person),
    CIPHERLOG_PASSPHRASE: passphrase,
    CIPHERLOG_NEW_PASSPHRASE: passphrase,
  }
  return (await promisify(execFile)('sh', ['-ec', script], { cwd, env })).stdout
}

/** Replaces the addresses of the manual by that of this test's node. */
const atOwnNode = (code: string): string => code.replaceAll(/https:\/\/[\d.]+:\d+/g, cluster.log.replicas.preferred)

test.for([
  { page: 'command-line', before: 'cipherlog namespaces create orders --machine kv' },
  { page: 'http', before: '' },
])('the example of the page $page prints what it shows', async ({ page, before }) => {
  const { code } = (await codeBlocksOf(`docs/reference/${page}.md`))[0]!
  const shown = [...code.matchAll(/# → (.*)/g)].map(([, line]) => line!)
  expect(shown).toHaveLength(2)
  // curl does not end its output with a line break.
  const script = atOwnNode(code).replaceAll(/# → .*/g, '; echo')
  expect(await shell(`${before}\n${script}`)).toMatch(outputPattern(shown))
})

test('the people of polls.md hold a poll, and an outsider gets the result that the page shows', async () => {
  const lines = (await codeBlocksOf('docs/coding/polls.md')).flatMap(({ code }) => code.trim().split('\n'))
  const shown = lines.filter((line) => !/^\w+\$ /.test(line))
  expect(shown).toHaveLength(4)
  let printed = ''
  for (const [, person, line] of lines.flatMap((text) => [...text.matchAll(/^(\w+)\$ +(.*)/g)])) {
    const command = atOwnNode(line!)
      .replace('--closes 2h', '--closes 60s')
      .replace('trust-policy.cbor', cluster.profile.trustPolicyFile)
    const joining = /^cipherlog clients add (\w+) .* REQUEST$/.exec(command)?.[1]
    if (command.includes('polls open')) {
      const { closesAt } = await cluster.log.poll('lunch').info()
      await sleep(Math.max(0, closesAt + 500 - Date.now()))
    }
    // `--out` makes the person's directory at once, in place of the exchange of a request and an invitation.
    printed = await shell(joining === undefined ? command : command.replace('REQUEST', `--out ${joining}`), person)
  }
  expect(printed).toMatch(outputPattern(shown))
}, 300_000)

/**
 * The commands of docs/operating/audit.md work against a default cluster and one with groups, by its address, in a folder that has only the trust
 * policy and the files that the auditor is given. A comment `# → text` gives a line that the block must print.
 */
import { execFile } from 'node:child_process'
import { copyFile, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { run } from '@cipherlog/cli'
import { Cipherlog } from '@cipherlog/client'
import { expect, onTestFinished, test } from 'vitest'
import { remoteTrail } from '../../packages/services/src/monitor/remote-trail.ts'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { eventually } from '../../packages/testkit/src/eventually.ts'
import { passphrase, startInProcess } from '../integration/processes.ts'
import { codeBlocksOf, linkPackage, outputPattern } from '../support/manual.ts'

async function cipherlog(words: readonly string[], env = {}): Promise<string> {
  const io = testIo(env)
  expect(await run(words, io), `${words.join(' ')}: ${io.err()}`).toBe(0)
  return io.out()
}

const page = 'docs/operating/audit.md'

/** The commands for one kind of file, which the page only names. */
const ofOneKind = `
cipherlog receipt verify first.receipt --bundle first.receipt.bundle --command 1 --policy trust-policy.cbor
# → command   append in activity: applied
# → …7f3a9c0e5b1d48f2a6c4e8b09d2f1a37
# → valid

cipherlog receipt verify consent.disclosure --policy trust-policy.cbor
# → value     {"newsletter": true}
# → valid

cipherlog audit verify https://10.0.0.1:7443 --policy trust-policy.cbor --earlier audit-watch.json --allow-missing-bodies
# → valid…

cipherlog audit verify https://10.0.0.1:7443 --policy trust-policy.cbor --earlier consent.disclosure --earlier first.receipt --files-only
# → valid…

cipherlog audit export acme.jsonl --policy trust-policy.cbor --namespace activity --partition-id 7f3a9c0e5b1d48f2a6c4e8b09d2f1a37
# → Events 1 to 3, and none is missing.…

cipherlog audit export november.jsonl https://10.0.0.1:7443 --policy trust-policy.cbor --partition-id 7f3a9c0e5b1d48f2a6c4e8b09d2f1a37 --since 2026-11-01 --until 2026-12-01
# → namespace activity
# → records   2 in the file, 1 erased, 0 past their retention
# → left out  …: erased
# → valid

cipherlog verify events.jsonl https://10.0.0.1:7443 --known first.disclosure
# → events.jsonl: export, with https://10.0.0.1:7443
`

test.for(['one log', 'groups'])(
  'an outsider follows the page from the trust policy to a full audit, with %s',
  async (layout) => {
    const cluster = await startInProcess()
    onTestFinished(() => cluster.close())
    const [workingDirectory, folder] = [process.cwd(), await mkdtemp(join(tmpdir(), 'cipherlog-auditor-'))]
    onTestFinished(() => {
      process.chdir(workingDirectory)
      return rm(folder, { recursive: true })
    })
    process.chdir(folder)
    const asOperator = (line: string) =>
      cipherlog(['--dir', cluster.directory, ...line.split(' ')], { CIPHERLOG_PASSPHRASE: passphrase })
    if (layout === 'groups') await asOperator('cluster groups on --yes')
    await asOperator('namespaces create activity --machine log')
    await asOperator('namespaces create consents --machine kv')
    const since = new Date(Date.now() - 60_000).toISOString()
    const log = await Cipherlog.open(cluster.directory, { passphrase })
    onTestFinished(() => log.close())
    const acme = log.log('activity', { partition: 'acme' })
    const first = await acme.append({ action: 'sign up' })
    const receipt = await first.receipt()
    await acme.append({ action: 'login' }, { subject: 'ada' })
    await log.log('activity', { partition: 'zenith' }).append({ action: 'login' })
    await acme.append({ action: 'pay' })
    await writeFile('events.jsonl', acme.exportWithProof({ selfContained: true }))
    await asOperator('export activity --partition acme --self-contained --out acme.jsonl')
    await log.eraseSubject('ada')
    const { position } = await log.kv('consents').put('bob', { newsletter: true })
    const until = new Date(Date.now() + 1).toISOString()

    await copyFile(join(cluster.directory, 'trust-policy.cbor'), 'trust-policy.cbor')
    await writeFile('first.receipt', receipt.bytes)
    await writeFile('first.receipt.bundle', receipt.bundle)
    await asOperator(`disclose ${first.position} --out first.disclosure`)
    await asOperator(`disclose ${position} --out consent.disclosure`)
    await asOperator(`export activity --partition acme --since ${since} --until ${until} --proof --out november.jsonl`)
    await asOperator('backup backup')

    // Replicas publish one after the other, and an auditor comes later than that.
    const published = cluster.profile.endpoints.map((url) => remoteTrail(url))
    await eventually(async () => {
      const notes = await Promise.all(published.map((trail) => trail.get('checkpoint', 65_536)))
      expect(new Set(notes.map((note) => Buffer.from(note!).toString().split('\n')[1])).size).toBe(1)
    })
    const real = {
      'https://10.0.0.1:7443': cluster.profile.endpoints[0]!,
      '7f3a9c0e5b1d48f2a6c4e8b09d2f1a37': await acme.partitionId(),
      '--command 1': `--command ${receipt.position.split('.').at(-1)}`,
      '2026-11-01': since,
      '2026-12-01': until,
    }
    const pattern = new RegExp(Object.keys(real).join('|'), 'g')
    const headings = ['Verify a file', 'Verify that an export is complete', 'Audit the whole log']
    const blocks = (await Promise.all(headings.map((heading) => codeBlocksOf(page, heading)))).flat()
    const scripts = blocks.flatMap(({ language, code }) => (language === 'sh' ? [code] : []))
    expect(scripts).toHaveLength(6)
    for (const code of [...scripts, ...ofOneKind.trim().split('\n\n')]) {
      const text = code.replaceAll(pattern, (found) => real[found as keyof typeof real])
      const lines = text.replaceAll('\\\n', '').trimEnd().split('\n')
      let printed = ''
      for (const line of lines.filter((each) => !each.startsWith('#')))
        printed += await cipherlog(line.split(/ +/).slice(1))
      expect(printed).toMatch(outputPattern(lines.flatMap((line) => /^# → (.*)/.exec(line)?.[1] ?? [])))
    }

    await linkPackage(folder)
    await writeFile('audit.mjs', blocks.find(({ language }) => language === 'js')!.code)
    expect((await promisify(execFile)(process.execPath, ['audit.mjs'])).stdout).toBe('true []\n')
  },
)

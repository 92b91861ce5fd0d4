/** `cipherlog verify` on the files of a cluster, and on those of a forger who has made a cluster of the same name. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { run } from '@cipherlog/cli'
import { testWorld } from '@cipherlog/client/test-world'
import { concatBytes, utf8 } from '@cipherlog/core'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash } from '@cipherlog/merkle/verify'
import { encodeTrustPolicy, formatSplitView, type SignedView } from '@cipherlog/registry'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { rich } from './edited-trail.ts'
import { trustFrom } from '../../../packages/recovery/src/verify/trust.ts'
import { laterReplicas, noteOf, witnessName } from './rich-trail.ts'

const folder = mkdtempSync(join(tmpdir(), 'cipherlog-verify-'))
const at = (name: string): string => join(folder, name)
const read = (name: string) => new Uint8Array(readFileSync(at(name)))

function write(name: string, content: Uint8Array | string): void {
  mkdirSync(dirname(at(name)), { recursive: true })
  writeFileSync(at(name), content)
}

async function makeCluster(name: string): Promise<void> {
  const log = await (await testWorld()).connect()
  write(`${name}/policy`, encodeTrustPolicy(log.trustPolicy))
  for (const partition of ['acme', 'globex']) {
    const events = log.log('audit', { partition })
    const done = await events.append('signed in')
    const { bytes, bundle } = await done.receipt()
    write(`${name}/${partition}.receipt`, bytes)
    write(`${name}/${partition}.receipt.bundle`, bundle)
    write(`${name}/${partition}.disclosure`, await log.disclose(done.position))
    await writeFile(at(`${name}/${partition}.jsonl`), events.exportWithProof({ selfContained: true }))
  }
  const { position } = await log.kv('orders').put('ada', 1, { subject: 'ada' })
  write(`${name}/ada.disclosure`, await log.disclose(position))
  await writeFile(at(`${name}/ada.jsonl`), log.exportSubject('ada'))
  await writeFile(at(`${name}/old.jsonl`), log.log('audit', { partition: 'acme' }).exportWithProof())
}

/** A checkpoint of the rich trail's size, with this root. */
function viewOf(rootHash: Uint8Array): SignedView {
  const signers = { cosigners: laterReplicas, witnesses: [witnessName] }
  return { checkpoint: noteOf(rich.origin, { treeSize: rich.size, rootHash }, signers), policyChain: rich.policyChain }
}

beforeAll(async () => {
  await makeCluster('own')
  await makeCluster('forged')
  write('cluster/trust-policy.cbor', read('own/policy'))
  write('bad/cut.receipt', read('own/acme.receipt').slice(0, -9))
  write('bad/mailed.receipt', concatBytes(read('own/acme.receipt'), utf8('\n')))
  const bundle = read('own/acme.receipt.bundle')
  write('bad/changed.bundle', bundle.with(-1, ~bundle.at(-1)!))
  write('bad/utf16.jsonl', Buffer.from(`\ufeff${readFileSync(at('own/acme.jsonl'), 'utf8')}`, 'utf16le'))
  write('bad/alone.receipt', read('own/acme.receipt'))
  write('bad/notes.txt', 'Dear customer')
  write('encrypted/backup.json', '{"encryptedTo":["age1"]}')
  write('rich/policy', encodeTrustPolicy(rich.trustPolicy))
  write('rich/strict.policy', encodeTrustPolicy({ ...rich.trustPolicy, generation: 1 }))
  for (const [path, bytes] of rich.files)
    for (const copy of ['data/trail', 'nodes/1', 'nodes/2']) write(`rich/${copy}/${path}`, bytes)
  const other = new CompactRange()
  other.append(leafHash(utf8('another history')))
  write('rich/fork.checkpoint', viewOf(other.root()).checkpoint)
  write('rich/evidence', formatSplitView({ views: [viewOf(rich.rootHash), viewOf(other.root())] }))
  write('rich/no-evidence', formatSplitView({ views: [viewOf(rich.rootHash), viewOf(rich.rootHash)] }))
})
afterAll(() => rmSync(folder, { recursive: true, force: true }))

/** Words with a slash name files of this test. */
async function verify(line: string, directory = 'no-cluster') {
  const io = testIo({ CIPHERLOG_DIR: at(directory) })
  const exitCode = await run(['verify', ...line.split(' ').map((word) => (word.includes('/') ? at(word) : word))], io)
  return { exitCode, out: io.out(), err: io.err() }
}

const [own, known, ofRich] = ['--policy own/policy', '--known own/acme.disclosure', '--policy rich/policy --files-only']

test.each([
  [`own/acme.disclosure ${own}`, 'signed in'],
  [`own/acme.receipt.bundle own/acme.receipt --command 1 ${own}`, 'append in audit: applied'],
  [`own/acme.jsonl ${known}`, 'Event 1, and none is missing'],
  ['own/ada.jsonl --events-only --known own/ada.disclosure', 'authentic'],
  ['own/acme.jsonl --known own/acme.receipt', 'acme.jsonl: export'],
  ['own/acme.jsonl own/acme.receipt.bundle --events-only --known bad/alone.receipt', 'acme.jsonl: export'],
  [`own/acme.disclosure own/policy ${known}`, 'gives no trust'],
  [`rich/data/trail/ ${ofRich}`, 'valid'],
  [`rich/data/ rich/data/trail/checkpoint ${ofRich}`, 'trail, with'],
])('accepts %s', async (line, words) => {
  const { exitCode, out, err } = await verify(line)
  expect(exitCode, err).toBe(0)
  expect(out).toContain(words)
})

test.each([
  [`forged/acme.jsonl forged/policy --events-only ${own}`, 1, 'ERR_POLICY_GENESIS'],
  [`forged/acme.jsonl forged/policy forged/acme.disclosure --events-only ${known}`, 1, 'ERR_EXPORT_SCOPE'],
  ['forged/acme.jsonl forged/policy --events-only', 2, 'Say which cluster you trust'],
  [`own/acme.disclosure forged/policy ${own}`, 1, 'ERR_POLICY_GENESIS'],
  [`forged/acme.disclosure --known forged/acme.disclosure ${own}`, 1, 'ERR_POLICY_GENESIS'],
  [`rich/data/ rich/strict.policy ${ofRich}`, 2, 'makes other demands'],
  [`forged/acme.jsonl forged/policy ${known}`, 1, 'Do not use it'],
  [`own/acme.jsonl ${own}`, 1, '--partition-id'],
  [`own/old.jsonl ${known}`, 1, 'ERR_EXPORT_NEEDS_TRAIL'],
  ['own/ada.jsonl --known own/ada.disclosure', 1, '--events-only'],
  [`own/ada.jsonl --events-only ${known}`, 1, 'ERR_EXPORT_SCOPE'],
  [`own/policy ${own}`, 2, 'Name a receipt'],
  [`own/globex.jsonl --events-only ${known}`, 1, 'ERR_EXPORT_SCOPE'],
  ['own/globex.jsonl --events-only --known own/acme.receipt', 1, 'ERR_EXPORT_SCOPE'],
  ['own/globex.jsonl --events-only --known bad/alone.receipt', 2, 'needs its unchanged bundle'],
  [`own/acme.jsonl --events-only --partition-id ${'0'.repeat(32)} ${known}`, 2, 'contradicts'],
  ['own/acme.jsonl --events-only --known own/policy', 2, 'neither a disclosure nor a receipt'],
  [`bad/cut.receipt ${own}`, 1, 'is cut off'],
  [`bad/mailed.receipt ${own}`, 1, 'line end'],
  [`bad/utf16.jsonl --events-only ${own}`, 1, 'UTF-16'],
  [`own/acme.receipt bad/changed.bundle ${own}`, 1, 'ERR_VERIFY_BUNDLE'],
  [`own/acme.receipt bad/notes.txt ${own}`, 2, 'notes.txt is no receipt'],
  [`bad/missing ${own}`, 78, 'no such file'],
  [`bad/ ${own}`, 2, 'neither a trail nor a backup'],
  [`encrypted/ ${own}`, 2, 'cipherlog backup open'],
  [`own/acme.receipt --writer-key ${'0'.repeat(64)} ${own}`, 2, '--writer-key applies to none'],
  [`own/acme.disclosure --writer-key ${'0'.repeat(64)} ${own}`, 1, 'ERR_POLICY_WRITER_KEY'],
  [`own/acme.disclosure --max-age 1h ${own}`, 2, '--max-age applies to none'],
  [`own/acme.jsonl rich/data/ --events-only ${own}`, 2, 'Give one of the two'],
  ['rich/fork.checkpoint --policy rich/policy', 2, 'Also name the trail'],
  [`rich/data/ rich/fork.checkpoint ${ofRich}`, 1, 'ERR_AUDIT_INVALID'],
  [`rich/nodes/ ${ofRich}`, 2, 'no single audit covers'],
  ['rich/evidence --policy rich/policy', 1, 'ERR_VERIFY_SPLIT_VIEW'],
  ['rich/no-evidence --policy rich/policy', 1, 'ERR_VERIFY_EVIDENCE'],
  [`rich/evidence ${own}`, 1, 'ERR_POLICY_GENESIS'],
])('refuses %s', async (line, code, words) => {
  const { exitCode, err } = await verify(line)
  expect([exitCode, err]).toEqual([code, expect.stringContaining(words)])
})

test('the cluster directory gives trust, but yields to the known file of another cluster unless it is named', async () => {
  const ofOther = 'forged/acme.disclosure --known forged/globex.disclosure'
  const lines = ['own/acme.disclosure', 'forged/acme.disclosure forged/policy', ofOther]
  const exitCodes = []
  for (const line of lines) exitCodes.push((await verify(line, 'cluster')).exitCode)
  expect(exitCodes).toEqual([0, 1, 0])
  expect((await verify(`${ofOther} --dir cluster/`)).err).toContain('ERR_POLICY_GENESIS')
})

test('--json has one line for each check, also after one has failed', async () => {
  const files = 'bad/cut.receipt own/globex.receipt.bundle own/acme.receipt own/globex.receipt own/acme.receipt.bundle'
  const { exitCode, out, err } = await verify(`${files} ${own} --json`)
  const passed = (name: string) => ({
    input: at(name),
    kind: 'receipt',
    uses: [at(`${name}.bundle`)],
    passed: true,
    result: { applied: true },
  })
  const lines = out.trim().split('\n')
  expect(lines.map((line) => JSON.parse(line) as unknown)).toMatchObject([
    { input: at('bad/cut.receipt'), kind: 'receipt', passed: false, error: { code: 'ERR_DECODE_TRUNCATED' } },
    passed('own/acme.receipt'),
    passed('own/globex.receipt'),
  ])
  expect([exitCode, JSON.parse(err)]).toMatchObject([1, { error: { code: 'ERR_DECODE_TRUNCATED' } }])
})

test('the default cluster directory gives no trust, because it could have arrived with the files', async () => {
  const sources = { policy: undefined, known: undefined, command: undefined, directoryNamedBy: undefined }
  await expect(trustFrom({ ...sources, directoryPolicy: at('forged/policy') }, [])).rejects.toThrow('Say which cluster')
})

/** Reads the data of e01aaf8d, and goes on with each feature where that release had stopped. */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cipherlog } from 'cipherlog'
import { auditExport } from 'cipherlog/audit'
import { loadMachine } from 'cipherlog/server'
import { decodeTrustPolicy, verifyDisclosure } from 'cipherlog/verify'
import type { Expected } from './expected.ts'
import {
  all,
  codeOf,
  finish,
  Folder,
  has,
  movePorts,
  part,
  passphrase,
  passphraseOf,
  readBytes,
  same,
} from '../../harness/kit.ts'
import type Meter from './meter.ts'

const [data, expectedFile] = process.argv.slice(2) as [string, string]
const expected = JSON.parse(await readFile(expectedFile, 'utf8')) as Expected
const me = new Folder(join(data, 'cluster'))
const files = join(data, 'files')
const trail = join(me.path, 'nodes/1/data/trail')
const policyFile = join(me.path, 'trust-policy.cbor')
const trustPolicy = decodeTrustPolicy(await readBytes(policyFile))
process.env['CIPHERLOG_MACHINES_DIR'] = join(files, 'machines')
const meter = await loadMachine<typeof Meter>(join(files, 'machines/meter.ts'))
const kitPassphrase = { CIPHERLOG_KIT_PASSPHRASE: passphraseOf('kit') }

const metersOf = (log: Cipherlog) => log.machine<typeof Meter, string>('meters', meter)
const tenantOf = (log: Cipherlog) => log.log<string>('trace', { partition: 'acme' })
const namesOf = async (found: AsyncIterable<{ name: string }>): Promise<string[]> =>
  (await all(found)).map(({ name }) => name).sort()
const eventsOf = async (log: Cipherlog, actor: string): Promise<unknown[]> =>
  (await tenantOf(log).read({ tags: { actor } })).entries.map(({ value }) => value)

async function lookUp(log: Cipherlog): Promise<void> {
  const [accounts, members] = [log.kv('accounts'), log.kv('members')]
  has('an address in another case', await accounts.findOne('email', 'ADA@STRASSE.example'), { name: 'ada' })
  has('an address with a dotless i', await accounts.findOne('email', 'ırıs@MAIL.example'), { name: 'iris' })
  has('an address from a transaction', await accounts.findOne('email', 'bob@mail.example', { confirmed: true }), {
    name: 'bob',
  })
  same('an unknown address', await accounts.findOne('email', 'nobody@mail.example'), undefined)
  for (const [name, ...signIn] of [
    ['ada', 'forge', '7'],
    ['ada', 'chat', '42'],
    ['iris', 'chat', '9'],
  ]) {
    has(`the sign-in ${signIn.join('/')}`, await accounts.findOne('sign-in', signIn), { name })
  }
  same('a rebuilt index', await namesOf(members.find('city', 'Oslo')), ['bob', 'cy'])
  has('an index that was added', await members.findOne('number', 2), { name: 'cy' })
  same('an unfinished index', await codeOf(members.findOne('phone', '555')), 'ERR_INDEX_NOT_READY')
  same('the indexes', (await members.indexes()).map(({ name }) => name).sort(), ['city', 'number', 'phone'])
}

/** What both the stopped cluster and the backup hold. */
async function readBack(log: Cipherlog): Promise<void> {
  await lookUp(log)
  same('the events with a tag', await eventsOf(log, 'ada'), ['login', 'invite'])
  same('the id of a partition', await tenantOf(log).partitionId(), expected.partitionId)
  has('a value under a rotated key', await log.kv('permissions').get('bob'), { value: { newsletter: true } })
  const states = Object.fromEntries((await all(metersOf(log).list())).map(({ name, state }) => [name, state]))
  same('the states of the machine', states, {
    stack: 338,
    steps: 250_000,
    memory: 10_000_000,
    formula: 42,
    base64: 'Af8A',
  })
}

/** As a client that is no operator. */
async function writeIndexed(log: Cipherlog): Promise<void> {
  await lookUp(log)
  const [accounts, members] = [log.kv('accounts'), log.kv('members')]
  same('a taken address', await codeOf(accounts.put('eve', { email: 'ada@strasse.example' })), 'ERR_NOT_UNIQUE')
  same(
    'a taken sign-in',
    await codeOf(accounts.put('eve', { signIns: [{ provider: 'chat', id: '42' }] })),
    'ERR_NOT_UNIQUE',
  )
  await accounts.put('ada', { email: 'ada@mail.example', signIns: [{ provider: 'forge', id: '7' }] })
  await accounts.put('eve', { email: 'ada@strasse.example', signIns: [{ provider: 'chat', id: '42' }] })
  has('a sign-in that became free', await accounts.findOne('sign-in', ['chat', '42']), { name: 'eve' })
  has('a lookup in a transaction', await log.transaction((tx) => tx.findOne(accounts, 'email', 'ADA@mail.example')), {
    value: { name: 'ada' },
  })
  await members.put('cy', { city: 'Bergen', number: 2, phone: '556' })
  same('a changed field', await namesOf(members.find('city', 'Oslo')), ['bob'])
}

async function manageIndexes(): Promise<void> {
  await me.cli('indexes', 'create', 'members', 'phone', '--field', 'phone', '--unique')
  has('an index that was finished later', await me.cli('find', 'members', 'phone', '556', '--text'), { name: 'cy' })
  await me.cli('indexes', 'rebuild', 'accounts', 'email')
  has('an index that was rebuilt later', await me.cli('find', 'accounts', 'email', 'BOB@mail.example'), { name: 'bob' })
  for (const namespace of ['accounts', 'members']) await me.cli('indexes', 'check', namespace)
}

async function write(log: Cipherlog): Promise<void> {
  const again = await tenantOf(log).append('login', { tags: { actor: 'ada' }, idempotencyKey: 'request-1' })
  has('a repeated event', again, { duplicate: true, position: expected.eventPosition })
  await tenantOf(log).append('logout', { tags: { actor: 'bob' } })
  same('an old and a new event with one tag', await eventsOf(log, 'bob'), ['export', 'logout'])
  same('a forbidden deletion', await codeOf(log.kv('permissions').delete('ada')), 'ERR_POLICY_NO_DELETE')

  const meters = metersOf(log)
  has('a refused call', await meters.call('stack', 'stack', { value: 'again' }), { refused: 'exists' })
  has('a call', await meters.call('formula', 'formula', { args: '1 + 1', value: 'new' }), { refused: undefined })
  has('its state', await meters.get('formula'), { state: 2, value: 'new' })
  same(
    'too many steps',
    await codeOf(meters.call('steps', 'steps', { args: 300_000, value: '' })),
    'ERR_REJECTED_COMMAND',
  )
  same(
    'too much memory',
    await codeOf(meters.call('memory', 'memory', { args: 12_000_000, value: '' })),
    'ERR_REJECTED_COMMAND',
  )
}

async function disclosures(log: Cipherlog): Promise<void> {
  const file = join(files, 'consent.disclosure')
  const { position, client } = expected.consent
  const record = {
    namespace: 'permissions',
    op: 'put',
    name: 'ada',
    value: { newsletter: true },
    binding: 'committed',
    position,
    client: Buffer.from(client, 'hex'),
  }
  has(
    'the stored disclosure',
    verifyDisclosure({ disclosure: await readBytes(file), trustPolicy, requireSignature: false }),
    record,
  )
  has(
    'a new one of the same record',
    verifyDisclosure({ disclosure: await log.disclose(position), trustPolicy }),
    record,
  )
  await me.cli('receipt', 'verify', file, '--policy', policyFile, '--trust-replicas')
  await writeFile(join(files, 'later.jsonl'), tenantOf(log).exportWithProof())
}

async function audit(): Promise<void> {
  await me.cli('down')
  has('the audit', await me.cli('audit', 'verify', trail, '--earlier', join(files, 'consent.disclosure')), {
    valid: true,
  })
  const { partitionId } = expected
  await me.cli(
    'audit',
    'export',
    join(files, 'acme.jsonl'),
    join(files, 'backup'),
    '--policy',
    policyFile,
    '--partition-id',
    partitionId,
  )
  for (const [file, records] of [
    ['acme.jsonl', 3],
    ['later.jsonl', 4],
  ] as const) {
    has(
      `the export ${file}`,
      await auditExport(join(files, file), trail, { trustPolicy, partitionId, machines: [meter] }),
      { records, erased: 1 },
    )
  }
}

/** Only the kit and the backup are left. */
async function recover(): Promise<void> {
  const recovered = new Folder(join(data, 'recovered'))
  has(
    'the recovery',
    await recovered.outcome(['kit', 'recover', join(files, 'me.kit')], {
      ...kitPassphrase,
      CIPHERLOG_NEW_PASSPHRASE: passphrase,
    }),
    { code: 0 },
  )
  await recovered.cli('restore', join(files, 'backup'), '--yes')
  await movePorts(recovered.path)
  await recovered.up()
  await recovered.use(readBack)
  await recovered.reachRules()
  await recovered.cli('down')
}

await movePorts(data)
if (await part('start', () => me.up())) {
  await part('rules', async () => has('the rules', await me.cli('cluster', 'rules'), { rulesVersion: 5 }))
  await part('newer rules', () => me.reachRules())
  await part('stored data', () => me.use(readBack))
  await part('kit', async () =>
    has('the check', await me.outcome(['kit', 'check', join(files, 'me.kit')], kitPassphrase), { code: 0 }),
  )
  await part('indexed writes', () => me.client('ana').use(writeIndexed))
  await part('indexes', manageIndexes)
  await part('writes', () => me.use(write))
  await part('disclosures', () => me.use(disclosures))
  await part('audit', audit)
  await part('recovery', recover)
}
finish()

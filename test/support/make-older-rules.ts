/**
 * Made the stored logs of rules 2 to 4 that tests read, because this SDK does not write under those rules. It needs an installed
 * checkout of 0.6.0: `node test/support/make-older-rules.ts CHECKOUT`. The results are stored data, and never change.
 */
import { execFileSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import type * as Cli from '../../packages/cli/src/index.ts'
import type * as Streams from '../../packages/cli/src/streams.fixture.ts'
import type * as Logs from '../../packages/client/src/fixtures/test-log.fixture.ts'
import type * as Provers from '../../packages/client/src/fixtures/test-prover.fixture.ts'
import type * as Worlds from '../../packages/client/src/fixtures/test-world.fixture.ts'
import type * as Keyrings from '../../packages/client/src/keys/keyring.ts'
import type * as Operators from '../../packages/operator/src/index.ts'
import type * as Invitations from '../../packages/operator/src/invitation.ts'
import type * as Processes from '../integration/processes.ts'

const repository = resolve(import.meta.dirname, '../..')
const load = <Module>(path: string) => import(resolve(process.argv[2]!, path)) as Promise<Module>
const { TestLog, testGenesis } = await load<typeof Logs>('packages/client/src/fixtures/test-log.fixture.ts')
const { circuits, prover } = await load<typeof Provers>('packages/client/src/fixtures/test-prover.fixture.ts')
const { everything } = await load<typeof Worlds>('packages/client/src/fixtures/test-world.fixture.ts')
const { Keyring } = await load<typeof Keyrings>('packages/client/src/keys/keyring.ts')
const { acceptInvitation, requestToJoin } = await load<typeof Invitations>('packages/client/src/operator/invitation.ts')
const { Operator } = await load<typeof Operators>('packages/client/src/operator/index.ts')

/** A log in memory. packages/client/src/fixtures/older-rules.fixture.ts says what it holds. */
async function storeLog(name: string, rulesVersion: number, hasSums = false): Promise<void> {
  const genesis = await testGenesis({ rulesVersion, ...(hasSums && { replicas: 1, circuits }) })
  const testLog = await TestLog.create(genesis)
  const [keyring, colleague] = [new Keyring(), new Keyring()]
  keyring.addNameKey(genesis.cluster, { bytes: (count) => crypto.getRandomValues(new Uint8Array(count)) })
  const operator = new Operator(await testLog.connect({ keyring }), { signers: [genesis.operator], onWarning() {} })
  await operator.addClient({ grants: [{ ...everything, operations: [...everything.operations, 'read'] }], keyring })
  const log = await testLog.connect({ keyring, prover })
  const create = async (suite: 1 | 2, ...namespaces: { name: string; machine: string; circuit?: string }[]) => {
    const { keyset } = await operator.createKeyset({ suite, readers: [keyring] })
    for (const each of namespaces) await operator.createNamespace({ ...each, suite, keyset })
  }
  if (hasSums) {
    await create(2, { name: 'revenue', machine: 'counter', circuit: 'sealed-amount-32' })
    await log.counter('revenue').add(5n, { cell: 'Bern' })
    await log.counter('revenue').add(6n)
  } else {
    await create(1, { name: 'orders', machine: 'kv' }, { name: 'audit', machine: 'log' })
    for (const each of ['leaked', 'letters']) await create(1, { name: each, machine: 'kv' })
    const ofSubject = rulesVersion < 3 ? {} : { subject: 'customer-5' }
    for (const each of ['orders', 'leaked', 'letters']) await log.kv(each).put('1', 'old', ofSubject)
    await log.kv('orders').put('2', 5n)
    await log.log('audit').append('signed up')
    if (rulesVersion === 4) await log.files('letters').put('scan', new Uint8Array(100).fill(7))
    const grants = [{ namespaces: 'orders', operations: ['read'] }]
    const { invitation } = await operator.invite(await requestToJoin(colleague, genesis.cluster), { grants })
    await acceptInvitation(colleague, invitation)
  }
  const proposals = testLog.calls.flatMap(({ method, args }) => (method === 'propose' ? args[0] : []))
  const stored = { genesis, keyring: keyring.entries, colleague: colleague.entries, proposals }
  const text = JSON.stringify(stored, function (this: Record<string, unknown>, key, value: unknown) {
    return this[key] instanceof Uint8Array ? `base64:${Buffer.from(this[key]).toString('base64')}` : value
  })
  await writeFile(join(repository, 'packages/client/src/fixtures/older-rules', `${name}.txt`), `${text}\n`)
  await log.close()
}

/** A cluster of one node. test/support/rules-4.ts says what it holds. */
async function storeCluster(): Promise<void> {
  const { passphrase, startProcesses } = await load<typeof Processes>('test/integration/processes.ts')
  const { run } = await load<typeof Cli>('packages/cli/src/index.ts')
  const { testIo } = await load<typeof Streams>('packages/cli/src/streams.fixture.ts')
  const cluster = await startProcesses({ nodes: 1, rulesVersion: 4 })
  try {
    for (const line of [
      ...['audit', 'older', 'brief'].map((name) => `namespaces create ${name} --machine log`),
      ...['plans', 'deeds', 'private --read granted'].map((name) => `namespaces create ${name} --machine kv`),
      'append older 1',
      'put deeds older text',
    ]) {
      const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
      if ((await run(['--dir', cluster.directory, ...line.split(' ')], io)) !== 0) throw new Error(io.err())
    }
    await cluster.stopNodes()
    const archive = join(repository, 'test/support/rules-4/data.tar.xz')
    execFileSync('tar', ['-cJf', archive, '--owner=0', '--group=0', '-C', cluster.directory, '.'])
  } finally {
    await cluster.close()
  }
}

for (const rulesVersion of [2, 3, 4]) await storeLog(`values-${rulesVersion}`, rulesVersion)
await storeLog('sums-2', 2, true)
await storeCluster()
process.exit()

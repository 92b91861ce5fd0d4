/** An application's own circuit on real nodes: examples/stock.ts, and a writer who skips the SDK's checks. */
import { execFile } from 'node:child_process'
import { readFile, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { bigintToBytes } from '@cipherlog/core'
import { bn254ScalarOrder, poseidon } from '@cipherlog/crypto/hash'
import { decodeCircuitFile, type Opening } from '@cipherlog/format/own-circuit'
import { testUnless } from '@cipherlog/testkit/skipping'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { putByHand, type PutByHand } from '../../packages/client/src/fixtures/own-proof.fixture.ts'
import { dishonestProver } from '../../packages/prover/src/rules/dishonest.fixture.ts'
import { root } from '../../scripts/pack/entries.ts'
import { passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'
import { auditInBrowser, openAuditor } from '../support/browser-audit.ts'
import { hasBrowser, startBrowser } from '../support/browser.ts'

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startProcesses()
})
afterAll(() => cluster.close())

async function node(...args: string[]): Promise<string> {
  const cache = join(dirname(cluster.directory), 'cache')
  const env = {
    ...process.env,
    CIPHERLOG_DIR: cluster.directory,
    CIPHERLOG_PASSPHRASE: passphrase,
    XDG_CACHE_HOME: cache,
  }
  return (await promisify(execFile)(process.execPath, args, { cwd: root, env })).stdout
}
const cipherlog = (...args: string[]) => node('packages/cli/bin/cipherlog.js', ...args)

test('the example sells the available stock, and names the line of the rule that each other write violates', async () => {
  const refused = 'The value of "sku-1" was not written.'
  expect((await node('examples/stock.ts')).split('\n')).toEqual([
    `sell 51: ${refused} It breaks line 6 of the rule stock: Fits(32)(parameter - sale);   // and within the limit`,
    'sell 45: done',
    `sell 20: ${refused} The field inStock must be a whole number from 0 to 2^32 - 1.`,
    `sell 20 of 15, and call it 0: ${refused} It breaks line 7 of the rule stock: (1 - isNew) * (old[0] - sale - value[0]) === 0;`,
    "{ note: 'not proven', sold: 45, inStock: 15 }",
    '',
  ])
})

test('nodes reject a stock below zero from a writer who proves without checking', async () => {
  const log = await Cipherlog.open(cluster.directory, { passphrase, memory: inMemory() })
  onTestFinished(() => log.close())
  const circuit = decodeCircuitFile(new Uint8Array(await readFile(join(cluster.directory, 'stock.circuit'))))
  const prover = dishonestProver(circuit)
  const prove: PutByHand['prove'] = (witness) => prover({ ...witness, parameter: 50 })
  const openingOf = (inStock: number, sold: number): Opening => {
    const fields = [(BigInt(inStock) + bn254ScalarOrder) % bn254ScalarOrder, BigInt(sold)]
    return { commitment: bigintToBytes(poseidon([7n, ...fields]), 32), salt: 7n, fields }
  }
  const put = async (old: Opening | undefined, inStock: number, sold: number) => {
    const parts = { sealed: { inStock, sold }, value: openingOf(inStock, sold), old, prove }
    return (await putByHand(log, { namespace: 'stock', name: 'sku-2', ...parts })).verdictNames
  }
  // A deletion needs no proof, and puts this writer's envelope on the log.
  await log.kv('stock').delete('sku-2')

  expect(await put(undefined, 2, 0)).toEqual(['applied'])
  await expect(put(openingOf(2, 0), -1, 3)).rejects.toMatchObject({ code: 'ERR_PROOF' })
  await expect(put(openingOf(2, 0), 0, 3)).rejects.toMatchObject({ code: 'ERR_PROOF' })
  // The proof holds, but for a stock that this name does not have.
  expect(await put(openingOf(10, 0), 7, 3)).toEqual(['changed'])
  const unproven = await log.lowLevel.sealBundle(await log.lowLevel.sealPut('stock', 'sku-2', { inStock: -1, sold: 3 }))
  expect((await log.lowLevel.proposeBundle(unproven)).verdictNames).toEqual(['command'])
  expect((await log.kv('stock').get('sku-2', { replicas: 'all' }))?.value).toEqual({ inStock: 2, sold: 0 })
  await log.untilErased(await log.kv('stock').erase('sku-1'))
})

test('the audit checks every proof, also those of an erased name', async () => {
  await cluster.stopNodes()
  const report = await cipherlog('audit', 'verify', join(cluster.directory, 'nodes/2/data/trail'), '--json')
  expect(JSON.parse(report)).toMatchObject({ problems: [], proofsChecked: 4 })
})

testUnless(hasBrowser ? undefined : 'needs Chromium')('so does the auditor in a browser', async () => {
  const browser = await startBrowser()
  onTestFinished(() => browser.close())
  const page = await openAuditor(browser, join(cluster.directory, 'trust-policy.cbor'))
  const { report } = await auditInBrowser(page, join(cluster.directory, 'nodes/2/data/trail'))
  expect(report).toMatchObject({ problems: [], proofsChecked: 4 })
})

test('a cluster that is restored without its old nodes has the circuit for a new writer', async () => {
  const backup = join(dirname(cluster.directory), 'backup')
  expect(JSON.parse(await cipherlog('--json', 'backup', backup, '--node', '2'))).toMatchObject({ filesLacking: [] })
  await rm(join(cluster.directory, 'nodes'), { recursive: true })
  expect(JSON.parse(await cipherlog('--json', 'restore', backup, '--nodes', '1', '--yes'))).toMatchObject({
    filesLacking: [],
  })
  await cipherlog('up', '--detach')
  onTestFinished(async () => void (await cipherlog('down')))
  await rm(join(dirname(cluster.directory), 'cache'), { recursive: true, force: true })
  await cipherlog('put', 'stock', 'sku-3', '{"inStock":4,"sold":0}')
})

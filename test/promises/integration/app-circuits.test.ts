/** A schema declares its own rule, which circom compiles and snarkjs proves. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Keyring } from '@cipherlog/client'
import { Operator, signRequest } from '@cipherlog/operator'
import { matchExportedEvents } from '@cipherlog/verify'
import { encodeCircuitFile, type CircuitFile } from '@cipherlog/format/own-circuit'
import { buildCircuit } from '@cipherlog/prover'
import { connectToNewCluster, startTestCluster } from '@cipherlog/testkit/cluster'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { applySchema, defineSchema, open, planSchema } from '../../../packages/app/src/index.ts'

const source = readFileSync(new URL('../../../examples/stock/stock.circom', import.meta.url), 'utf8')
const fields = ['inStock', 'sold'].map((name) => ({ name, bits: 32 }))
const cache = mkdtempSync(join(tmpdir(), 'cipherlog-circuits-'))
const options = { temporary: true, onWarning: () => undefined }
let built: CircuitFile

beforeAll(async () => {
  vi.stubEnv('XDG_CACHE_HOME', cache)
  const { r1cs, witnessProgram, provingKey, verificationKey } = await buildCircuit({ source, fields })
  built = { version: 1, id: 'stock', source, fields, r1cs, witnessProgram, provingKey, verificationKey }
}, 120_000)
afterAll(() => {
  vi.unstubAllEnvs()
  rmSync(cache, { recursive: true })
})

const schemaWith = (changes: Partial<CircuitFile> = {}, ceremony?: { file: Uint8Array }) =>
  defineSchema({
    circuits: { stock: { file: encodeCircuitFile({ ...built, ...changes }), ceremony } },
    namespaces: { stock: { machine: 'kv', circuit: 'stock', parameter: 50 } },
  })

test('a temporary cluster enforces the rule of a schema, and refuses a changed rule under the same name', async () => {
  await using app = await open(schemaWith(), options)
  const stock = app.kv('stock')
  await stock.put('sku', { inStock: 60, sold: 0 }, { by: 'staff-7' })
  expect((await stock.get('sku'))?.by).toBe('staff-7')
  await expect(stock.put('sku', { inStock: 9, sold: 51 })).rejects.toMatchObject({ code: 'ERR_RULE_BROKEN' })
  expect((await stock.get('sku'))?.value).toEqual({ inStock: 60, sold: 0 })

  // No key discloses a value under a rule, so its export is a claim, which the reader must accept.
  const [lines, listed] = [await Array.fromAsync(stock.exportHistory('sku')), [] as unknown[]]
  const demands = { trustPolicy: app.trustPolicy, onListed: (record: unknown) => listed.push(record) }
  expect(await matchExportedEvents(lines, { ...demands, allowUnproven: true })).toMatchObject({
    records: 0,
    unproven: 1,
  })
  expect(listed).toMatchObject([{ claimed: '{"name":"sku","by":"staff-7","value":{"sold":0,"inStock":60}}' }])
  await expect(matchExportedEvents(lines, demands)).rejects.toMatchObject({ code: 'ERR_EXPORT_UNPROVEN' })

  for (const same of [{}, { provingKey: new Uint8Array(32) }])
    expect((await planSchema(app, schemaWith(same))).steps).toEqual([])
  for (const [changed, message] of [
    [schemaWith({ source: `${source}\n` }), 'with another source'],
    [schemaWith({ fields: fields.toReversed() }), 'with the fields inStock:u32,sold:u32'],
    [schemaWith({}, { file: new Uint8Array(8) }), 'not from the declared ceremony'],
  ] as const) {
    const error = { code: 'ERR_SCHEMA_CONFLICT', message: expect.stringContaining(message) }
    await expect(applySchema(app, changed)).rejects.toMatchObject(error)
  }
}, 120_000)

test('a signing request registers the circuit, and the next run uploads it before it creates the namespace', async () => {
  const cluster = await startTestCluster()
  onTestFinished(() => cluster.stop())
  await using app = await connectToNewCluster(cluster, {})
  const operator = new Operator(app, { onWarning: options.onWarning })
  const signer = new Keyring([{ type: 'operator', cluster: app.cluster, ...cluster.operator }])
  const round = async () => {
    const { steps, request } = await applySchema(app, schemaWith(), { draft: true, onWarning: options.onWarning })
    await operator.submitSigned([signRequest(request!, signer)])
    return steps.map(({ message }) => message.split(' ', 4).join(' '))
  }
  expect(await round()).toEqual(['Register the circuit stock.'])
  expect(await round()).toEqual(['Give the circuit stock', 'Create the kv namespace'])
  rmSync(join(cache, 'cipherlog'), { recursive: true, force: true })
  await app.kv('stock').put('sku', { inStock: 1, sold: 0 })
}, 120_000)

test('a production cluster gets no circuit with development keys', async () => {
  await using app = await open({ namespaces: {} }, options)
  await expect(applySchema(app, schemaWith())).rejects.toThrow(/nothing was changed:\n- stock: A production cluster/)
})

test('defineSchema() refuses a path, a damaged file, another name and an unknown option of a circuit', () => {
  const file = encodeCircuitFile(built)
  const declare = (circuits: object) => () => defineSchema({ namespaces: {}, circuits } as never)
  expect(declare({ stock: { file: 'stock.circuit' } })).toThrow(/circuits.stock: .*the bytes/)
  expect(declare({ stock: { file: file.subarray(1) } })).toThrow(/damaged/)
  expect(declare({ stok: { file } })).toThrow(/has the circuit stock/)
  expect(declare({ stock: { file, ceremony: { file, hash: [] } } })).toThrow(/hash/)
})

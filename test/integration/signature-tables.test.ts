/**
 * A node whose signature tables are wrong stops, and runs again without them. The SDK uses tables only for the answers of
 * replicas, and no other program uses them.
 */
import { globSync, readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { longTest } from '@cipherlog/testkit/long-form'
import { testUnless } from '@cipherlog/testkit/skipping'
import { expect, test } from 'vitest'
import { createKv, startProcesses } from './processes.ts'

const root = join(import.meta.dirname, '../..')
const wrongTables = `NODE_OPTIONS=${process.env['NODE_OPTIONS'] ?? ''} --import=${import.meta.resolve('../support/programs/wrong-tables.js')}`

const hasBinary = process.platform === 'linux' && process.arch === 'x64'
const nodeTest = hasBinary ? longTest : testUnless('needs Linux on x64')

nodeTest(
  'a wrong table stops the node and rejects no command, and the setting that the error names turns it off',
  async ({ onTestFinished }) => {
    let variable = 'CIPHERLOG_NATIVE=off'
    const cluster = await startProcesses({ nodes: 1, startWith: () => ['env', wrongTables, variable] })
    onTestFinished(() => cluster.close())
    await createKv(cluster, 'notes')
    const notes = cluster.log.kv<number>('notes')
    const putMany = async (): Promise<void> => {
      for (let i = 0; i < 12; i++) await notes.put(`key ${i}`, i)
    }
    await cluster.stop(1)

    variable = 'CIPHERLOG_NATIVE=on'
    await cluster.start(1)
    const putting = putMany()
    expect(await cluster.exited(1)).toBe(70)
    expect(await readFile(cluster.nodes[0]!.logFile, 'utf8')).toContain(
      'ERR_INVARIANT: A signature table refused a signature that OpenSSL accepts. Set tuning.signature_table_bytes_max = 0',
    )

    variable = 'CIPHERLOG_TUNING_SIGNATURE_TABLE_BYTES_MAX=0'
    await cluster.start(1)
    await putting
    await putMany()
  },
)

function sourceFinder(): (name: RegExp) => string[] {
  const sources = globSync('packages/*/{src,bin}/**/*.{ts,js}', { cwd: root })
    .filter((path) => !/\.(?:test|fixture)\.ts$/.test(path))
    .map((path) => ({ path: path.replaceAll('\\', '/'), text: readFileSync(join(root, path), 'utf8') }))
  return (name) => sources.flatMap(({ path, text }) => (name.test(text) ? [path] : [])).toSorted()
}

test('only the program of a node can turn on tables for all signatures: not an auditor, the SDK, the command or startNode()', () => {
  const naming = sourceFinder()
  const [tables, wiring] = [
    'packages/crypto/src/signature/tables/index.ts',
    'packages/server/src/host/signature-tables.ts',
  ]
  expect(naming(/\buseTables\b/)).toEqual(['packages/crypto/src/signature/signature.ts', tables])
  expect(naming(/\bverifyWithTables\b/)).toEqual([tables, wiring])
  expect(naming(/\buseSignatureTables\b/)).toEqual([wiring, 'packages/server/src/main.ts'])
})

test('the SDK has tables only for the answers to its proposals', () => {
  const naming = sourceFinder()
  const inCrypto = (...names: string[]) => names.map((name) => `packages/crypto/src/signature/${name}.ts`)
  expect(naming(/\bnew KeyTables\b/)).toEqual(inCrypto('tables/answer-tables', 'tables/index'))
  expect(naming(/\bverifyUsing\b/)).toEqual(inCrypto('answer', 'signature'))
  expect(naming(/\banswerTables\b/)).toEqual(
    inCrypto('answer', 'tables/answer-tables-unsupported', 'tables/answer-tables'),
  )
  expect(naming(/signature\/answer'/)).toEqual(['packages/client/src/write/delivery.ts'])
})

/** A node whose signature tables are wrong stops, and runs again without them. */
import { readFile } from 'node:fs/promises'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { expect } from 'vitest'
import { createKv, startProcesses } from '../../integration/processes.ts'
const wrongTables = `NODE_OPTIONS=${process.env['NODE_OPTIONS'] ?? ''} --import=${import.meta.resolve('../../support/programs/wrong-tables.js')}`

const hasBinary = process.platform === 'linux' && process.arch === 'x64'

testUnless(needs('Linux on x64', hasBinary))(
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

/**
 * Each example runs, and prints what it says. Some do so by their command alone, with their own cluster. The others
 * share one, which saves most of their time.
 */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startInProcess({ nodes: 1 })
})
afterAll(() => cluster.close())

const run = async (name: string, env: NodeJS.ProcessEnv = {}): Promise<string> => {
  const file = fileURLToPath(new URL(`../../../examples/${name}`, import.meta.url))
  return (await promisify(execFile)(process.execPath, [file], { env: { ...process.env, ...env } })).stdout
}
const runShared = (name: string): Promise<string> =>
  run(name, { CIPHERLOG_DIR: cluster.directory, CIPHERLOG_PASSPHRASE: passphrase })

describe.concurrent('an example', () => {
  test('a notebook: two devices that were offline end with the same notes', async () => {
    expect(await run('notebook.ts')).toBe(
      'shopping: tea, milk\ntrip: pack a tent\nboth devices have the same notes: true\n',
    )
  })

  test('customer records: a second editor gets a conflict, an address is unique, and a consent is proven', async () => {
    const printed = await runShared('customers.ts')
    expect(printed).toContain('first change: 204\nsecond change: 412\n')
    expect(printed).toMatch(/all customers:.*id: 'ben'.*by address:/s)
    expect(printed).toMatch(/by address: {\s+id: 'ann',\s+city: 'Bergen'/)
    expect(printed).toContain('the same address again: 409\nproven: ann { newsletter: true } at 20')
  })

  test('a booking service: one of three instances is killed, and no seat is sold twice', async () => {
    expect(await runShared('booking.ts')).toBe(
      'one instance has ended with SIGKILL\n40 tickets for 40 different seats\nthe others agree: true\n',
    )
  })

  test('invoices: SQL joins, sorts and searches them, and an erasure reaches the view and an attachment', async () => {
    expect((await run('invoices.ts')).split('\n')).toEqual([
      'overdue: inv-2 tom@example.com 120000',
      'overdue: inv-1 ida@example.com 9500',
      'about repairs: inv-1, inv-3',
      'attachment: 9000000 bytes, unchanged: true',
      'about repairs, after Ida is erased: inv-3',
      'her attachment: undefined',
      '',
    ])
  })

  test('a team: a colleague reads what was imported, and a lost laptop reads nothing new', async () => {
    expect(await runShared('team.ts')).toBe(
      'contacts in Oslo, as Alice reads them: 5000\nthe lost laptop gets ERR_KEY_MISSING\n',
    )
  })

  test('seats: one guest for each, reservations that end, and two records that change together', async () => {
    expect(await runShared('seats.ts')).toBe(
      'ben asks for the same seat: taken\nrow 1, seat 7 belongs to ann\nsold: 1\n',
    )
  })
})

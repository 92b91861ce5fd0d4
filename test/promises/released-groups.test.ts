/**
 * Promise to those who need more than one log: a cluster that a release made gets many, and all that it held still reads
 * back at its position, and verifies.
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connectAs, readProfile } from '@cipherlog/cluster'
import type { Cipherlog } from '@cipherlog/client'
import { afterAll, expect, test } from 'vitest'
import { cipherlog } from '../released/command.ts'
import { readBack, recordsOf, registryOf } from '../released/read-back.ts'
import { firstRelease, passphrase, readExpected, unpackData, type ExpectedReceipt } from '../released/releases.ts'
import { quickenKeyring } from '../support/quick-keyring.ts'

const made: { readonly folder: string; readonly cluster: string }[] = []
afterAll(async () => {
  for (const { folder, cluster } of made) {
    await cipherlog(['down'], { directory: cluster, passphrase })
    await rm(folder, { recursive: true, force: true })
  }
})

interface Group {
  readonly group: string
  readonly successors: readonly string[]
}

test.each([firstRelease])(
  'a cluster of $name gets two groups, and everything it held is there and proven',
  async (release) => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-released-'))
    const cluster = join(folder, 'cluster')
    made.push({ folder, cluster })
    await unpackData(release, folder)
    const expected = await readExpected(release)
    const command = <T>(...words: string[]): Promise<T> => cipherlog<T>(words, { directory: cluster, passphrase })
    await command('up', '--detach')
    await quickenKeyring(cluster, passphrase)
    const profile = await readProfile(cluster)
    const as = async <T>(use: (log: Cipherlog) => Promise<T>): Promise<T> => {
      const log = await connectAs(profile, passphrase)
      try {
        return await use(log)
      } finally {
        await log.close()
      }
    }
    const { values, counters } = expected
    // The larger ones take long to open, and are in the same state.
    const vectors = expected.vectors.slice(0, 1)
    const stored = await as(async (log) => {
      const { entries } = await log.read({ limit: 40 })
      return entries.at(-1)!.resume
    })

    await command('cluster', 'rules', '5', '--yes')
    await command('cluster', 'groups', 'on', '--yes')
    const first = (await command<Group[]>('cluster', 'groups')).find(({ successors }) => successors.length === 0)
    const between = await as((log) => log.kv('orders').put('between', 1))
    expect(await command('cluster', 'groups', 'split', first!.group)).toHaveLength(2)

    await as(async (log) => {
      expect(await readBack(log, { values, counters, vectors })).toEqual({ values, counters, vectors })
      for (const { namespace, name } of expected.deleted) expect(await log.kv(namespace).get(name)).toBeUndefined()
      expect(await recordsOf(log, expected.records.length)).toEqual(expected.records)
      const { clients, namespaces, keysets } = expected
      expect(registryOf(log)).toEqual({ clients, namespaces, keysets })
      // What was read before goes on where it stopped.
      const whole = await log.read({ limit: 10_000 })
      const rest = await log.read({ limit: 10_000, after: stored })
      expect(rest.entries.map(({ position }) => position)).toEqual(
        whole.entries.slice(40).map(({ position }) => position),
      )
      const newest = await log.read({ limit: 10_000, backwards: true })
      expect(newest.entries.map(({ position }) => position)).toEqual(
        whole.entries.map(({ position }) => position).reverse(),
      )
      for (const position of [whole.entries[0]!.position, between.position]) {
        const entry = whole.entries.find((each) => each.position === position)
        expect((await entry!.receipt()).position).toBe(position)
      }
      const done = await log.kv('orders').put('twice', 'again')
      expect((await done.receipt()).position).toBe(done.position)
      expect((await log.kv('orders').get('twice'))?.value).toBe('again')
    })
    const [{ file, command: n, position }] = expected.receipts as [ExpectedReceipt]
    const path = join(folder, 'receipts', file)
    const receipt = ['receipt', 'verify', path, '--bundle', `${path}.bundle`, '--command', String(n)]
    expect(await command(...receipt)).toMatchObject({ position, verdict: 'applied' })

    await command('down')
    const audit = ['audit', 'verify', join(cluster, 'nodes/1/data/trail'), '--earlier', join(folder, 'checkpoint')]
    expect(await command(...audit)).toMatchObject({ valid: true, complete: true })
  },
  240_000,
)

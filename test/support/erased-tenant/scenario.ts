/** A tenant leaves a cluster that began with rules 5. The steps search the bytes of nodes, archives, backups and a view. */
import { existsSync, mkdtempSync } from 'node:fs'
import { cp, mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createCluster, nodeFiles, startNodes } from '@cipherlog/cluster'
import type { Cipherlog } from '@cipherlog/client'
import { toHex } from '@cipherlog/core'
import { rangeContains, routingKeyOf } from '@cipherlog/registry'
import { parse, stringify, type TomlTable } from 'smol-toml'
import { expect, onTestFinished } from 'vitest'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { command, connect, passphrase } from '../damaged-backups/commands.ts'
import { expectReads, namespaces, search, Tenants } from './tenants.ts'

const rounds = ['early', 'late']
const later = ['is back']
const patient = { timeout: 180_000, interval: 250 }

/**
 * `old` is a single backup from after the round `early`, and `stale` a continuous one of that time. `followed` has caught up
 * with the erasure, and `erasures` is the exported list.
 */
export class Scenario {
  readonly #folder = mkdtempSync(join(tmpdir(), 'cipherlog-erased-tenant-'))
  readonly #tenants = new Tenants()
  readonly #nodes: number
  /** A time between the two rounds. */
  afterEarly = ''

  /** Several nodes also get groups and an archive. */
  constructor(nodes: number) {
    this.#nodes = nodes
  }

  readonly at = (name: string): string => join(this.#folder, name)
  readonly command = <T>(...words: string[]): Promise<T> => command<T>(this.at('cluster'), ...words)

  async fill(): Promise<void> {
    const [{ at }, nodes] = [this, this.#nodes]
    await createCluster(at('cluster'), { name: 'test.example', nodes, passphrase, logN: 14, rulesVersion: 5 })
    for (const name of ['archive', 'view']) await mkdir(at(name))
    if (nodes > 1) await this.#configure('archive', { location: at('archive'), keep_leaves: 4096 })
    await this.command('up', '--detach')
    for (const name of [...namespaces, 'filler'])
      await this.command('namespaces', 'create', name, '--machine', name === 'activity' ? 'log' : 'kv')
    await this.command('indexes', 'create', 'consents', 'purpose', '--field', 'purpose')
    await using log = await connect(at('cluster'))
    await this.#tenants.write(log, 'early')
    if (nodes > 1) {
      // Only leaves before the newest 4,096 move to an archive.
      for (let leaf = 0; leaf < 4700;) leaf = (await log.kv('filler').put('n', leaf)).leaf
      await this.command('cluster', 'groups', 'on', '--yes')
      await this.command('cluster', 'groups', 'pause')
      for (const name of ['consents', 'attachments'])
        await this.command('cluster', 'groups', 'split', await groupOf(log, name), '--at', name)
      for (const [name, leaving] of Object.entries({ activity: '45', attachments: '12', consents: '34' }))
        for (const node of leaving)
          await this.command('cluster', 'groups', 'move', await groupOf(log, name), '--from', node)
    }
    // These logs are too short to take the snapshots that bases need, but an erasure takes one.
    await log.untilErased(await log.eraseSubject('nobody'), { timeoutMs: patient.timeout })
    await this.command('backup', at('old'))
    await this.#follow()
    await cp(at('followed'), at('stale'), { recursive: true })
    this.afterEarly = new Date().toISOString()
    await this.command('cluster', 'rules', '7', '--yes')
    await this.#tenants.write(log, 'late', 'early')
    await this.#follow()
  }

  async erase(): Promise<void> {
    const { at } = this
    await using log = await connect(at('cluster'))
    await using view = await log.sql(['activity', 'consents'], {
      file: at('view/tenants.db'),
      search: { consents: ['note'] },
    })
    const count = () => view.query('select count(*) as n from consents')
    expect(await count()).toEqual([{ n: 4 }])
    const missingIn = async (names: string[], of = rounds) =>
      (await search(names.map(at), this.#tenants.ciphertextsOf('leaver', of))).missing
    if (this.#nodes > 1) await expect.poll(() => missingIn(['archive'], ['early']), patient).toBe(0)
    expect([await missingIn(['cluster', 'archive']), await missingIn(['followed'])]).toEqual([0, 0])
    expect((await search([at('view')], ['leaversecret'])).missing).toBe(0)

    const done = await log.erasePartition('leaver', { namespaces })
    await log.log('activity', { partition: 'leaver' }).append(later[0]!)
    expect((await log.untilErased(done, { timeoutMs: patient.timeout })).isDone).toBe(true)
    await this.#expectBytes(['cluster', 'archive'], rounds)
    await this.#follow()
    await this.#expectBytes(['followed'], rounds)
    expect(await count()).toEqual([{ n: 2 }])
    expect((await search([at('view')], ['leaversecret'])).files).toEqual([])
    expect((await search([at('view')], ['stayersecret'])).missing).toBe(0)
    await expectReads(log, rounds, later)
    await this.command('erase', '--export', at('erasures'))
  }

  /** Damages ciphertexts beside erased ones. The seed of the nodes still has both. */
  async repair(): Promise<void> {
    const { at } = this
    await this.command('down')
    // A single node has no other source than its seed.
    const needles = this.#tenants.ciphertextsOf('stayer', this.#nodes > 1 ? rounds : ['early'])
    const damaged = new Map<string, number>()
    for (const folder of [at('cluster/nodes/1'), at('followed')]) {
      const packs = (await search([folder], needles)).files.filter((file) => /tile.body/.test(file))
      expect(packs).not.toEqual([])
      for (const pack of packs) {
        const bytes = await readFile(pack)
        const offsets = needles.map((needle) => bytes.indexOf(needle)).filter((offset) => offset >= 0)
        for (const offset of offsets) bytes[offset]! ^= 1
        await writeFile(pack, bytes)
        damaged.set(pack, offsets.length)
      }
    }
    await this.#configure('storage', { seed: at('old') })
    await this.command('up', '--detach')
    await using log = await connect(at('cluster'))
    await eventually(() => expectReads(log, rounds, later))
    await rm(at('followed/.index'), { recursive: true })
    for (const [pack, count] of damaged) {
      if (pack.startsWith(at('followed'))) await this.#follow()
      await expect
        .poll(() => readFile(pack).then((bytes) => needles.filter((each) => bytes.includes(each)).length), patient)
        .toBe(count)
    }
    await this.#expectBytes(['cluster', 'archive'], rounds)
    await this.#expectBytes(['followed'], rounds)
  }

  /** Restores into a folder without the old nodes, so that only the named sources know the erasure. */
  async restore(
    words: readonly string[],
    expected: { readonly isOlder: boolean; readonly nodes?: number },
  ): Promise<void> {
    const [{ at }, { isOlder, nodes = 1 }] = [this, expected]
    await this.command('down')
    await cp(at('cluster'), at('restored'), { recursive: true, filter: (path) => path !== at('cluster/nodes') })
    const run = <T>(...each: string[]): Promise<T> => command<T>(at('restored'), ...each)
    onTestFinished(async () => {
      if (existsSync(at('restored/nodes'))) await run('down')
      for (const name of ['restored', 'continued']) await rm(at(name), { recursive: true, force: true })
    })
    for (const more of [['--dry-run'], []]) {
      const { warnings, seed } = await run<{ warnings: string[]; seed?: string }>(
        'restore',
        ...words,
        '--yes',
        '--nodes',
        String(nodes),
        ...more,
      )
      expect(warnings.filter((each) => each.includes(' rules '))).toEqual(
        isOlder ? [expect.stringContaining('raises the rules from 5 to 7')] : [],
      )
      expect(warnings.join().includes('indexes check consents --repair')).toBe(isOlder)
      expect(seed !== undefined).toBe(words.includes('--fast'))
    }
    await run('up', '--detach')
    const kept = isOlder ? ['early'] : rounds
    await using log = await connect(at('restored'))
    expect(log.view.current.registry.rulesVersion).toBe(7)
    await expectReads(log, kept, isOlder ? [] : later)
    await expect.poll(() => this.#expectBytes(['restored'], kept), patient).toBeUndefined()
    await run('cluster', 'status', '--wait')
    expect(await run('indexes', 'check', 'consents', '--repair')).toMatchObject({ missing: 0, stale: isOlder ? 2 : 0 })
    // This folder has the tenant's ciphertexts, and follows the cluster into its new generation.
    await cp(at('stale'), at('continued'), { recursive: true })
    await run('backup', at('continued'), '--follow', '--once')
    await this.#dropSetAside('continued')
    await this.#expectBytes(['continued'], kept)
    // A single backup is audited.
    await run('backup', at('restored/backup'))
    await this.#expectBytes(['restored'], kept)
  }

  /** Without nodes 2 and 5, only the group of the consents lacks a majority. */
  async restoreGroup(): Promise<void> {
    const { at } = this
    await this.command('down')
    const start = (...nodes: number[]) =>
      startNodes(
        nodes.map((node) => nodeFiles(at('cluster'), node)),
        { detached: true },
      )
    await start(1, 3, 4)
    await using before = await connect(at('cluster'))
    await this.command(
      'cluster',
      'groups',
      'restore',
      await groupOf(before, 'consents'),
      '--backup',
      at('old'),
      '--to',
      '3',
      '--yes',
    )
    await start(2, 5)
    await using log = await connect(at('cluster'))
    expect(await log.kv('consents', { partition: 'leaver' }).get('early')).toBeUndefined()
    expect(await log.kv('consents', { partition: 'stayer' }).get('early')).toMatchObject({
      value: { note: 'stayersecret early' },
    })
    await this.command('backup', at('stale'), '--follow', '--once')
    await this.#dropSetAside('stale')
    await this.#expectBytes(['stale'], ['early'])
    await expect.poll(() => this.#expectBytes(['cluster', 'archive'], ['early']), patient).toBeUndefined()
  }

  async close(): Promise<void> {
    await this.command('down')
    await rm(this.#folder, { recursive: true })
  }

  async #expectBytes(names: readonly string[], kept: readonly string[]): Promise<void> {
    expect((await search(names.map(this.at), this.#tenants.ciphertextsOf('leaver', rounds))).files).toEqual([])
    expect((await search(names.map(this.at), this.#tenants.ciphertextsOf('stayer', kept))).missing).toBe(0)
  }

  /** A continuous backup keeps its state from before a restore, which no erasure reaches. */
  async #dropSetAside(folder: string): Promise<void> {
    for (const name of await readdir(this.at(folder)))
      if (name.startsWith('before-restore')) await rm(join(this.at(folder), name), { recursive: true })
  }

  #follow(): Promise<unknown> {
    return this.command('backup', this.at('followed'), '--follow', '--once')
  }

  async #configure(section: string, settings: TomlTable): Promise<void> {
    for (let node = 1; node <= this.#nodes; node++) {
      const { configFile } = nodeFiles(this.at('cluster'), node)
      const config = parse(await readFile(configFile, 'utf8'))
      await writeFile(
        configFile,
        stringify({ ...config, [section]: { ...(config[section] as TomlTable), ...settings } }),
      )
    }
  }
}

async function groupOf(log: Cipherlog, namespace: string): Promise<string> {
  const { entries } = await log.view.logs.renew()
  return toHex(
    entries.find((entry) => entry.successors === undefined && rangeContains(entry, routingKeyOf(namespace)))!.group,
  )
}

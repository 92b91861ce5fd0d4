/**
 * Writes a history with groups, a split, transactions, erasures and retention, and backs it up in every way on two days. It keeps its
 * own record of what a restore of the second day must return.
 */
import { cp, mkdir, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createCluster, openAdmin } from '@cipherlog/cluster'
import type { Cipherlog } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { generateIdentity, identityToRecipient } from 'age-encryption'
import { expect } from 'vitest'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { command, connect, passphrase } from './commands.ts'

export const kinds = ['single', 'series', 'encrypted', 'followed', 'rescued', 'node'] as const
export type Kind = (typeof kinds)[number]

export interface Name {
  readonly namespace: string
  readonly name: string
  readonly versions: { readonly value: string; readonly position: string; readonly leaf: number }[]
  isErased: boolean
}

const rootLog = '0'.repeat(32)

export const servingGroups = async (log: Cipherlog): Promise<string[]> =>
  (await listGroups(log)).flatMap(({ group, successors }) => (successors.length === 0 ? group : []))

export class Workload {
  readonly folder: string
  readonly directory: string
  /** The file with the key of the encrypted backups. */
  readonly identity: string
  readonly names = new Map<string, Name>()
  /** The value of each append, by its position. */
  readonly appends = new Map<string, string>()
  /** The group that was split, and its two successors. */
  groups: string[] = []
  /** The time before the last write. */
  lastWriteAt = 0
  #log!: Cipherlog

  constructor(folder: string) {
    this.folder = folder
    this.directory = join(folder, 'cluster')
    this.identity = join(folder, 'key.txt')
  }

  pathOf(day: 'monday' | 'tuesday', kind: Kind): string {
    return join(this.folder, day, kind)
  }

  /** Leaves the cluster folder without nodes. */
  async run(): Promise<void> {
    const key = await generateIdentity()
    await writeFile(this.identity, key)
    await createCluster(this.directory, { name: 'example.test/damage', nodes: 1, passphrase, logN: 14 })
    for (const day of ['monday', 'tuesday'] as const) {
      await mkdir(join(this.folder, day))
      await this.#command('up', '--detach')
      try {
        await (day === 'monday' ? this.#monday() : this.#tuesday())
        await this.#log.close()
        if (day === 'tuesday') await this.#restart()
        for (const kind of day === 'monday' ? [] : (['series', 'followed'] as const))
          await copy(this.pathOf('monday', kind), this.pathOf(day, kind))
        await this.#command('backup', this.pathOf(day, 'single'))
        await this.#command('backup', this.pathOf(day, 'series'), '--keep', '2')
        await this.#command('backup', this.pathOf(day, 'encrypted'), '--encrypt-to', await identityToRecipient(key))
        await this.#command('backup', this.pathOf(day, 'followed'), '--follow', '--once')
      } finally {
        await this.#command('down')
      }
      await copy(join(this.directory, 'nodes/1/data'), this.pathOf(day, 'node'))
      // With an older checkpoint, the group ends in leaves that only a rescue can keep.
      const checkpoint = `groups/${this.groups[1]}/trail/checkpoint`
      await copy(join(this.pathOf('monday', 'node'), checkpoint), join(this.directory, 'nodes/1/data', checkpoint))
      await this.#command('backup', this.pathOf(day, 'rescued'), '--node', '1')
    }
    await rm(join(this.directory, 'nodes'), { recursive: true })
  }

  async #monday(): Promise<void> {
    for (const name of ['east', 'west']) await this.#command('namespaces', 'create', name, '--machine', 'kv')
    await this.#command('namespaces', 'create', 'brief', '--machine', 'kv', '--keep', '1s')
    await this.#command('namespaces', 'create', 'events', '--machine', 'log')
    this.#log = await connect(this.directory)
    await this.#write('root', 3)
    await this.#command('cluster', 'groups', 'on', '--yes')
    // A full tile lies before the bases, so that the nodes of a fast restore need their seed.
    await this.#write('parent', 90)
    const [parent] = await servingGroups(this.#log)
    await this.#command('cluster', 'groups', 'split', parent!, '--at', 'west')
    await this.#write('early', 3)
    this.groups = [parent!, ...(await servingGroups(this.#log))]
    await this.#transfer('first')
    await this.#erase('east', 'parent-4')
    await this.#takeSnapshots()
  }

  async #tuesday(): Promise<void> {
    this.#log = await connect(this.directory)
    await this.#write('parent', 2)
    await this.#transfer('second')
    await this.#erase('west', 'root-1')
    await this.#erase('west', 'parent-7')
    await this.#takeSnapshots()
    await this.#write('late', 3)
    await this.#erase('east', 'early-1')
    await this.#log.untilErased(await this.#log.eraseSubject('leaver'))
    for (const each of this.names.values()) each.isErased ||= subjectOf(each) === 'leaver'
    this.lastWriteAt = Date.now()
    await this.#transfer('third')
  }

  /**
   * The root log records its groups at a start, and then once a minute. A test needs two backups without a record between them, and
   * the writes of Tuesday take about a minute.
   */
  async #restart(): Promise<void> {
    await this.#command('down')
    await this.#command('up', '--detach')
  }

  async #write(prefix: string, count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      // Concurrent writes share a leaf.
      await Promise.all([this.#put('east', `${prefix}-${i}`), this.#put('west', `${prefix}-${i}`)])
      await this.#put('brief', `${prefix}-${i % 10}`)
      const event = `event ${this.appends.size}`
      this.appends.set((await this.#log.log('events').append(event)).position, event)
    }
  }

  async #put(namespace: string, name: string): Promise<void> {
    const { versions } = this.#name(namespace, name)
    const value = `${namespace} ${name} ${versions.length}`
    const { position, leaf } = await this.#log.kv(namespace).put(name, value, { subject: subjectOf({ name }) })
    versions.push({ value, position, leaf })
  }

  async #transfer(value: string): Promise<void> {
    const done = await this.#log.transaction((tx) => {
      for (const namespace of ['east', 'west']) tx.put(this.#log.kv(namespace), 'account', value)
    })
    for (const [i, { position, leaf }] of (await done.writes()).entries())
      this.#name(i === 0 ? 'east' : 'west', 'account').versions.push({ value, position, leaf })
  }

  async #erase(namespace: string, name: string): Promise<void> {
    await this.#log.kv(namespace).erase(name)
    this.#name(namespace, name).isErased = true
  }

  #name(namespace: string, name: string): Name {
    const known = this.names.get(`${namespace} ${name}`) ?? { namespace, name, versions: [], isErased: false }
    this.names.set(`${namespace} ${name}`, known)
    return known
  }

  /** These logs are too short to take snapshots by themselves. */
  async #takeSnapshots(): Promise<void> {
    await this.#log.view.refresh()
    const [replica] = await (await openAdmin(this.directory, this.#log)).replicas()
    for (const group of [rootLog, ...this.groups.slice(1)]) {
      const file = join(this.directory, 'nodes/1/data', group === rootLog ? '' : `groups/${group}`, 'base-statements')
      const ask = async () => expect((await replica!.backup(`/bases/${group}`, { method: 'POST' })).status).toBe(204)
      await eventually(ask, { intervalMs: 200 })
      await eventually(() => stat(file), { intervalMs: 200 })
    }
    replica!.close()
  }

  #command(...words: string[]): Promise<unknown> {
    return command(this.directory, ...words)
  }
}

const subjectOf = ({ name }: Pick<Name, 'name'>): string | undefined =>
  name.endsWith('2') ? 'leaver' : name.endsWith('3') ? 'stayer' : undefined

export const copy = (from: string, to: string): Promise<void> =>
  cp(from, to, { recursive: true, verbatimSymlinks: true })

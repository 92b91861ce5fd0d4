/**
 * Nodes of the newest release and of the present version in one cluster, which the release has made, under writes of clients of
 * both. Each node changes its version as an operator does it: stop, start the other program on the same files.
 */
import { existsSync, globSync } from 'node:fs'
import { appendFile, mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { openAdmin, peerIdOf } from '@cipherlog/cluster'
import * as present from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { errorCode } from '@cipherlog/core'
import { byForm } from '@cipherlog/testkit/long-form'
import { expect } from 'vitest'
import { cipherlog } from '../released/command.ts'
import { replaceGenesis, shortLogSettings } from '../released/genesis.ts'
import { newestRelease } from '../released/releases.ts'
import { unpackSoftware, type ReleasedSoftware } from '../released/software.ts'
import { Load } from './load.ts'
import { allPublished, caughtUp, expectCleanAudits, statusOf, waitForLeader } from './observe.ts'
import { passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'

export const everyone = [1, 2, 3] as const

/** Every order in which three nodes can be changed. */
export const orders: readonly (readonly number[])[] = everyone.flatMap((first) =>
  everyone
    .filter((node) => node !== first)
    .map((second) => [first, second, everyone.find((node) => node !== first && node !== second)!]),
)

const snapshotEveryLeaves = 300

export class MixedCluster {
  /** For files of the test. It has the program of the release. */
  readonly folder: string
  readonly released: ReleasedSoftware
  readonly #cluster: ProcessCluster
  /** Nodes that run the present version, or are about to. */
  readonly #upgraded: Set<number>
  readonly #load: Load
  #hasGroups = false

  private constructor(
    folder: string,
    released: ReleasedSoftware,
    cluster: ProcessCluster,
    upgraded: Set<number>,
    load: Load,
  ) {
    this.folder = folder
    this.released = released
    this.#cluster = cluster
    this.#upgraded = upgraded
    this.#load = load
  }

  /**
   * All nodes begin with the release; of four clients every other one uses its SDK.
   * @param shortLog - snapshots are taken often, and nothing of the log is kept beyond the newest.
   */
  static async start(seed: number, shortLog = false): Promise<MixedCluster> {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-mixed-'))
    let cluster: ProcessCluster | undefined
    try {
      const software = await unpackSoftware(newestRelease, folder)
      const upgraded = new Set<number>()
      cluster = await startProcesses({
        create: software.cluster.createCluster,
        prepare: async (nodes) => {
          if (!shortLog) return
          const { createGenesis } = software.operator
          await replaceGenesis(dirname(dirname(nodes[0]!.directory)), passphrase, {
            createGenesis,
            snapshotEveryLeaves,
          })
          for (const { configFile } of nodes) await appendFile(configFile, shortLogSettings)
        },
        startWith: ({ number }) => (upgraded.has(number) ? [] : software.startWith),
      })
      const sdkOf = (client: number) => (client % 2 === 0 ? software.client : present)
      const load = await Load.start(cluster, {
        seed,
        name: 'upgrade',
        clients: 4,
        pauseMs: shortLog ? 0 : byForm(150, 0),
        sdkOf,
      })
      await load.progress()
      return new MixedCluster(folder, software, cluster, upgraded, load)
    } catch (error) {
      await cluster?.close()
      await rm(folder, { recursive: true, force: true })
      throw error
    }
  }

  /** An operator's connection, with the present SDK. */
  get log(): present.Cipherlog {
    return this.#cluster.log
  }

  get processes(): ProcessCluster {
    return this.#cluster
  }

  get directory(): string {
    return this.#cluster.directory
  }

  /** Runs a command of the present version. */
  command<T>(...words: string[]): Promise<T> {
    return cipherlog<T>(words, { directory: this.#cluster.directory, passphrase })
  }

  /** Turns groups on, and gives each namespace of the load a group of its own. */
  async split(): Promise<void> {
    this.#hasGroups = true
    await this.command('cluster', 'groups', 'on', '--yes')
    const { group } = (await listGroups(this.log)).find(({ successors }) => successors.length === 0)!
    await this.command('cluster', 'groups', 'split', group, '--at', 'upgrade-registers')
    await this.#load.progress()
  }

  /** Upgrades a node or downgrades it while the others take writes, and then makes it the leader. */
  async change(node: number): Promise<void> {
    await this.#cluster.stop(node)
    await this.#load.progress(5)
    this.#switch(node)
    await this.#cluster.start(node)
    await caughtUp(this.#cluster, node)
    await this.#lead(node)
    await this.#load.progress(5)
  }

  /** Changes a node that comes back to a log which no longer holds what it has missed. */
  async changeAfterSnapshot(node: number): Promise<void> {
    const { logFile } = this.#cluster.nodes[node - 1]!
    const installed = async (): Promise<number> =>
      (await readFile(logFile, 'utf8')).split('a snapshot was installed').length - 1
    const before = await installed()
    await this.#cluster.stop(node)
    await this.#writeUntilCompacted()
    this.#switch(node)
    await this.#cluster.start(node)
    await caughtUp(this.#cluster, node, 90_000)
    expect(await installed()).toBeGreaterThan(before)
    const message = `the trail of node ${node}, which runs ${this.#upgraded.has(node) ? 'this version' : 'the release'}`
    await expect
      .poll(async () => (await statusOf(this.#cluster, node))?.trailFrom, { timeout: 90_000, message })
      .toBe(0)
    await this.#lead(node)
    await this.#load.progress(5)
  }

  /** A snapshot takes its time under load, so the number of writes does not show that the leader has dropped its entries. */
  async #writeUntilCompacted(): Promise<void> {
    const missed = this.#load.acknowledged + 1.5 * snapshotEveryLeaves
    await this.#load.progress(5)
    const admin = await openAdmin(this.#cluster.directory, this.#cluster.log)
    try {
      const { commitIndex } = await admin.status()
      while (this.#load.acknowledged < missed) await this.#load.progress(50)
      while ((await admin.status()).compactedIndex <= commitIndex) await this.#load.progress(50)
    } finally {
      admin.close()
    }
  }

  #switch(node: number): void {
    if (!this.#upgraded.delete(node)) this.#upgraded.add(node)
  }

  /**
   * Transfers leadership to a node. Retries, because a node that was just down or is busy may not take over in time.
   */
  async #lead(node: number): Promise<void> {
    const heir = await peerIdOf(this.#cluster.nodes[node - 1]!)
    const admin = await openAdmin(this.#cluster.directory, this.#cluster.log)
    const handOver = async (): Promise<string | undefined> => {
      if ((await waitForLeader(this.#cluster, everyone)) === node) return heir
      return admin.transferLeadership(heir).catch(errorCode)
    }
    try {
      await expect.poll(handOver, { interval: 200 }).toBe(heir)
    } finally {
      admin.close()
    }
  }

  /**
   * Ends the writes: each acknowledged one is in the log once, and all trails are valid and end in one root.
   * @param afterLoad - runs when the clients of the release have ended, before the nodes stop.
   */
  async finish(afterLoad?: () => Promise<void>): Promise<void> {
    await this.finishLoad()
    await afterLoad?.()
    await this.expectAudits()
  }

  /** Ends the clients, of which some use the release. Each acknowledged write must be in the log once. */
  finishLoad(): Promise<void> {
    return this.#load.finish()
  }

  /** Stops the nodes. */
  async expectAudits(): Promise<void> {
    if (!this.#hasGroups) {
      await allPublished(this.#cluster)
      return expect(new Set(await expectCleanAudits(this.#cluster)).size).toBe(1)
    }
    // A root log with groups grows as long as they do, so its trails need not end at the same leaf.
    await this.#cluster.stopNodes()
    const { nodes } = this.#cluster
    const groups = nodes.flatMap(({ trailDirectory }) =>
      globSync('*/trail', { cwd: join(trailDirectory, '../groups') }).map(dirname),
    )
    for (const [i, { trailDirectory }] of nodes.entries()) {
      // Only a node from which a group has moved away may have a gap.
      const gap = groups.every((group) => this.hasTrail(i + 1, group)) ? [] : ['--allow-missing-groups']
      expect(await this.command('audit', 'verify', trailDirectory, ...gap)).toMatchObject({ valid: true })
    }
  }

  /** Whether a node has a trail of this group. It keeps an outdated one for some seconds after the group has moved away. */
  hasTrail(node: number, group: string): boolean {
    return existsSync(join(this.#cluster.nodes[node - 1]!.trailDirectory, '../groups', group, 'trail'))
  }

  async close(): Promise<void> {
    await this.#load.close()
    await this.#cluster.close()
    await rm(this.folder, { recursive: true, force: true })
  }
}

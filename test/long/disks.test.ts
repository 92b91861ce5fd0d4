/** Promise 4 with a real disk that is full, while clients go on. */
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdir, open, rm, statfs, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { logTail, type NodeFiles } from '@cipherlog/cluster'
import { errorCode } from '@cipherlog/core'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { seed } from '@cipherlog/testkit/seed'
import { afterEach, describe, expect } from 'vitest'
import { canMount } from '../support/mounts.ts'
import { Load } from '../support/load.ts'
import { caughtUp, expectCleanAudits, transferLeadership, waitForLeader } from '../support/observe.ts'
import { createKv, startProcesses, type ProcessCluster } from '../integration/processes.ts'

const everyone = [1, 2, 3]

let cluster: ProcessCluster
let load: Load | undefined

describe('a full disk', () => {
  const victim = 2
  const mounted: string[] = []
  const run = (command: string, ...words: readonly string[]): void => {
    const { status, stderr } = spawnSync(command, words, { encoding: 'utf8' })
    if (status !== 0) throw new Error(`${command} ${words.join(' ')}: ${stderr}`)
  }
  /** Gives a node a small disk of its own. */
  const mount = async (node: NodeFiles): Promise<void> => {
    const folder = dataOf(node)
    await mkdir(folder)
    run('mount', '-t', 'tmpfs', '-o', 'size=192m,mode=700', 'tmpfs', folder)
    mounted.push(folder)
  }
  afterEach(async () => {
    await load?.close()
    load = undefined
    await cluster.stopNodes()
    // In the way of removing the cluster's folder.
    for (const folder of mounted.splice(0)) run('umount', '--lazy', folder)
    await cluster.close()
  })

  testUnless(needs('the right to mount', canMount))(
    'stops its node with a clear error if another program takes the last byte; the others continue, and the node catches up once space is freed (as root)',
    async () => {
      cluster = await startProcesses({
        prepare: (nodes) => mount(nodes[victim - 1]!),
      })
      load = await Load.start(cluster, { seed, name: 'full' })
      await load.progress()
      // A leader refuses writes before its disk is full, as the next test shows.
      if ((await waitForLeader(cluster, everyone)) === victim) await transferLeadership(cluster, 1)
      const filler = join(dataOf(cluster.nodes[victim - 1]!), 'filler')
      await fill(filler)
      const exited = cluster.exited(victim)
      // A node that happens to measure its disk before its next write waits instead.
      while ((await Promise.race([exited, sleep(10_000, 'waits')])) === 'waits') {
        await rm(filler)
        await caughtUp(cluster, victim)
        await fill(filler)
      }
      expect(await exited).toBe(70)
      const words = (await logTail(cluster.nodes[victim - 1]!)).join('\n')
      expect(words).toMatch(
        /ERR_STORAGE_FAILED: There is no space left for .+; free some on its disk, then start this node again\./,
      )
      await waitForLeader(
        cluster,
        everyone.filter((node) => node !== victim),
      )
      await load.progress(20)
      await rm(filler)
      await cluster.start(victim)
      await caughtUp(cluster, victim)
      await load.finish()
      await expectCleanAudits(cluster)
    },
  )

  testUnless(needs('the right to mount', canMount))(
    'blocks writes before space runs out, without stopping the node, and writes resume once space is freed (as root)',
    async () => {
      cluster = await startProcesses({ nodes: 1, prepare: ([node]) => mount(node!) })
      await createKv(cluster, 'orders')
      const orders = cluster.log.kv('orders')
      await orders.put('a', 1)
      const folder = dataOf(cluster.nodes[0]!)
      const { bsize, bavail } = await statfs(folder)
      const filler = join(folder, 'filler')
      await writeFile(filler, new Uint8Array(bsize * bavail - 2_000_000))
      await expect.poll(() => orders.put('b', 2).catch(errorCode)).toBe('ERR_DISK_FULL')
      expect((await orders.get('a'))?.value).toBe(1)
      const warnings = async () => (await cluster.log.status()).replicas[0]?.status?.warnings?.join()
      await expect.poll(warnings).toMatch(/the disk of this replica has \d MB left/)
      await rm(filler)
      await expect.poll(() => orders.put('c', 3).catch(errorCode)).toMatchObject({ verdict: 'applied' })
    },
  )

  testUnless(needs('the right to mount', canMount))(
    'of one node of three stops no upload; the node hands over, waits, starts again, and catches up on a larger disk (as root)',
    async () => {
      cluster = await startProcesses({ prepare: (nodes) => mount(nodes[victim - 1]!) })
      await createKv(cluster, 'scans')
      if ((await waitForLeader(cluster, everyone)) !== victim) await transferLeadership(cluster, victim)
      const files = cluster.log.files('scans')
      const bytes = new Uint8Array(randomBytes(5_000_000))
      for (let round = 0; round < 7; round++)
        await Promise.all([0, 1, 2, 3, 4, 5].map((at) => files.put(`${round}-${at}`, bytes)))
      const warnings = async () => (await cluster.log.status()).replicas.map(({ status }) => status?.warnings).join()
      await expect.poll(warnings, { timeout: 60_000 }).toMatch(/the disk of this replica has \d+ MB left/)
      await cluster.kill(victim)
      await cluster.start(victim)
      await files.delete('0-0')
      run('mount', '-o', 'remount,size=2g', dataOf(cluster.nodes[victim - 1]!))
      await caughtUp(cluster, victim, 120_000)
    },
    360_000,
  )

  for (const [logs, nodes] of [
    ['one log', 1],
    ['groups', 3],
  ] as const) {
    testUnless(needs('the right to mount', canMount))(
      `of a cluster with ${logs} takes uploads again after their files were deleted or erased (as root)`,
      async () => {
        cluster = await startProcesses({ nodes, prepare: async (all) => void (await Promise.all(all.map(mount))) })
        await createKv(cluster, 'scans')
        await cluster.operator.setRetention('scans', 0)
        if (nodes > 1) await cluster.operator.enableGroups()
        const files = cluster.log.files('scans')
        const bytes = new Uint8Array(randomBytes(6_000_000))
        const upload = (name: string) => files.put(name, bytes).then(() => 'stored', errorCode)
        for (const remove of ['delete', 'erase'] as const) {
          let count = 0
          let outcome: string | undefined
          while ((outcome = await upload(`${remove}-${count}`)) === 'stored') count++
          expect(outcome).toBe('ERR_DISK_FULL')
          for (let at = 0; at <= count; at++) await files[remove](`${remove}-${at}`)
          // No write helps: the nodes must free the space by themselves.
          const freeBytes = () => Promise.all(cluster.nodes.map((node) => freeBytesIn(dataOf(node))))
          await expect.poll(async () => Math.min(...(await freeBytes())), { timeout: 120_000 }).toBeGreaterThan(100e6)
          await expect.poll(() => upload('again')).toBe('stored')
        }
        expect((await files.get('again'))?.size).toBe(bytes.length)
        await expectCleanAudits(cluster)
      },
      360_000,
    )
  }

  const freeBytesIn = (folder: string): Promise<number> => statfs(folder).then(({ bsize, bavail }) => bsize * bavail)

  /** Takes every byte that is left, and whatever becomes free. */
  async function fill(file: string): Promise<void> {
    const handle = await open(file, 'w')
    try {
      for (let bytes = new Uint8Array(1 << 20); bytes.length > 0;) {
        try {
          await handle.write(bytes)
        } catch (error) {
          if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
          bytes = bytes.subarray(0, bytes.length >> 1)
        }
      }
    } finally {
      await handle.close()
    }
  }
  const dataOf = (node: NodeFiles): string => join(node.directory, 'data')
})

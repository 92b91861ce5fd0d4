/**
 * Five real nodes with groups of three carry transfers, an index and a watch through a merge, a move to a new node and a cancelled
 * move, each with a kill or a SIGSTOP halfway, and through a leader's full disk. Only the faults are ended from outside.
 */
import { execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { run } from '@cipherlog/cli'
import { createCluster, nodeFiles, peerIdOf, startNodes } from '@cipherlog/cluster'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { errorCode, toHex } from '@cipherlog/core'
import { rangeContains, routingKeyOf } from '@cipherlog/registry'
import { Prng } from '@cipherlog/testkit'
import { seed } from '@cipherlog/testkit/seed'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { expect, onTestFinished } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { passphrase } from '../integration/processes.ts'
import { canMount } from '../support/mounts.ts'

const random = new Prng(seed)
const patient = { timeout: 180_000, interval: 200 }
const owners = ['ada', 'bob', 'cem', 'dee']
const transient = /^ERR_(OUTCOME_UNKNOWN|UNAVAILABLE|TIMEOUT|TRANSACTION_CONFLICT|DISK_FULL)$/

/** Four nodes with small disks of their own. The fifth joins later. */
async function startCluster() {
  const folder = fs.mkdtempSync(join(tmpdir(), 'cipherlog-five-nodes-'))
  const directory = join(folder, 'cluster')
  const files = (node: number) => nodeFiles(directory, node)
  const pidOf = (node: number): number => Number(fs.readFileSync(files(node).pidFile, 'utf8'))
  async function attempt(...words: (string | number)[]) {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, XDG_CACHE_HOME: join(folder, 'cache') })
    return { code: await run(['--dir', directory, '--json', ...words.map(String)], io), out: io.out(), err: io.err() }
  }
  async function cipherlog(...words: (string | number)[]) {
    const { code, out, err } = await attempt(...words)
    expect(code, `${words.join(' ')}: ${out} ${err}`).toBe(0)
    return JSON.parse(out)
  }
  await createCluster(directory, { name: 'test.example', nodes: 4, passphrase, logN: 14 })
  const disks = [1, 2, 3, 4].map((node) => files(node).dataDirectory)
  const paused = new Set<number>()
  onTestFinished(async () => {
    for (const pid of paused) process.kill(pid, 'SIGCONT')
    await attempt('down')
    for (const disk of disks) execFileSync('umount', ['--lazy', disk])
    fs.rmSync(folder, { recursive: true })
  })
  for (const disk of disks) {
    fs.mkdirSync(disk, { recursive: true })
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=400m,mode=700', 'tmpfs', disk])
  }
  await cipherlog('up', '--detach')
  const open = () => Cipherlog.open(directory, { passphrase, memory: inMemory() })
  const observer = await open()
  onTestFinished(() => observer.close())
  const entryOf = async (namespace: string) =>
    (await observer.view.logs.renew()).entries.find(
      (entry) => entry.successors === undefined && rangeContains(entry, routingKeyOf(namespace)),
    )!
  const groupOf = async (namespace: string) => toHex((await entryOf(namespace)).group)
  async function numberOf(peerId: string) {
    for (let node = 1; ; node++) if ((await peerIdOf(files(node))) === peerId) return node
  }
  return {
    folder,
    files,
    pidOf,
    attempt,
    cipherlog,
    open,
    groupOf,
    async membersOf(namespace: string) {
      const { members } = (await entryOf(namespace)).members
      return (await Promise.all(members.map(({ peerId }) => numberOf(toHex(peerId))))).sort()
    },
    async leaderOf(namespace: string) {
      const group = await groupOf(namespace)
      let leaderId: string | undefined
      const ask = async () => (leaderId = (await listGroups(observer)).find((each) => each.group === group)!.leaderId)
      await expect.poll(ask, patient).toBeDefined()
      return numberOf(leaderId!)
    },
    hasOrder: async (namespace: string) => (await entryOf(namespace)).order !== undefined,
    /** @returns a function that ends the fault, as a service manager would. */
    strike(node: number, signal: 'SIGKILL' | 'SIGSTOP') {
      const pid = pidOf(node)
      process.kill(pid, signal)
      if (signal === 'SIGSTOP') paused.add(pid)
      return async () => {
        await sleep(random.between(2000, 6000))
        if (paused.delete(pid)) process.kill(pid, 'SIGCONT')
        else await startNodes([files(node)], { detached: true })
      }
    },
  }
}

/** Each owner moves one unit at a time from savings to an account, with an indexed order and an event. */
function startWork(log: Cipherlog) {
  const done = new Map(owners.map((owner) => [owner, 0]))
  const watched: string[] = []
  const [accounts, savings, orders] = [log.kv<number>('accounts'), log.kv<number>('savings'), log.kv('orders')]
  const transfer = (owner: string, id: string) =>
    log.transaction(async (tx) => {
      const [order, to, from] = await Promise.all([tx.get(orders, id), tx.get(accounts, owner), tx.get(savings, owner)])
      if (order !== undefined) return
      tx.put(savings, owner, (from?.value ?? 0) - 1)
      tx.put(accounts, owner, (to?.value ?? 0) + 1)
      tx.put(orders, id, { reference: id })
      tx.append(log.log('events', { partition: owner }), id)
    })
  let [isWorking, failure] = [true, undefined as unknown]
  const working = owners.map(async (owner) => {
    while (isWorking) {
      for (; ; await sleep(200)) {
        const error = await transfer(owner, `${owner} ${done.get(owner)}`).then(
          () => undefined,
          (each: unknown) => each,
        )
        if (error === undefined) break
        if (!transient.test(errorCode(error) ?? '')) return void (failure ??= error)
      }
      done.set(owner, done.get(owner)! + 1)
      await sleep(random.between(0, 1000))
    }
  })
  const stopping = new AbortController()
  onTestFinished(() => stopping.abort())
  void (async () => {
    for await (const entry of log.watch({ namespace: 'events', signal: stopping.signal }))
      if (entry.op === 'append' && entry.verdictName === 'applied') watched.push(entry.value as string)
  })().catch((error: unknown) => (failure ??= error))
  async function until(isReached: () => boolean) {
    await expect.poll(() => failure !== undefined || isReached(), patient).toBe(true)
    expect(failure).toBeUndefined()
  }
  return {
    /** Every owner makes a new transfer, and the watch shows it. */
    async goesOn() {
      const next = owners.map((owner) => `${owner} ${done.get(owner)! + 1}`)
      await until(() => next.every((id) => watched.includes(id)))
    },
    async check(fresh: Cipherlog) {
      isWorking = false
      await Promise.all(working)
      await until(() => owners.every((owner) => watched.includes(`${owner} ${done.get(owner)! - 1}`)))
      for (const [owner, count] of done) {
        const ids = Array.from({ length: count }, (_, n) => `${owner} ${n}`)
        expect(watched.filter((id) => id.startsWith(owner))).toEqual(ids)
        expect((await fresh.kv('accounts').get(owner))?.value).toBe(count)
        expect((await fresh.kv('savings').get(owner))?.value).toBe(-count)
        for (const id of ids) expect((await fresh.kv('orders').findOne('reference', id))?.name).toBe(id)
      }
    },
  }
}

testUnless(needs('the right to mount', canMount))(
  `five nodes keep their promises through interrupted changes and a full disk (seed ${seed})`,
  async () => {
    const cluster = await startCluster()
    const { attempt, cipherlog, groupOf, hasOrder, leaderOf, membersOf, strike } = cluster
    const groups = (...words: (string | number)[]) => cipherlog('cluster', 'groups', ...words)
    for (const name of ['accounts', 'orders', 'savings', 'vault'])
      await cipherlog('namespaces', 'create', name, '--machine', 'kv')
    await cipherlog('namespaces', 'create', 'events', '--machine', 'log')
    await cipherlog('indexes', 'create', 'orders', 'reference', '--field', 'reference', '--unique')
    await groups('on', '--yes')
    await groups('pause')
    await groups('split', await groupOf('savings'), '--at', 'savings')
    await groups('split', await groupOf('vault'), '--at', 'vault')
    for (const [namespace, node] of Object.entries({ accounts: 4, savings: 1, vault: 2 }))
      await groups('move', await groupOf(namespace), '--from', node)
    await groups('split', await groupOf('events'), '--at', 'events')
    await cipherlog('put', 'vault', 'idle', '"from here on"')
    await cipherlog('cluster', 'add')
    await using log = await cluster.open()
    const work = startWork(log)
    await work.goesOn()
    const signals = random.shuffle(['SIGKILL', 'SIGSTOP', random.pick(['SIGKILL', 'SIGSTOP'] as const)] as const)

    // The merge is ordered, and its groups still serve.
    const mergingLeader = await leaderOf(random.pick(['accounts', 'events']))
    const merge = groups('merge', await groupOf('accounts'))
    await expect.poll(() => hasOrder('accounts'), { ...patient, interval: 10 }).toBe(true)
    await Promise.all([merge, strike(mergingLeader, signals[0]!)()])
    expect(await groupOf('events')).toBe(await groupOf('accounts'))
    await work.goesOn()

    // The new node has begun to copy the group.
    const [moved, victim] = [await groupOf('accounts'), random.pick([5, await leaderOf('accounts')])]
    const move = groups('move', moved, '--from', 3, '--to', 5)
    const isCopying = () => fs.existsSync(join(cluster.files(5).dataDirectory, 'groups', moved))
    await expect.poll(isCopying, { ...patient, interval: 10 }).toBe(true)
    await Promise.all([move, strike(victim, signals[1]!)()])
    expect(await membersOf('accounts')).toEqual([1, 2, 5])
    await work.goesOn()

    // The coming node hangs while it copies, and the group's leader fails while the move is cancelled.
    const [kept, keptLeader] = [await groupOf('savings'), await leaderOf('savings')]
    const stuck = attempt('cluster', 'groups', 'move', kept, '--from', 2, '--to', 5)
    const copy = join(cluster.files(5).dataDirectory, 'groups', kept)
    await expect.poll(() => fs.existsSync(copy), { ...patient, interval: 5 }).toBe(true)
    const wake = strike(5, 'SIGSTOP')
    await Promise.all([
      groups('cancel', kept),
      sleep(random.between(0, 1500)).then(() => strike(keptLeader, signals[2]!)()),
    ])
    await wake()
    expect((await stuck).code).not.toBe(0)
    expect(await membersOf('savings')).toEqual([2, 3, 4])
    await expect.poll(() => fs.existsSync(join(copy, 'snapshots')), patient).toBe(false)
    await work.goesOn()

    // Another program takes nearly all of a leader's disk. The other members have room.
    const full = await leaderOf('savings')
    const [disk, pid] = [cluster.files(full).dataDirectory, cluster.pidOf(full)]
    const { bavail, bsize } = fs.statfsSync(disk)
    execFileSync('fallocate', ['-l', String(bavail * bsize - 8_000_000), join(disk, 'filler')])
    await expect.poll(async () => (await attempt('doctor')).out, patient).toContain('"disk-full"')
    await work.goesOn()
    for (let n = 0; n < 24; n++) await log.kv('savings').put('statement', new Uint8Array(500_000).fill(n))
    await work.goesOn()
    expect(process.kill(pid, 0)).toBe(true)
    fs.rmSync(join(disk, 'filler'))
    await work.goesOn()

    await using fresh = await cluster.open()
    await work.check(fresh)
    expect((await fresh.kv('vault').get('idle'))?.value).toBe('from here on')
    await cipherlog('indexes', 'check', 'orders')
    await cipherlog('cluster', 'status', '--wait')
    await cipherlog('cluster', 'losses')
    await expect.poll(async () => (await attempt('doctor')).out, patient).not.toContain('"critical"')
    const backup = join(cluster.folder, 'backup')
    await cipherlog('backup', backup)
    expect(await cipherlog('audit', 'verify', join(backup, 'trail'))).toMatchObject({ valid: true, complete: true })
    await cipherlog('down')
    for (const node of [1, 2, 3, 4, 5]) await cipherlog('node', 'fsck', node)
  },
  1_200_000,
)

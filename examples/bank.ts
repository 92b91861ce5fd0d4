/**
 * A bank whose accounts lie in four groups. A teller moves money between them while groups merge and split and nodes are
 * killed. After each of these the teller is killed too, in the middle of its transfers. The total never changes.
 *
 *     npx node examples/bank.ts
 */
import { fork } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Cipherlog, inMemory } from 'cipherlog'
import { listNodes, openAdmin } from 'cipherlog/cluster'
import { listGroups, Operator } from 'cipherlog/operator'
import { openOwnLog } from './own-log.ts'

const branches = ['east', 'north', 'south', 'west'] as const
const accounts = branches.flatMap((branch) => ['ada', 'bob', 'cy', 'dan', 'eve'].map((name) => ({ branch, name })))
type Account = (typeof accounts)[number]

function transfer(log: Cipherlog, from: Account, to: Account, amount: number) {
  const [debited, credited] = [log.kv<number>(from.branch), log.kv<number>(to.branch)]
  return log.transaction(async (tx) => {
    const [debit, credit] = await Promise.all([tx.get(debited, from.name), tx.get(credited, to.name)])
    if (debit!.value < amount) return
    tx.put(debited, from.name, debit!.value - amount)
    tx.put(credited, to.name, credit!.value + amount)
  })
}

async function total(log: Cipherlog): Promise<number> {
  const { value: reads } = await log.transaction((tx) =>
    Promise.all(accounts.map(({ branch, name }) => tx.get(log.kv<number>(branch), name))),
  )
  return reads.reduce((sum, read) => sum + read!.value, 0)
}

/** Makes three transfers at a time, and reports each, until it is killed. */
async function teller(): Promise<void> {
  process.on('disconnect', () => process.exit())
  const log = await Cipherlog.open()
  const work = async (): Promise<void> => {
    for (;;) {
      const from = randomInt(accounts.length)
      const to = (from + randomInt(1, accounts.length)) % accounts.length
      await transfer(log, accounts[from]!, accounts[to]!, randomInt(1, 100))
      process.send!('transferred')
      await sleep(randomInt(200))
    }
  }
  await Promise.all([work(), work(), work()])
}

/** The ids of the groups in the order of their ranges, once there are so many and each has a leader. */
async function groupsOnceThereAre(log: Cipherlog, count: number): Promise<Uint8Array[]> {
  for (; ; await sleep(250)) {
    const serving = (await listGroups(log)).filter(({ successors }) => successors.length === 0)
    if (serving.length !== count || serving.some(({ leaderId }) => leaderId === undefined)) continue
    return serving
      .sort((a, b) => Buffer.compare(a.from, b.from))
      .map(({ group }) => Uint8Array.from(Buffer.from(group, 'hex')))
  }
}

/** Orders a split or a merge, as `cipherlog cluster groups` does. */
async function reshape(
  log: Cipherlog,
  folder: string,
  count: number,
  order: (admin: Awaited<ReturnType<typeof openAdmin>>, groups: Uint8Array[]) => Promise<unknown>,
): Promise<void> {
  const groups = await groupsOnceThereAre(log, count)
  const admin = await openAdmin(folder, log)
  await order(admin, groups).finally(() => admin.close())
}

/** The first routing key of a namespace. */
const startOf = (namespace: string): Uint8Array => new TextEncoder().encode(`${namespace}\0`)

async function bank(): Promise<void> {
  await using own = await openOwnLog({ east: 'kv' }, undefined, 3)
  const { log, cipherlog, folder, passphrase } = own
  const operator = new Operator(log)
  const { suite, keyset } = log.view.current.registry.namespace('east')!
  for (const name of branches.slice(1)) await operator.createNamespace({ name, machine: 'kv', suite, keyset })
  await Promise.all(accounts.map(({ branch, name }) => log.kv(branch).put(name, 1000)))

  async function whileTransferring(what: string, disturb: () => Promise<unknown>): Promise<void> {
    const env = { ...process.env, CIPHERLOG_DIR: folder, CIPHERLOG_PASSPHRASE: passphrase }
    const child = fork(import.meta.filename, ['teller'], { env })
    const ended = once(child, 'exit')
    const transfers = async (count: number): Promise<void> => {
      for (let i = 0; i < count; i++) {
        await Promise.race([once(child, 'message'), ended])
        if (child.exitCode !== null) throw new Error('The teller has failed.')
      }
    }
    try {
      await transfers(3)
      await disturb()
      await transfers(6)
    } finally {
      child.kill('SIGKILL')
      await ended
    }
    console.log(`${what}: the total is ${await total(log)}`)
  }

  await whileTransferring('one log becomes four groups', async () => {
    await operator.enableGroups()
    await operator.setPlacement({ paused: true })
    for (const [i, branch] of branches.slice(1).entries()) {
      await reshape(log, folder, i + 1, (admin, groups) => admin.splitGroup(groups.at(-1)!, startOf(branch)))
    }
    await groupsOnceThereAre(log, 4)
  })
  await whileTransferring('a backup, a merge and a split', async () => {
    await cipherlog('backup', join(folder, 'backup'))
    await reshape(log, folder, 4, (admin, [east, north]) => admin.mergeGroups(east!, north!))
    await reshape(log, folder, 3, (admin, [both]) => admin.splitGroup(both!, startOf('north')))
    await groupsOnceThereAre(log, 4)
  })
  await whileTransferring('two nodes are killed in turn', async () => {
    for (const { pidFile, number } of (await listNodes(folder)).slice(0, 2)) {
      if (number > 1) await cipherlog('up', '--detach')
      process.kill(Number(await readFile(pidFile, 'utf8')), 'SIGKILL')
      await log.kv('east').put('visitor', 0)
    }
  })

  await cipherlog('down')
  await cipherlog('audit', 'verify', join(folder, 'nodes/3/data/trail'))
  console.log('the audit is valid')

  await cipherlog('restore', join(folder, 'backup'), '--nodes', '1')
  await cipherlog('up', '--detach')
  // The folder remembers later checkpoints, and would report the transfers that the restore has lost.
  const restored = await Cipherlog.open(folder, { passphrase, memory: inMemory() })
  console.log(`the backup is restored: the total is ${await total(restored).finally(() => restored.close())}`)
}

await (process.argv[2] === 'teller' ? teller() : bank())

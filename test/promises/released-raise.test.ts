/**
 * Promise to those who upgrade: a cluster of the newest release, with groups, an index and a continuous backup, is upgraded and gets
 * the newest rules under load. The programs of that release work until the raise, and fail loudly after it.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { AuditReport } from '@cipherlog/audit'
import { Cipherlog } from '@cipherlog/client'
import { peerIdOf } from '@cipherlog/cluster'
import { rulesVersionMax } from '@cipherlog/registry'
import { seed } from '@cipherlog/testkit/seed'
import { expect, onTestFinished, test } from 'vitest'
import { passphrase } from '../integration/processes.ts'
import { cipherlog } from '../released/command.ts'
import { newestRelease } from '../released/releases.ts'
import { Load } from '../support/load.ts'
import { MixedCluster } from '../support/mixed-cluster.ts'

const present = join(import.meta.dirname, '../../node_modules/.bin/cipherlog')

/** Starts a program of either version as a process. `ended` has its exit code. */
function start(program: string, { directory }: MixedCluster, ...words: string[]) {
  const env = { ...process.env, CIPHERLOG_DIR: directory, CIPHERLOG_PASSPHRASE: passphrase }
  const child = spawn(process.execPath, [program, ...words], { env, stdio: ['ignore', 'pipe', 'pipe'] })
  onTestFinished(() => void child.kill('SIGKILL'))
  let said = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (piece) => (said += String(piece)))
  return { child, said: () => said, ended: once(child, 'close').then(([code]) => code as number) }
}

async function stop({ child, ended, said }: ReturnType<typeof start>): Promise<void> {
  child.kill('SIGTERM')
  expect(await ended, said()).toBe(0)
}

/** Transactions across two groups add indexed people and count them. They contend, so some are rejected or aborted. */
class SignUps {
  /** The acknowledged ones. */
  readonly names: string[] = []
  readonly #lanes: Promise<unknown>
  #isRunning = true

  constructor(logs: readonly Cipherlog[]) {
    this.#lanes = Promise.all(logs.map((log, lane) => this.#run(log, lane))).catch((error: unknown) => error)
  }

  async #run(log: Cipherlog, lane: number): Promise<void> {
    const [people, totals] = [log.kv('people'), log.kv<number>('upgrade-registers')]
    for (let count = 0; this.#isRunning; count++) {
      const name = `person ${lane}.${count}`
      const signUp = log.transaction(async (tx) => {
        tx.put(totals, 'people', ((await tx.get(totals, 'people'))?.value ?? 0) + 1)
        tx.put(people, name, { mail: `${name}@example.org` })
      })
      await signUp.then(() => this.names.push(name)).catch(unlessPassing)
      await sleep(100)
    }
  }

  async progress(): Promise<void> {
    const { length } = this.names
    await expect.poll(() => this.names.length).toBeGreaterThan(length + 5)
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    const outcome = await this.#lanes
    if (outcome instanceof Error) throw outcome
  }
}

function unlessPassing(error: unknown): void {
  if (!/^ERR_(UNAVAILABLE|TIMEOUT|OUTCOME_UNKNOWN|CONFLICT)$/.test(codeOf(error))) throw error
}

/** The errors of the release are no instances of the present classes. */
const codeOf = (error: unknown): string => (error as { code?: string }).code ?? String(error)

/** Each acknowledged person is there and indexed, and no transaction is torn. */
async function expectPeople(log: Cipherlog, names: readonly string[]): Promise<void> {
  const people = log.kv('people')
  const listed: string[] = []
  for await (const { name } of people.list()) listed.push(name)
  expect(names.filter((name) => !listed.includes(name))).toEqual([])
  expect((await log.kv('upgrade-registers').get('people'))?.value).toBe(listed.length)
  for (const name of [names[0]!, names.at(-1)!])
    expect((await people.findOne('mail', `${name}@example.org`))?.name).toBe(name)
}

/** Restores a backup in a copy of the stopped cluster's folder. @returns the rules of the result, and what the restore has said. */
async function restoreCopy(cluster: MixedCluster, backup: string, names: readonly string[]) {
  const directory = `${backup}.restored`
  await cp(cluster.directory, directory, { recursive: true })
  const command = <T>(...words: string[]) => cipherlog<T>(words, { directory, passphrase })
  const said = JSON.stringify(await command('restore', backup, '--nodes', '1', '--yes'))
  // The client accepts the loss of what it has seen since the backup.
  for (const name of ['me', 'application']) await rm(join(directory, `${name}.memory`), { force: true })
  await command('up', '--detach')
  try {
    await using log = await Cipherlog.open(directory, { passphrase })
    await expectPeople(log, names)
    await log.kv('people').put('later', { mail: 'later@example.org' })
    return { said, rulesVersion: log.view.current.registry.rulesVersion }
  } finally {
    await command('down')
  }
}

test(`a cluster of ${newestRelease.version} is upgraded and raised to rules ${rulesVersionMax} under load (seed ${seed})`, async () => {
  const cluster = await MixedCluster.start(seed)
  onTestFinished(() => cluster.close())
  const { directory, folder, released, processes } = cluster
  const [followed, forgotten, before, after] = ['followed', 'forgotten', 'before', 'after'].map((name) =>
    join(folder, name),
  ) as [string, string, string, string]
  async function oldSucceeds(...words: string[]): Promise<void> {
    const { ended, said } = start(released.command, cluster, ...words)
    expect(await ended, said()).toBe(0)
  }
  async function oldFails(code: string, ...words: string[]): Promise<void> {
    const { ended, said } = start(released.command, cluster, ...words)
    expect([await ended, said()]).toEqual([1, expect.stringContaining(code)])
  }
  const raise = () => cluster.command('cluster', 'rules', String(rulesVersionMax), '--yes')

  // Everything runs the release.
  await oldSucceeds('namespaces', 'create', 'people', '--machine', 'kv')
  await oldSucceeds('indexes', 'create', 'people', 'mail', '--field', 'mail', '--unique', '--lock-out-writers')
  await cluster.split()
  const oldFollower = start(released.command, cluster, 'backup', followed, '--follow')
  const load = await Load.start(processes, { seed, name: 'raise', clients: 2, pauseMs: 100 })
  onTestFinished(() => load.close())
  await using first = await Cipherlog.open(directory, { passphrase })
  await using second = await Cipherlog.open(directory, { passphrase })
  const signUps = new SignUps([first, second])
  await signUps.progress()

  // Its last voter blocks the raise, whether the command or the SDK asks for it.
  for (const node of [1, 2]) await cluster.change(node)
  const refusal = await raise().catch(String)
  expect(refusal).toContain('ERR_RULES_UNSUPPORTED')
  const named = await Promise.all(
    processes.nodes.map(async (node) => String(refusal).includes((await peerIdOf(node)).slice(0, 8))),
  )
  expect(named).toEqual([false, false, true])
  const setRules = processes.operator.submit({ type: 'setRules', rulesVersion: rulesVersionMax })
  expect(await setRules.catch(codeOf)).toBe('ERR_RULES_UNSUPPORTED')
  await cluster.change(3)

  // Its clients, backups and auditors still work.
  const namesBefore = [...signUps.names]
  await oldSucceeds('backup', before)
  await oldSucceeds('audit', 'verify', before)
  await using oldClient = await released.client.Cipherlog.open(directory, { passphrase })
  const oldLines = oldClient.log('upgrade-lines')
  const saveReceipt = async (name: string) => {
    const receipt = await (await first.log('upgrade-lines').append(name)).receipt({ published: true })
    await writeFile(join(folder, name), receipt.bytes)
    return join(folder, name)
  }
  await cluster.finishLoad()
  const olderReceipt = await saveReceipt('older receipt')
  await oldLines.append('before the raise')
  await stop(oldFollower)
  await cp(followed, forgotten, { recursive: true })
  const follower = start(present, cluster, 'backup', followed, '--follow')
  const forgottenFollower = start(released.command, cluster, 'backup', forgotten, '--follow')
  const timeOf = async (path: string) => JSON.parse(await readFile(join(path, 'backup.json'), 'utf8')).time as number
  const now = Date.now()
  for (const path of [followed, forgotten]) await expect.poll(() => timeOf(path)).toBeGreaterThan(now)

  expect(await raise()).toMatchObject({ rulesVersion: rulesVersionMax, raised: true })
  await Promise.all([load.progress(), signUps.progress()])

  // They fail now, and say so. A client may get one more write through before it notices the event.
  const appendOld = () => oldLines.append('after the raise').then(() => 'applied', codeOf)
  await expect.poll(appendOld).toBe('ERR_KEY_UNPROVEN')
  expect(await oldClient.kv('people').get(namesBefore[0]!).catch(codeOf)).toBe('ERR_KEY_UNPROVEN')
  const namesAfter = [...signUps.names]
  await cluster.command('backup', after)
  await oldFails('ERR_RULES_UNKNOWN', 'audit', 'verify', after)
  await oldSucceeds('receipt', 'verify', olderReceipt)
  await oldFails('ERR_DECODE_VALUE', 'receipt', 'verify', await saveReceipt('newer receipt'))

  // A continuous backup that still runs falls behind with warnings, and cannot start again. This version continues its folder.
  await expect.poll(forgottenFollower.said).toMatch(/data that is not valid[^]*seconds behind/)
  await stop(forgottenFollower)
  await oldFails('ERR_KEY_UNPROVEN', 'backup', forgotten, '--follow', '--once')
  await cluster.command('backup', forgotten, '--follow', '--once')
  await cluster.command('backup', 'test', forgotten)

  await processes.stop(3)
  const oldNode = start(released.startWith.at(-1)!, cluster, 'run', '--config', processes.nodes[2]!.configFile)
  expect([await oldNode.ended, oldNode.said()]).toEqual([70, expect.stringContaining('ERR_RULES_UNKNOWN')])
  await processes.start(3)

  // Nothing that was acknowledged is lost, in the cluster or in a backup.
  await signUps.stop()
  await load.finish()
  await expectPeople(first, signUps.names)
  await stop(follower)
  expect(follower.said()).not.toMatch(/lack|not whole|not valid/)
  await cluster.command('backup', followed, '--follow', '--once')
  await cluster.expectAudits()
  const { groups = [] } = await cluster.command<AuditReport>('audit', 'verify', after)
  expect(groups.some(({ verdicts }) => 'changed' in verdicts || 'locked' in verdicts)).toBe(true)
  expect(await restoreCopy(cluster, before, namesBefore)).toMatchObject({
    rulesVersion: 7,
    said: expect.stringContaining('The rules were raised from 7'),
  })
  expect(await restoreCopy(cluster, after, namesAfter)).toMatchObject({ rulesVersion: rulesVersionMax })
  expect(await restoreCopy(cluster, followed, signUps.names)).toMatchObject({ rulesVersion: rulesVersionMax })
}, 1_200_000)

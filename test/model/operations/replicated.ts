/**
 * Instances of an application's replicated machine. Each has the list of all commands, and repeats every answer that was given,
 * whatever happens to the cluster and whichever version is deployed.
 */
import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import type { Cipherlog, CommandFacts, Dial, ListedFile, Replicated } from '@cipherlog/client'
import { errorCode, toHex } from '@cipherlog/core'
import { partitionedAppendsSince, partitionErasuresSince } from '@cipherlog/registry'
import { nodeDial } from '../../../packages/client/src/node/node-connection.ts'
import { failureOf, lyingStreams, streamLies, type StreamLie } from '../../support/dishonest/streams.ts'
import type { StoredMachine } from '../model.ts'
import type { Scene } from '../scene.ts'
import { sleep } from '../world/sleep.ts'
import { backUp, restore, stopAll } from './backups.ts'
import { cluster, groupsOn, rulesOf } from './cluster.ts'
import { erased, erasing } from './erasing.ts'
import { hourMs, oneOf, operation, skipped } from './operation.ts'

export interface RunningInstance {
  readonly log: Cipherlog
  readonly machine: Replicated<string[], number, string>
}

/** The second keeps its commands for an hour, and a step gives the third a retention time. */
const namespaces = ['plans', 'queue', 'tasks'] as const
const [lasting, brief, shortened] = namespaces
const [partition, snapshots] = ['hall', 'snapshots']
/** Every version keeps its idempotency keys for longer. */
const answerHoursMax = 7 * 24
/** Each keeps a new version from starting. */
const faults = {
  'forgets its own snapshots': (version: number) => ({
    load: (data: unknown, of: number) => (of < version ? (data as string[]) : undefined),
  }),
  'cannot be stored': () => ({ load: (data: unknown) => [...(data as string[]), /seat/ as unknown as string] }),
  'throws in load': () => ({ load: (): string[] => assert.fail('a faulty load') }),
}
const every = 4
const kills = oneOf(false, false, true)
const loses = oneOf(false, false, false, false, false, true)
const lie = oneOf(...(Object.keys(streamLies) as StreamLie[]))

const deployment = {
  namespace: oneOf(lasting, ...namespaces),
  old: oneOf('closed', 'running', 'killed'),
  fault: oneOf(undefined, undefined, ...(Object.keys(faults) as (keyof typeof faults)[])),
  replays: oneOf(undefined, undefined, true),
  chooses: oneOf(undefined, true),
}

const correction = {
  fault: oneOf('throws', 'spoils the state', 'differs between instances'),
  old: oneOf('closed', 'killed'),
  loads: oneOf(undefined, true),
}

export const replicated = {
  /** Two instances, which run beside all later steps, propose at once. One then repeats the command of the other. */
  propose: operation('alone', 8, { kills, loses }, async (scene, { kills, loses }) => {
    if (!(await hasMachines(scene))) return skipped
    if (loses) await loseCommandsOfSnapshot(scene)
    const { instances } = scene.kept
    while (instances.length < 2) instances.push(await start(scene, lasting))
    const numbers = [scene.next(), scene.next()]
    const propose = (by: number, n: number) => instances[by]!.machine.propose(n, { idempotencyKey: `key-${n}` })
    const results = await Promise.all(numbers.map((n, by) => propose(by, n)))
    const order = parseInt(results[0]!) < parseInt(results[1]!) ? [0, 1] : [1, 0]
    for (const by of order) noteAnswer(scene, lasting, numbers[by]!, results[by]!)
    if (kills) await scene.cluster.close([instances[0]!.log])
    assert.equal(await propose(1, numbers[0]!), results[0], 'the result of a repeated proposal')
    if (kills) instances.shift()
    for (const each of instances) await checkState(scene, lasting, each)
  }),

  /** The clock may jump past the retention after this step, so a killed instance is started again at once. */
  proposeBriefly: operation('alone', 4, { kills }, async (scene, { kills }) => {
    if (!(await hasMachines(scene))) return skipped
    const instance = await start(scene, brief)
    await proposeNext(scene, brief, instance)
    if (kills) await scene.cluster.close([instance.log])
    await end(scene, brief, kills ? await start(scene, brief) : instance)
  }),

  /** A tenant with a machine of its own leaves. The other steps show that the remaining machines keep their snapshots. */
  eraseMachine: operation('alone', 2, { kills }, async (scene, { kills }) => {
    if ((await rulesOf(scene)) < partitionErasuresSince || !(await hasMachines(scene))) return skipped
    const [log, tenant] = [await open(scene), `leaver-${scene.next()}`]
    const records = log.log<number>(lasting, { partition: tenant })
    const place = { partition: `replicate/${lasting}/${await records.partitionId()}` }
    const machine = await records.replicate({ version: 1, initial: () => [], apply: applyRule }, { snapshots, every })
    await machine.propose(scene.next())
    if (!kills) await machine.close()
    await scene.cluster.close([log])
    const admin = await scene.handle('admin')
    const stored = () => Array.fromAsync(admin.files(snapshots, place).list({ confirmed: true }))
    assert.notDeepEqual(await stored(), [], 'a machine has no snapshot')
    const target = { partition: tenant, namespaces: [lasting, snapshots] }
    erased(scene, target, await admin.erasePartition(tenant, { namespaces: target.namespaces }))
    assert.deepEqual(await stored(), [], 'the snapshots of an erased tenant')
  }),

  /** A new version changes the rule of the machine. A faulty build of it may come first, and must change nothing. */
  deploy: operation('alone', 6, deployment, async (scene, { namespace, old, fault, replays, chooses }) => {
    if (!(await hasMachines(scene))) return skipped
    const model = modelOf(scene, namespace)
    const running = [await start(scene, namespace), ...(namespace === lasting ? scene.kept.instances.splice(0) : [])]
    await proposeNext(scene, namespace, running[0]!)
    const release = { version: model.release.version + 1, loads: namespace !== lasting || replays !== true, chooses }
    const log = await open(scene)
    if (fault !== undefined) {
      const faulty = replicate(scene, log, namespace, release, faults[fault](release.version))
      await assert.rejects(faulty, { code: 'ERR_MACHINE_STOPPED' })
      running.push(await start(scene, namespace))
      for (const each of running) await proposeNext(scene, namespace, each)
    }
    if (old === 'closed') for (const each of running) await end(scene, namespace, each)
    if (old === 'killed') await scene.cluster.close(running.map((each) => each.log))
    let applied = 0
    const apply: typeof applyRule = (state, command, facts) => (applied++, applyRule(state, command, facts))
    const instance = { log, machine: await replicate(scene, log, namespace, release, { apply }) }
    model.release = release
    if (old === 'closed' && release.loads) assert.equal(applied, 0, 'the commands that are applied again after a close')
    for (const { machine } of old === 'running' ? running : []) {
      await assert.rejects(machine.read(String), (error: { details: { version?: number } }) => {
        return error.details.version === release.version
      })
    }
    await scene.cluster.close(running.map((each) => each.log))
    await checkAnswers(scene, namespace, instance)
    await proposeNext(scene, namespace, instance)
    if (namespace === lasting) scene.kept.instances.push(instance)
    else await end(scene, namespace, instance)
  }),

  /** A version with a faulty `apply` starts and takes a command. A higher one replays the log, and ignores the faulty snapshot. */
  correctMachine: operation('alone', 3, correction, async (scene, { fault, old, loads }) => {
    if (!(await hasMachines(scene))) return skipped
    await endInstances(scene)
    const [model, n] = [modelOf(scene, lasting), scene.next()]
    const faulty = { ...model.release, version: model.release.version + 1 }
    const startFaulty = async (mark: string): Promise<RunningInstance> => {
      const apply: typeof applyRule = (state, command, facts) => {
        if (command !== n) return applyRule(state, command, facts)
        assert.notEqual(fault, 'throws')
        state.push(fault === 'spoils the state' ? 'wrong' : mark)
        return 'wrong'
      }
      const log = await open(scene)
      return { log, machine: await replicate(scene, log, lasting, faulty, { apply }) }
    }
    const [first, second] = [await startFaulty('first'), await startFaulty('second')]
    const propose = ({ machine }: RunningInstance) => machine.propose(n, { idempotencyKey: `key-${n}` })
    if (fault === 'throws') await assert.rejects(propose(first), { code: 'ERR_OUTCOME_UNKNOWN' })
    else assert.equal(await propose(first), 'wrong')
    if (fault === 'throws') await assert.rejects(second.machine.read(String), { code: 'ERR_MACHINE_STOPPED' })
    else if (old === 'closed') {
      // An instance that has not applied the command yet has nothing to compare when it closes.
      await second.machine.read(String)
      // Either instance may report first, and only the other one then diverges.
      const closed = await Promise.allSettled([first, second].map(({ machine }) => machine.close()))
      const codes = closed.flatMap((each) => (each.status === 'rejected' ? [errorCode(each.reason)] : []))
      assert.deepEqual(codes, fault === 'spoils the state' ? [] : ['ERR_DIVERGED'], 'the errors of close')
    }
    await scene.cluster.close([first.log, second.log])
    const release = { ...faulty, version: faulty.version + 1, loads: false }
    const load = (data: unknown, of: number) => (of === release.version ? (data as string[]) : undefined)
    const log = await open(scene)
    const instance = { log, machine: await replicate(scene, log, lasting, release, loads === true ? { load } : {}) }
    model.release = faulty
    noteAnswer(scene, lasting, n, await propose(instance))
    model.release = release
    await checkAnswers(scene, lasting, instance)
    await proposeNext(scene, lasting, instance)
    scene.kept.instances.push(instance)
  }),

  /** An operator sets a retention time while a machine is closed, and the nodes drop its commands. */
  keepMachine: operation('alone', 2, {}, async (scene) => {
    if (!(await hasMachines(scene))) return skipped
    const instance = await start(scene, shortened)
    await proposeNext(scene, shortened, instance)
    await end(scene, shortened, instance)
    const { retention } = (await (await scene.handle('admin')).view.refresh()).registry.namespace(shortened)!
    const keep = (...flags: string[]) => scene.cluster.command('namespaces', 'keep', shortened, '1h', ...flags)
    if (retention?.keepMs === undefined) await assert.rejects(keep(), /replicates a machine.*--yes/s)
    await keep('--yes')
    await cluster.wait.run(scene, { hours: 2 })
    // Replicas drop nothing from a log as short as this one until it has ended.
    if ((await groupsOn(scene)) === skipped) await cluster.split.run(scene, { at: 'stock', group: 0 })
    await sleep(10_000)
    await checkMachine(scene, shortened)
  }),

  /** A record with a subject stops every instance, before and after its erasure, until they all skip it. */
  stopMachine: operation('alone', 2, {}, async (scene) => {
    if (!(await hasMachines(scene))) return skipped
    await endInstances(scene)
    const { log, machine } = await start(scene, lasting)
    const { position } = await log.log(lasting, { partition }).append(['propose', '', 0], { subject: 'bob' })
    const stopped = (error: { code: string; details: { position: string } }) =>
      error.code === 'ERR_MACHINE_STOPPED' && error.details.position === position
    await assert.rejects(machine.read(String), stopped)
    await erasing.eraseSubject.run(scene, { by: 'admin', subject: 'bob' })
    await assert.rejects(replicate(scene, log, lasting), stopped)
    modelOf(scene, lasting).skip.push(position)
    await end(scene, lasting, { log, machine: await replicate(scene, log, lasting) })
  }),

  /** An instance gets the true state from another replica. If the faulty one is the only one, the start fails. */
  lieToMachine: operation('alone', 3, { lie }, async (scene, { lie }) => {
    if (!(await hasMachines(scene))) return skipped
    const logs = await (await scene.handle('admin')).view.logs.newestOf(lasting)
    let lies = 0
    const log = await scene.cluster.open(
      undefined,
      lyingStreams(lie, 'one', () => lies++),
    )
    try {
      await end(scene, lasting, { log, machine: await replicate(scene, log, lasting) })
    } catch (error) {
      if (logs.every(({ view }) => view.signers.members.length > 1)) throw error
      assert.match(String((error as { code?: string }).code), failureOf(lie), String(error))
      await scene.cluster.close([log])
    }
    assert.ok(lies > 0, 'the replica has not lied')
  }),
}

export async function endInstances(scene: Scene): Promise<void> {
  for (const each of scene.kept.instances.splice(0)) await end(scene, lasting, each)
}

/** A new instance of each machine has all commands. */
export async function checkMachines(scene: Scene): Promise<void> {
  for (const namespace of scene.model.stored.replicated?.keys() ?? []) await checkMachine(scene, namespace)
}

async function checkMachine(scene: Scene, namespace: string): Promise<void> {
  const instance = await start(scene, namespace)
  await checkAnswers(scene, namespace, instance)
  await end(scene, namespace, instance)
}

/** Leaves a snapshot whose commands a restore has lost, as the restore of a single group can. */
async function loseCommandsOfSnapshot(scene: Scene): Promise<void> {
  await endInstances(scene)
  await backUp(scene)
  const instance = await start(scene, lasting)
  for (let i = 0; i < every; i++) await proposeNext(scene, lasting, instance)
  const place = { partition: `replicate/${lasting}/${await instance.log.log(lasting, { partition }).partitionId()}` }
  await end(scene, lasting, instance)
  const copies = new Array<readonly [ListedFile, Buffer]>()
  const files = async () => (await scene.handle('admin')).files(snapshots, place)
  for await (const file of (await files()).list()) copies.push([file, await buffer(file.stream())])
  assert.ok(copies.length > 0, 'a machine has no snapshot')
  await stopAll(scene)
  await restore(scene)
  for (const [{ name, meta }, bytes] of copies) await (await files()).put(name, bytes, { meta: meta as never })
}

const modelOf = ({ model }: Scene, namespace: string) => model.stored.replicated!.get(namespace)!

function applyRule(state: string[], n: number, { version }: CommandFacts): string {
  return `${state.push(`${n} under ${version}`)} under ${version}`
}

function replicate(
  scene: Scene,
  log: Cipherlog,
  namespace: string,
  { version, loads, chooses }: StoredMachine['release'] = modelOf(scene, namespace).release,
  changes: object = {},
) {
  const machine = {
    version,
    initial: (): string[] => [],
    apply: applyRule,
    skip: modelOf(scene, namespace).skip,
    ...(loads === true && { load: (data: unknown) => data as string[] }),
    ...(chooses === true && ({ hashVersion: 2, keyLifeMs: 30 * 24 * hourMs } as const)),
    ...changes,
  }
  return log.log<number>(namespace, { partition }).replicate(machine, { snapshots, every })
}

/** Opens a handle that writes in the background, so it stays off the wire on which other steps await their own bundles. */
export function open(scene: Scene): Promise<Cipherlog> {
  const dial: Dial = (...args) => nodeDial({ kind: 'pinned' })(...args)
  return scene.cluster.open(undefined, dial)
}

async function start(scene: Scene, namespace: string): Promise<RunningInstance> {
  const log = await open(scene)
  return { log, machine: await replicate(scene, log, namespace) }
}

async function proposeNext(scene: Scene, namespace: string, { machine }: RunningInstance): Promise<void> {
  const n = scene.next()
  noteAnswer(scene, namespace, n, await machine.propose(n, { idempotencyKey: `key-${n}` }))
}

function noteAnswer(scene: Scene, namespace: string, n: number, result: string): void {
  const { commands, answers, release } = modelOf(scene, namespace)
  const length = commands.push(`${n} under ${release.version}`)
  assert.equal(result, `${length} under ${release.version}`, 'the result of a proposal')
  answers.set(n, { result, hour: scene.model.hour })
}

async function checkAnswers(scene: Scene, namespace: string, instance: RunningInstance): Promise<void> {
  const recent = [...modelOf(scene, namespace).answers].filter(
    ([, { hour }]) => scene.model.hour - hour < answerHoursMax,
  )
  const repeated = await Promise.all(recent.map(([n]) => instance.machine.propose(n, { idempotencyKey: `key-${n}` })))
  assert.deepEqual(
    repeated,
    recent.map(([, { result }]) => result),
    'the results of repeated proposals',
  )
  await checkState(scene, namespace, instance)
}

async function checkState(scene: Scene, namespace: string, { machine }: RunningInstance): Promise<void> {
  assert.deepEqual(await machine.read((state) => state), modelOf(scene, namespace).commands, 'the state of an instance')
}

async function end(scene: Scene, namespace: string, instance: RunningInstance): Promise<void> {
  await checkState(scene, namespace, instance)
  await instance.machine.close()
  await scene.cluster.close([instance.log])
}

/** Creates the namespaces if the rules allow machines. */
async function hasMachines(scene: Scene): Promise<boolean> {
  if (scene.model.stored.replicated !== undefined) return true
  const { registry } = await (await scene.handle('admin')).view.refresh()
  if (registry.rulesVersion < partitionedAppendsSince) return false
  const keyset = ['--keyset', toHex(registry.namespace('people')!.keyset), '--yes']
  const create = (...words: string[]) => scene.cluster.command('namespaces', 'create', ...words, ...keyset)
  await create(lasting, '--machine', 'log')
  await create(shortened, '--machine', 'log')
  await create(brief, '--machine', 'log', '--keep', '1h')
  await create(snapshots, '--machine', 'kv', '--keep', 'newest')
  scene.model.stored.replicated = new Map(
    namespaces.map((name) => [name, { commands: [], skip: [], answers: new Map(), release: { version: 1 } }]),
  )
  return true
}

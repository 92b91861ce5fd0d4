/** Plays one scenario against a new cluster, and then makes the final checks. */
import { AssertionError } from 'node:assert'
import { mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { finalChecks } from './final-checks.ts'
import { takeSnapshots, untilHistoryIsWhole } from './operations/bases.ts'
import { operations } from './operations/index.ts'
import { takeReturnedValues } from './operations/lost-values.ts'
import { codeOf, skipped } from './operations/operation.ts'
import type { Shelf } from './recovery/shelf.ts'
import { recordMoment, recoverySteps } from './recovery/steps.ts'
import type { Scenario, Step } from './scenario.ts'
import { Scene } from './scene.ts'
import { Cluster, copyTemplate } from './world/cluster.ts'
import type { Host } from './world/hosts.ts'
import { sleep } from './world/sleep.ts'
import { useSmallCaches } from './world/small-caches.ts'
import { useSmallLists } from './world/stand-in-lists.ts'

export interface Failure {
  /** The operation or final check. */
  readonly at: string
  /** Number of the steps that had begun. */
  readonly steps: number
  /** Equal for failures of one kind, so that shrinking keeps the same failure. */
  readonly kind: string
  readonly message: string
}

export interface Played {
  /** Empty if everything held. */
  readonly failures: readonly Failure[]
  /** The operations of the steps that were not skipped, in their order. */
  readonly taken: readonly string[]
  readonly fastRestores: Scene['fastRestores']
  readonly reached: Shelf['reached']
  /** Whether the cluster had groups at any time. */
  readonly hadGroups: boolean
  /** The processor time of this process, without the making of the first cluster. */
  readonly cpuMs: number
}

export interface PlayOptions {
  /** Names of final checks to leave out, in order to look past a known fault. */
  readonly without: readonly string[]
  /** Prints each step and the logs of nodes on virtual time, and keeps the files of the run. */
  readonly verbose: boolean
  /** The command `cipherlog` of a release, which must also accept the trails at the end. */
  readonly auditor?: string | undefined
}

/** A step that takes longer counts as hanging. */
const stepMsMax = 12 * 60_000
/** Operations during which the clock jumps by more than that. */
const clockJumps = new Set(['wait', 'openPoll', 'mistake', 'keepMachine', 'quietDays'])
/** Operations that take nodes or their files away, which the manual forbids while history is missing. */
const needWholeHistory = new Set([
  'replaceNode',
  'removeNode',
  'deleteFormer',
  'restoreGroup',
  'rescue',
  'rotTrails',
  'zeroBlocks',
  'loseValue',
])

/** A read or a final check that fails changes nothing, so the run continues after it. */
export async function play(host: Host, scratch: string, scenario: Scenario, options: PlayOptions): Promise<Played> {
  const folder = mkdtempSync(join(scratch, 'run-'))
  const { promise: failed, reject: fail } = Promise.withResolvers<never>()
  // The next step reports a failure that comes between two steps.
  failed.catch(() => undefined)
  await copyTemplate(host, scratch, scenario, join(folder, 'cluster'))
  const cpuBefore = process.cpuUsage()
  useSmallCaches(scenario.smallCaches === true)
  useSmallLists(scenario.smallLists === true)
  const cluster = new Cluster(host, join(folder, 'cluster'), scenario, fail)
  const scene = new Scene(cluster, folder, fail, scenario.byLibrary === true)
  let [at, steps, hadGroups] = ['start', 0, false]
  const failures: Failure[] = []
  const record = (error: unknown): void => void failures.push({ at, steps, ...describe(error, at) })
  const guarded = async (name: string, work: () => Promise<unknown>): Promise<void> => {
    at = name
    if (options.verbose)
      console.log(new Date(Date.now()).toISOString(), Math.round(process.cpuUsage().user / 1000), name)
    const timer = clockJumps.has(name) ? undefined : setTimeout(() => fail(new Error('The step hangs.')), stepMsMax)
    await Promise.race([work(), failed]).finally(() => clearTimeout(timer))
  }
  process.on('unhandledRejection', fail).on('uncaughtException', fail)
  try {
    await guarded('start', async () => {
      await cluster.start()
      await scene.handle('veteran')
      await scene.handle('admin')
    })
    let change: Promise<void> | undefined
    for (const step of scenario.steps) {
      const { kind } = operationOf(step)
      if (kind !== 'read' && kind !== 'write') await guarded(at, async () => change)
      // Only log time relates the commands of two groups, so steps must not share a millisecond.
      await sleep(2)
      steps++
      if (step.overlaps === true) {
        change = take(scene, step).catch(fail)
        at = step.op
        continue
      }
      await guarded(step.op, async () => {
        if (needWholeHistory.has(step.op)) await untilHistoryIsWhole(scene)
        // A stall could also hit a change that is running, and take it past its deadline.
        await (kind === 'read' ? take(scene, step, change === undefined).catch(record) : take(scene, step))
        const hasChanged = change !== undefined
        await change
        change = undefined
        await scene.close(['fresh'])
        if (kind === 'alone') await takeReturnedValues(scene)
        if (scenario.isHistory !== true) await scene.copies.check((kind !== 'read' && kind !== 'write') || hasChanged)
        if (step.snapshot === true) await takeSnapshots(scene)
        if (scenario.isHistory === true) await recordMoment(scene)
        hadGroups ||= scene.history.hasGroups
      })
    }
    await guarded(at, async () => change)
    for (const [name, check] of Object.entries(finalChecks)) {
      if (!options.without.includes(name) && (scenario.isHistory !== true || name === 'reads'))
        await guarded(`final ${name}`, () => check(scene, { ...scenario, ...options }).catch(record))
    }
  } catch (error) {
    record(error)
  } finally {
    for (const { stop } of scene.kept.watches) void stop()
    await cluster.close()
    await cluster.stop('crash')
    useSmallCaches(false)
    useSmallLists(false)
    process.off('unhandledRejection', fail).off('uncaughtException', fail)
    if (options.verbose) console.log(`The files of the run are in ${folder}.`)
    else rmSync(folder, { recursive: true, force: true })
  }
  const { user, system } = process.cpuUsage(cpuBefore)
  const { taken, fastRestores, shelf } = scene
  return { failures, taken, fastRestores, reached: shelf.reached, hadGroups, cpuMs: (user + system) / 1000 }
}

const operationOf = ({ op }: Step) => recoverySteps[op] ?? operations[op]!

async function take(scene: Scene, step: Step, mayStall = false): Promise<void> {
  const { run } = operationOf(step)
  const { wire } = scene.cluster
  const { stalls } = wire
  wire.mayStall = mayStall
  try {
    if ((await run(scene, step as never)) !== skipped) scene.taken.push(step.op)
  } catch (error) {
    // A call that stalls may take a read past its deadline. The read may then fail, but it must not give a wrong answer.
    if (!mayStall || wire.stalls === stalls || error instanceof AssertionError) throw error
    await take(scene, step, mayStall)
  } finally {
    if (mayStall) {
      wire.mayStall = false
      // The SDK renews its directory in the background after a failed call, and the next step would join that request.
      await wire.stallsEnded
    }
  }
  for (const list of scene.kept.lists.values()) list.lasting = list.lasting.filter((each) => scene.model.get(each))
}

function describe(error: unknown, at: string): Pick<Failure, 'kind' | 'message'> {
  if (error instanceof AssertionError) {
    const [claim] = error.message.split('\n') as [string]
    const show = (value: unknown): string => inspect(value, { depth: 4, breakLength: Infinity })
    const values =
      error.operator === '==' ? '' : `\n  found    ${show(error.actual)}\n  expected ${show(error.expected)}`
    return { kind: `${at}: ${claim.split(/:| of /)[0]}`, message: `${claim}${values}` }
  }
  const message = error instanceof Error ? error.message : String(error)
  const code = /ERR_\w+/.exec(`${codeOf(error)} ${message}`)?.[0]
  const cause = error instanceof Error && error.cause instanceof Error ? [`  cause: ${error.cause.message}`] : []
  const where =
    error instanceof Error ? (error.stack ?? '').split('\n').filter((line) => line.includes('/packages/')) : []
  return {
    kind: `${at}: ${code ?? message.slice(0, 20)}`,
    message: [`${codeOf(error) ?? 'Error'}: ${message}`, ...cause, ...where.slice(0, 5)].join('\n'),
  }
}

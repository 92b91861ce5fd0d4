/** Draws the steps of a run from a seed, and shrinks the steps of a run that has failed. */
import * as fc from 'fast-check'
import { operations } from './operations/index.ts'
import { oneOf } from './operations/operation.ts'
import type { Shape } from './world/cluster.ts'

export interface Step {
  readonly op: string
  /** A change of the cluster is still running while the next call of an application is made. */
  readonly overlaps?: boolean
  /** After the step, every log takes a snapshot, which becomes the base in the next backup. */
  readonly snapshot?: boolean
  readonly [argument: string]: unknown
}

export interface Scenario extends Shape {
  /** The caches of nodes and clients hold about two entries. */
  readonly smallCaches?: boolean
  /** The restore among the final checks uses `--fast`. */
  readonly endsFast?: boolean
  /** Changes of access are calls of the library, and not commands. */
  readonly byLibrary?: boolean
  /** A list of erasures holds at most four names. */
  readonly smallLists?: boolean
  /** The steps are those of recovery/history.ts, and the reads are the only final check. */
  readonly isHistory?: boolean
  readonly steps: readonly Step[]
}

/** The older rules under which the SDK writes. */
const releasedRules = [5, 5]
/** These cost far more than the others, so fewer runs have them. */
const costly = [
  'measure',
  'addRows',
  'idle',
  'traffic',
  'breakIndex',
  'loseValue',
  'invite',
  'addNode',
  'replaceNode',
  'removeNode',
  'restoreGroup',
]

/** Half of the runs use only the operations of one subject and a few others, because some faults need five steps in one order. */
const subjects: Readonly<Record<string, readonly string[]>> = {
  custody: ['request', 'submit', 'rotate', 'rotateDue', 'revokeKey', 'destroyKey', 'olderKeyring', 'backup', 'restore'],
  rights: [
    'putFromSecret',
    'invite',
    'revoke',
    'writer',
    'roll',
    'revokeKey',
    'eraseSubject',
    'rotateNames',
    'backup',
    'restore',
    'deleteFormer',
  ],
  access: [
    'regrant',
    'theft',
    'replaceSecret',
    'applyFile',
    'invite',
    'revoke',
    'rotate',
    'rewrap',
    'kit',
    'rotateNames',
    'split',
    'backup',
    'restore',
  ],
  nodes: [
    'split',
    'move',
    'cancelMove',
    'addNode',
    'replaceNode',
    'removeNode',
    'restoreGroup',
    'restart',
    'zeroBlocks',
    'traffic',
    'eraseSubject',
    'erasePartition',
  ],
  indexes: [
    'createIndex',
    'rebuildIndex',
    'find',
    'claim',
    'touch',
    'raceClaims',
    'handOver',
    'split',
    'rotateNames',
    'eraseSubject',
    'erasePartition',
    'erase',
    'wait',
  ],
  views: [
    'view',
    'viewOfMisfits',
    'viewFile',
    'viewOfLiar',
    'append',
    'transaction',
    'split',
    'mergeGroups',
    'rotate',
    'rotateNames',
    'erase',
    'eraseSubject',
    'erasePartition',
    'keep',
    'wait',
    'backup',
    'restore',
  ],
  owners: [
    'putOwned',
    'changeOwner',
    'copyDuringErasure',
    'historyExport',
    'subjectExport',
    'putAfterRead',
    'putUnread',
    'declare',
    'backfill',
    'split',
    'mergeGroups',
    'rotateNames',
    'createIndex',
    'eraseSubject',
    'wait',
    'backup',
    'restore',
  ],
  tenants: [
    'tenantAppend',
    'tenantTransaction',
    'tenantSequence',
    'tenantRace',
    'tenantRead',
    'provenExport',
    'splitTenants',
    'mergeGroups',
    'rotateNames',
    'eraseSubject',
    'erasePartition',
    'wait',
  ],
  permanent: [
    'permanentAppend',
    'permanentErase',
    'permanentExtend',
    'permanentAttempt',
    'permanentSplit',
    'countAppends',
    'tenantTransaction',
    'mergeGroups',
    'rotateNames',
    'eraseSubject',
    'raiseRules',
    'wait',
    'backup',
    'restore',
    'rescue',
  ],
  leavers: [
    'tenantAppend',
    'putFile',
    'erasePartition',
    'eraseTenant',
    'raceErasure',
    'raceCopy',
    'untilErased',
    'splitTenants',
    'rotateNames',
    'rewrap',
    'keep',
    'wait',
    'raiseRules',
    'followBackup',
    'backup',
    'restore',
  ],
  files: [
    'putFile',
    'interruptUpload',
    'removeFile',
    'readFiles',
    'splitFiles',
    'sweepFiles',
    'importFiles',
    'forgeUpload',
    'rotateNames',
    'rewrap',
    'eraseSubject',
    'erasePartition',
    'wait',
    'backup',
    'restore',
  ],
  dishonest: [
    'forgeDefinitions',
    'forgeEntry',
    'forgeWraps',
    'forgeEvent',
    'faultyReplica',
    'faultyFileReplica',
    'claim',
    'count',
    'split',
    'rotateNames',
    'rewrap',
    'eraseSubject',
    'erasePartition',
    'restore',
  ],
  replicated: [
    'propose',
    'proposeBriefly',
    'eraseMachine',
    'deploy',
    'correctMachine',
    'keepMachine',
    'standBy',
    'stopMachine',
    'lieToMachine',
    'split',
    'mergeGroups',
    'rotate',
    'rotateNames',
    'wait',
    'backup',
    'restore',
  ],
  statistics: [
    'addRows',
    'raceRows',
    'interruptRows',
    'importRows',
    'addBadRow',
    'readStatistics',
    'rotateStatistics',
    'splitStatistics',
    'repeat',
    'mergeGroups',
    'rotateNames',
    'invite',
    'revoke',
    'eraseSubject',
    'wait',
    'backup',
    'restore',
  ],
  disasters: [
    'followBackup',
    'rescue',
    'restoreUntil',
    'traffic',
    'backup',
    'split',
    'mergeGroups',
    'transaction',
    'erase',
    'eraseSubject',
    'erasePartition',
  ],
  time: ['wait', 'mistake', 'quietDays', 'keep', 'delete', 'history', 'page', 'split', 'rotateNames', 'raceErasure'],
}

export interface Choice {
  /** The operations to use instead, in order to search where certain features meet. */
  readonly only?: readonly string[] | undefined
  /** Operations whose steps are removed from the run, in order to look past a known fault. */
  readonly except?: readonly string[] | undefined
}

/**
 * Each run leaves out a random part of the operations. The others then meet more often than they would among all (Groce et al.,
 * "Swarm Testing", ISSTA 2012).
 */
export async function scenarioOf(seed: number, { only, except = [] }: Choice = {}): Promise<Scenario> {
  const percentOf = (name: string, subject: string | undefined): number => {
    if (name === 'put' || subjects[subject ?? '']?.includes(name) === true) return 100
    if (subject !== undefined) return name === 'kit' ? 50 : costly.includes(name) ? 4 : 8
    return name === 'split' ? 67 : costly.includes(name) ? 25 : 50
  }
  const scenario = fc
    .record({
      subject: oneOf(...Object.keys(subjects).flatMap((name) => [name, undefined])),
      nodes: oneOf(1, 1, 1, 1, 1, 3),
      rules: oneOf(undefined, undefined, undefined, undefined, ...releasedRules),
      length: oneOf(8, 16, 16, 24, 24, 48),
      lots: fc.record(Object.fromEntries(Object.keys(operations).map((name) => [name, fc.noBias(fc.nat(99))]))),
    })
    .chain(({ subject, rules, lots, ...drawn }) => {
      const [nodes, length] =
        subject === 'nodes' || subject === 'dishonest' ? [3, Math.min(drawn.length, 16)] : [drawn.nodes, drawn.length]
      const steps = Object.entries(operations)
        .filter(([name]) => only?.includes(name) ?? lots[name]! < percentOf(name, subject))
        .map(([op, { kind, weight, args }]) => ({
          weight,
          arbitrary: fc
            .tuple(args, oneOf(false, kind === 'change'))
            .map(([own, overlaps]): Step => ({ op, ...own, ...(overlaps ? { overlaps } : {}) })),
        }))
      return fc.array(fc.oneof(...steps), { minLength: length, maxLength: length }).map((steps) => ({
        nodes,
        rules,
        smallCaches: seed % 4 === 0 || undefined,
        endsFast: seed % 3 === 0 || undefined,
        byLibrary: seed % 7 < 3 || undefined,
        steps: withSnapshots(indexesFirst(steps, seed), seed).filter(({ op }) => !except.includes(op)),
      }))
    })
  // As JSON, so that a scenario that was printed runs the same.
  return JSON.parse(JSON.stringify((await fc.sample(fc.noBias(scenario), { seed, numRuns: 1 }))[0])) as Scenario
}

/** An index that comes late meets few other steps, so every second run with indexes begins with two. */
function indexesFirst(steps: readonly Step[], seed: number): readonly Step[] {
  if (seed % 2 === 0 || !steps.some(({ op }) => op === 'createIndex')) return steps
  return [...['team', 'mail'].map((index) => ({ op: 'createIndex', namespace: 'people', index })), ...steps]
}

/** A run that restores with `--fast` takes a snapshot every few steps, so that its bases lie at any distance from the end. */
function withSnapshots(steps: readonly Step[], seed: number): readonly Step[] {
  if (seed % 3 !== 0 && !steps.some(({ fast }) => fast === true)) return steps
  return steps.map((step, i) =>
    i % (2 + (seed % 5)) === 0 && step.overlaps !== true ? { ...step, snapshot: true } : step,
  )
}

/**
 * Removes runs of steps, then single steps, then optional arguments, for as long as the scenario still fails. A run takes seconds,
 * so this tries far fewer candidates than the shrinker of fast-check would.
 */
export async function shrink(scenario: Scenario, fails: (scenario: Scenario) => Promise<boolean>): Promise<Scenario> {
  let best = scenario
  const takes = async (candidate: Scenario): Promise<boolean> => (await fails(candidate)) && Boolean((best = candidate))
  if (best.nodes > 1) await takes({ ...best, nodes: 1 })
  if (best.smallCaches === true) await takes({ ...best, smallCaches: false })
  for (let size = Math.ceil(best.steps.length / 2); size >= 1; size = Math.floor(size / 2)) {
    for (let end = best.steps.length; end > 0; end -= size) {
      const start = Math.max(0, end - size)
      await takes({ ...best, steps: best.steps.toSpliced(start, end - start) })
    }
  }
  for (const [i, { killedAfter, ...step }] of best.steps.entries()) {
    if (killedAfter !== undefined) await takes({ ...best, steps: best.steps.with(i, step) })
  }
  for (const [i, step] of best.steps.entries()) {
    const { overlaps: _o, partition: _p, hours, condition: _c, key: _k, ...rest } = step
    const plain =
      step.op === 'put' || step.op === 'atomic' ? rest : { ...rest, ...(hours === undefined ? {} : { hours }) }
    if (Object.keys(plain).length < Object.keys(step).length) await takes({ ...best, steps: best.steps.with(i, plain) })
  }
  return best
}

/** Draws the steps of a run from a seed, and shrinks the steps of a run that has failed. */
import fc from 'fast-check'
import { operations } from './operations/index.ts'
import { oneOf } from './operations/operation.ts'
import { type Shape } from './world/cluster.ts'

export interface Step {
  readonly op: string
  /** A change of the cluster is still running while the next call of an application is made. */
  readonly overlaps?: boolean
  readonly [argument: string]: unknown
}

export interface Scenario extends Shape {
  readonly steps: readonly Step[]
}

/** The newest rules that a released version knows. */
const releasedRules = 3
/** These cost far more than the others, so fewer runs have them. */
const costly = ['measure', 'idle', 'invite']

/**
 * Each run leaves out a random part of the operations. The others then meet more often than they would among all (Groce et al.,
 * "Swarm Testing", ISSTA 2012).
 * @param only - the operations to use instead, in order to search where certain features meet.
 */
export function scenarioOf(seed: number, only?: readonly string[]): Scenario {
  const chance = (name: string) =>
    name === 'put'
      ? oneOf(true)
      : name === 'split'
        ? oneOf(true, true, false)
        : costly.includes(name)
          ? oneOf(true, false, false, false)
          : oneOf(true, false)
  const scenario = fc
    .record({
      nodes: oneOf(1, 1, 1, 1, 1, 3),
      rules: oneOf(undefined, undefined, undefined, releasedRules),
      length: oneOf(8, 16, 24),
      isUsed: fc.record(Object.fromEntries(Object.keys(operations).map((name) => [name, chance(name)]))),
    })
    .chain(({ nodes, rules, length, isUsed }) => {
      const steps = Object.entries(operations)
        .filter(([name]) => only?.includes(name) ?? isUsed[name])
        .map(([op, { kind, weight, args }]) => ({
          weight,
          arbitrary: fc
            .tuple(args, oneOf(false, kind === 'change'))
            .map(([own, overlaps]): Step => ({ op, ...own, ...(overlaps ? { overlaps } : {}) })),
        }))
      return fc
        .array(fc.oneof(...steps), { minLength: length, maxLength: length })
        .map((steps) => ({ nodes, rules, steps }))
    })
  // As JSON, so that a scenario that was printed runs the same.
  return JSON.parse(JSON.stringify(fc.sample(fc.noBias(scenario), { seed, numRuns: 1 })[0])) as Scenario
}

/**
 * Removes runs of steps, then single steps, then optional arguments, for as long as the scenario still fails. A run takes seconds,
 * so this tries far fewer candidates than the shrinker of fast-check would.
 */
export async function shrink(scenario: Scenario, fails: (scenario: Scenario) => Promise<boolean>): Promise<Scenario> {
  let best = scenario
  const takes = async (candidate: Scenario): Promise<boolean> => (await fails(candidate)) && Boolean((best = candidate))
  if (best.nodes > 1) await takes({ ...best, nodes: 1 })
  for (let size = Math.ceil(best.steps.length / 2); size >= 1; size = Math.floor(size / 2)) {
    for (let end = best.steps.length; end > 0; end -= size) {
      const start = Math.max(0, end - size)
      await takes({ ...best, steps: best.steps.toSpliced(start, end - start) })
    }
  }
  for (const [i, step] of best.steps.entries()) {
    const { overlaps: _o, partition: _p, hours, condition: _c, key: _k, ...rest } = step
    const plain =
      step.op === 'put' || step.op === 'atomic' ? rest : { ...rest, ...(hours === undefined ? {} : { hours }) }
    if (Object.keys(plain).length < Object.keys(step).length) await takes({ ...best, steps: best.steps.with(i, plain) })
  }
  return best
}

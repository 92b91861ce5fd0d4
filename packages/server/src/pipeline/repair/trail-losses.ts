/** Names the required bodies that no copy has supplied to a node, so that an operator can find a copy or accept the loss. */
import { toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { costOfCut } from '@cipherlog/format'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import type { ErasedBodies } from '@cipherlog/storage'
import type { Problem } from '../../problem.ts'
import type { CuttingLosses } from './cutting-losses.ts'
import type { DamagedTile, LocalTrail } from './trail-repairs.ts'

/** A finding names this many positions. */
const shownMax = 10

type Trail = Pick<LocalTrail, 'origin' | 'store'>

/** The lost bodies of one trail. */
export interface TrailLoss {
  /** A digest of the positions, so that an operator accepts exactly what was shown. */
  readonly name: string
  readonly origin: string
  /** Each is `leaf.command`, which follows the origin and a `#` in the position of an entry. */
  readonly positions: readonly string[]
  readonly isAccepted: boolean
  /** The first of the positions before which a restore must end the log. */
  readonly cutsAt?: string | undefined
}

export interface LossReport {
  /** Leaves that await a verdict, a backfill or a repair, apart from those with a named loss for which no search is wanted. */
  readonly uncheckedLeaves: number
  readonly losses: readonly TrailLoss[]
}

export const lostIn = ({ store }: Trail): ErasedBodies[] => [...store.marks.lost.values()].flat()

const acceptedIn = ({ store }: Trail): ErasedBodies[] =>
  Array.from(store.marks.accepted, ([leaf, commands]) => ({ leaf, commands }))

function positionsOf(bodies: readonly ErasedBodies[]): string[] {
  return bodies
    .toSorted((a, b) => a.leaf - b.leaf)
    .flatMap(({ leaf, commands }) => commands.toSorted((a, b) => a - b).map((command) => `${leaf}.${command}`))
}

export function lossOf({ origin }: Trail, bodies: readonly ErasedBodies[], isAccepted = false): TrailLoss {
  const positions = positionsOf(bodies)
  return { name: toHex(sha256(utf8(`${origin} ${positions.join()}`)).subarray(0, 6)), origin, positions, isAccepted }
}

/** The `damaged` tiles await a repair. One whose heads are lost has no bodies to name. */
export function reportLosses(
  trails: readonly Trail[],
  {
    damaged,
    searching,
    cuts,
  }: Readonly<Record<'damaged' | 'searching', readonly DamagedTile[]> & { cuts: CuttingLosses }>,
  missingLeaves: number,
): LossReport {
  let uncheckedLeaves = missingLeaves
  const losses = trails.flatMap((trail) => {
    const { marks } = trail.store
    const inDoubt = new Set(searching.flatMap(({ origin, tile }) => (origin === trail.origin ? tile : [])))
    const named = [...marks.lost].filter(([tile, bodies]) => bodies.length > 0 && !inDoubt.has(tile)).length
    const unmarked = damaged.filter(
      ({ origin, tile }) => origin === trail.origin && marks.marked.get(tile) !== 'open',
    ).length
    uncheckedLeaves += marks.uncheckedLeaves + (unmarked - named) * tileWidthMax
    return [lostIn(trail), acceptedIn(trail)].map((bodies, isAccepted) => {
      // An operator must learn the cost of a loss together with its name.
      if (!cuts.knows(trail, bodies)) uncheckedLeaves += bodies.length
      return { ...lossOf(trail, bodies, isAccepted === 1), cutsAt: cuts.firstOf(trail, bodies) }
    })
  })
  return { uncheckedLeaves, losses: losses.filter(({ positions }) => positions.length > 0) }
}

export function lossProblems(trails: readonly Trail[], cuts: CuttingLosses, selfId: string): Problem[] {
  const [problems, subject] = [[] as Problem[], `replica ${selfId}`]
  const lost = trails.map((trail) => ({ origin: trail.origin, bodies: lostIn(trail) }))
  const count = lost.flatMap(({ bodies }) => bodies).reduce((sum, { commands }) => sum + commands.length, 0)
  if (count > 0) {
    const shown = lost
      .flatMap(({ origin, bodies }) =>
        positionsOf(bodies.slice(0, shownMax)).map((each, at) => `${at === 0 ? origin : ''}#${each}`),
      )
      .slice(0, shownMax)
    problems.push({
      code: 'values-lost',
      severity: 'critical',
      subject,
      says: `this replica has found no copy of ${count} ${count === 1 ? 'value' : 'values'} that the log requires, at ${shown.join(', ')}${count > shown.length ? ', …' : ''}`,
      action:
        "keep all replaced disks and backups, start the nodes that are down, and name a backup or a replaced node's folder in `storage.seed`; `cipherlog cluster losses` lists the values",
    })
  }
  const [cut] = trails.flatMap((trail) => {
    const position = cuts.firstOf(trail, [...lostIn(trail), ...acceptedIn(trail)])
    return position === undefined ? [] : `${trail.origin}#${position}`
  })
  if (cut !== undefined) {
    const action = "name a backup or a replaced node's folder that has it in `storage.seed`, and keep all older backups"
    problems.push({
      code: 'backups-cut',
      severity: 'warning',
      subject: 'cluster',
      says: `the lost value at ${cut} ${costOfCut}`,
      action,
    })
  }
  const unchecked = trails.reduce((sum, { store }) => sum + Math.min(store.size, store.marks.uncheckedLeaves), 0)
  if (unchecked > 0) {
    const says = `this replica has yet to check ${unchecked} leaves for lost values`
    const action = 'keep replaced disks and old backups until `cipherlog cluster losses` ends with 0'
    problems.push({ code: 'trail-unchecked', severity: 'info', subject, says, action })
  }
  return problems
}

/**
 * Judges the bodies that a followed folder lacks, fetches those that are required, and names those that no node has.
 *
 * Invariant: a leaf stays listed in the index until the log explains each of its missing bodies, or the folder has them again.
 */
import { doubledPause } from '@cipherlog/core'
import { costOfCut, isBodyGone, lostBodyRemedy } from '@cipherlog/format'
import { bodyPath, tileWidthMax } from '@cipherlog/merkle/verify'
import { acceptedByQuorum } from '../../backup/losses/accepted-losses.ts'
import { descendantsOf } from '../../rescued-logs/rebuilt-log.ts'
import type { ClusterView, KnownLog } from '../cluster-view.ts'
import type { FollowedFolder } from '../followed-folder.ts'
import type { Nodes } from '../nodes.ts'
import type { Pruner } from '../pruner.ts'
import { repairTrail } from './repair.ts'

/** Each search fetches a pack from every node, so the pause doubles. A lost body is judged again after the shortest one. */
const pauseMs = { min: 10_000, max: 600_000 }

interface MissingOptions {
  readonly folder: FollowedFolder
  readonly nodes: Nodes
  readonly pruner: Pick<Pruner, 'judge' | 'isOwn' | 'hasRemoved' | 'incompleteLeaves' | 'forgetIncomplete' | 'save'>
  readonly warn: (sentence: string) => void
}

/** A leaf that lacks bodies for which the index has no reason. */
interface Unexplained {
  readonly log: number
  readonly leaf: number
  /** The round in which it was found. The reason can be in leaves that only a later round commits. */
  readonly round: number
  /** The positions of its required bodies, once the nodes have been searched in vain. */
  lost: readonly string[]
  /** The positions of its bodies on which the state depends. No acceptance makes the backup whole without them. */
  cutting?: readonly string[]
  judgeAt: number
  searchAt: number
  searches: number
}

export interface RoundNumbers {
  readonly round: number
  /** The index has every write that was acknowledged before this round. */
  readonly complete: number
}

export class MissingBodies {
  readonly #options: MissingOptions
  readonly #unexplained = new Map<string, Unexplained>()
  /** The first round in which all listed leaves were seen. Under steady erasures, some later leaf always waits for its reason. */
  #firstRound: number | undefined
  #accepted: ReadonlySet<string> = new Set()
  /** Whether each body that the folder lacked when it first caught up is explained, repaired or named. */
  isJudged = false

  constructor(options: MissingOptions) {
    this.#options = options
  }

  /** The positions of the required bodies that no node has supplied. */
  get lost(): string[] {
    return [...this.#unexplained.values()].flatMap((each) => each.lost)
  }

  get #cutting(): ReadonlySet<string> {
    return new Set([...this.#unexplained.values()].flatMap(({ cutting = [] }) => cutting))
  }

  /** Names those of them whose loss operators have not accepted. */
  get loss(): string | undefined {
    const lost = this.lost.filter((position) => !this.#accepted.has(position))
    if (lost.length === 0) return undefined
    const others = lost.length > 1 ? ` and ${lost.length - 1} more` : ''
    const cutting = this.#cutting
    const cut = lost.find((position) => cutting.has(position))
    const remedy = cut === undefined ? lostBodyRemedy : `The value at ${cut} ${costOfCut}.`
    return `The backup is not whole: it lacks the value at ${lost[0]}${others}, no node has supplied it, and no erasure or retention explains that. Keep older backups and replaced disks. ${remedy}`
  }

  /** Call it only while the index has all committed leaves. */
  async run(view: ClusterView, { round, complete }: RoundNumbers, mustStop: (since: number) => boolean): Promise<void> {
    const { folder, nodes, pruner, warn } = this.#options
    const start = performance.now()
    const unlisted = new Set(this.#unexplained.keys())
    const wanted: Unexplained[] = []
    let isCut = false
    for await (const { log, leaf } of pruner.incompleteLeaves()) {
      const known = this.#unexplained.get(keyOf({ log, leaf }))
      const each = known ?? { log, leaf, round, lost: [], judgeAt: 0, searchAt: 0, searches: 0 }
      unlisted.delete(keyOf(each))
      if (known !== undefined && (start < known.judgeAt || complete <= known.round)) continue
      if ((isCut = mustStop(start))) break
      const required = await this.#judge(view, each, complete > each.round)
      if (each.lost.length > 0) Object.assign(each, { lost: required, judgeAt: start + pauseMs.min })
      if (required.length > 0 && start >= each.searchAt) wanted.push(each)
    }
    const searchStart = performance.now()
    for (const leaves of Map.groupBy(wanted, ({ log, leaf }) => `${log} ${tileOf(leaf)}`).values()) {
      if (mustStop(searchStart)) break
      const [log, tile] = [view.logs[leaves[0]!.log]!, tileOf(leaves[0]!.leaf)]
      await repairTrail({ folder, nodes, view, log, tile }, pruner)
      for (const each of leaves) {
        each.lost = await this.#judge(view, each, true)
        each.judgeAt = start + pauseMs.min
        each.searchAt = start + doubledPause(pauseMs.min, pauseMs.max, each.searches++)
      }
      if (leaves.every(({ lost }) => lost.length === 0))
        warn(`The backup lacked values in ${log.folder}/${bodyPath(tile)}, which was repaired from the nodes.`)
    }
    await pruner.save()
    await this.#askNodes(view)
    if (isCut) return
    // An index that was built again does not list a leaf that the scrubber has repaired.
    for (const key of unlisted) this.#unexplained.delete(key)
    const firstRound = (this.#firstRound ??= round)
    this.isJudged ||= [...this.#unexplained.values()].every((each) => each.round > firstRound || each.lost.length > 0)
  }

  /** An acceptance lasts for this run, so that a node that is down does not withdraw it. */
  async #askNodes({ root, logs }: ClusterView): Promise<void> {
    const cutting = this.#cutting
    const open = this.lost.filter((position) => !this.#accepted.has(position) && !cutting.has(position))
    if (open.length === 0) return
    const groups = logs.filter((log) => log !== root && log.end === undefined)
    const ended = logs.filter(({ entry, end }) => entry !== undefined && end !== undefined)
    const heirs = new Map(ended.map((log) => [log.origin, descendantsOf(log)]))
    const inheritedBy = (log: KnownLog) => [...heirs].flatMap(([origin, all]) => (all.has(log) ? origin : []))
    const serving = [root, ...groups.map((log) => ({ ...log, inherited: inheritedBy(log) }))]
    const accepted = await acceptedByQuorum(this.#options.nodes, serving, open)
    this.#accepted = new Set([...this.lost.filter((position) => this.#accepted.has(position)), ...accepted])
  }

  /** @returns the positions of the required bodies that the leaf lacks. */
  async #judge(view: ClusterView, each: Unexplained, isComplete: boolean): Promise<string[]> {
    const { folder, pruner } = this.#options
    const log = view.logs[each.log]!
    const { entry, bundle, bodies } = await (await folder.copyOf(log)).read(each.leaf)
    const commands = [...bodies.keys()].filter((command) => bodies[command] !== 'intact')
    const verdicts = pruner.judge(view, each.log, { leaf: each.leaf, entry, bundle: bundle!, commands }, isComplete)
    if (verdicts.every(isBodyGone)) {
      this.#unexplained.delete(keyOf(each))
      pruner.forgetIncomplete(each.log, each.leaf)
    } else this.#unexplained.set(keyOf(each), each)
    const positionOf = (command: number): string => `${log.origin}#${each.leaf}.${command}`
    each.cutting = commands
      .filter((command) => bodies[command] === 'damaged' || pruner.isOwn(bundle!.heads[command]!.namespace))
      .map(positionOf)
    return commands.filter((_, at) => verdicts[at] === 'required').map(positionOf)
  }
}

const keyOf = ({ log, leaf }: Pick<Unexplained, 'log' | 'leaf'>): string => `${log} ${leaf}`
const tileOf = (leaf: number): number => Math.floor(leaf / tileWidthMax)

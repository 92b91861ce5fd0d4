/**
 * Draws a history from a seed: one to three rounds of work, backup, work, damage and restore. Steps that are drawn one by one
 * almost never reach a second restore, which is where one restore misreads what another has left.
 */
import { Prng } from '../../../packages/testkit/src/prng.ts'
import type { Scenario, Step } from '../scenario.ts'
import type { Nightly } from './backing-up.ts'
import type { ClusterRestore, GroupRestore } from './restoring.ts'

type Round = 'cluster' | 'group'

const withOneLog: readonly (readonly Round[])[] = [
  ['cluster'],
  ['cluster', 'cluster'],
  ['cluster', 'cluster'],
  ['cluster', 'cluster', 'cluster'],
]
const withGroups: readonly (readonly Round[])[] = [
  ['cluster'],
  ['cluster', 'cluster'],
  ['cluster', 'group'],
  ['cluster', 'group'],
  ['cluster', 'group'],
  ['cluster', 'cluster', 'group'],
  ['cluster', 'group', 'cluster'],
  ['group', 'cluster'],
]

/** The pools are small, so that a name or a subject is often written again after its erasure. */
const names = ['ada', 'ada', 'bob', 'cy']
const subjects = ['ada', 'ada', 'bob']
/** `prices` keeps only its newest values, and `sorted` and `recent` have a retention time. */
const kvNamespaces = ['people', 'people', 'people', 'prices', 'sorted']
const logNamespaces = ['events', 'events', 'events', 'recent']
/** These are more names than a small list holds. */
const manyNames = ['bob', 'cy', 'dan', 'eve', 'fay'].map((name) => ({ namespace: 'people', name }))

/** @param except - operations whose steps are removed, in order to look past a known fault. */
export function historyOf(seed: number, except: readonly string[] = []): Scenario {
  const prng = new Prng(seed)
  // Any ten seeds in a row have three histories with groups.
  const hasGroups = [0, 3, 6].includes(seed % 10)
  const rounds = prng.pick(hasGroups ? withGroups : withOneLog)
  const rules = prng.pick([undefined, undefined, undefined, undefined, undefined, 5, 5, 5])
  const smallLists = prng.chance(0.4)
  // A group can be lost alone only among three nodes, which cost three times as much as one.
  const nodes = [...rounds, undefined].map((round) => (round === 'group' || prng.chance(0.06) ? 3 : 1))
  const draw = new Draw(prng, { hasGroups, rules, hasSmallLists: smallLists })
  const steps = rounds.flatMap((round, i) => (round === 'group' ? draw.groupRound() : draw.clusterRound(nodes[i + 1]!)))
  const scenario: Scenario = {
    isHistory: true,
    nodes: nodes[0]!,
    rules,
    smallLists,
    steps: [...steps, draw.put()].filter(({ op }) => !except.includes(op)),
  }
  // As JSON, so that a history that was printed runs the same.
  return JSON.parse(JSON.stringify(scenario)) as Scenario
}

class Draw {
  readonly #prng: Prng
  readonly #hasGroups: boolean
  readonly #hasPartitions: boolean
  readonly #hasSmallLists: boolean
  /** The subjects that some step has erased. */
  readonly #erased: string[] = []

  constructor(
    prng: Prng,
    { hasGroups, rules, hasSmallLists }: Record<'hasGroups' | 'hasSmallLists', boolean> & { rules: number | undefined },
  ) {
    this.#prng = prng
    this.#hasGroups = hasGroups
    this.#hasPartitions = rules === undefined
    this.#hasSmallLists = hasSmallLists
  }

  clusterRound(nodes: number): Step[] {
    const prng = this.#prng
    const fast = prng.chance(this.#hasGroups ? 0.4 : 0.15)
    const leavers = this.#prng.chance(this.#hasSmallLists ? 0.6 : 0.05) ? manyNames : []
    const steps = [
      ...this.#work(),
      ...leavers.map((target) => ({ op: 'put', by: 'veteran', ...target })),
      ...this.#maybe(this.#hasGroups ? 0.7 : 0, () => [
        ...this.#maybe(0.6, () => this.#erasureOfSubject()),
        this.#split(),
      ]),
      ...this.#backups(fast),
      ...this.#maybe(this.#hasGroups ? 0.6 : 0, () => [
        this.#split(),
        ...this.#maybe(0.7, () => this.#erasureOfSubject()),
      ]),
      ...this.#work(),
      ...leavers.map((target) => ({ op: 'erase', by: 'admin', ...target })),
    ]
    const damage = prng.pick(['nodes', 'nodes', 'nodes', 'backup', 'value', 'mistake', 'mistake'] as const)
    const restore: ClusterRestore = {
      from: prng.pick(['series', 'series', 0, 1]),
      // Only a restore from the nodes compares the erasures of groups, and bases hide some of them.
      oldNodes: prng.pick(
        fast && this.#hasGroups
          ? ['named', 'named', 'named', 'left', 'lost']
          : ['named', 'left', 'left', 'lost', 'lost'],
      ),
      lists: this.#lists(),
      fast: fast || undefined,
      nodes,
    }
    const recover = (more: Partial<ClusterRestore> = {}): Step[] => [
      ...this.#maybe(0.6, () => this.#export()),
      { op: 'recoverCluster', ...restore, ...more },
    ]
    if (damage === 'nodes') return [...steps, ...recover()]
    if (damage === 'backup') return [...steps, { op: 'rotBackup', written: prng.between(0, 12) }, ...recover()]
    if (damage === 'value') {
      const isBackedUp = prng.chance(0.5)
      const loss = { ...this.#loss(), staysLive: true }
      return [...steps, loss, ...(isBackedUp ? [{ op: 'backUpSeries' }, ...recover()] : recover({ oldNodes: 'named' }))]
    }
    // A bad import replaces values, and somebody notices it at once or days later.
    const price = { ...this.put(), namespace: 'prices', partition: undefined }
    const isBackedUp = prng.chance(0.5)
    return [
      ...steps,
      ...[price, this.put(), price],
      ...this.#maybe(0.6, () => this.#wait()),
      ...(isBackedUp ? [{ op: 'backUpSeries' }] : []),
      ...recover({
        from: 'series',
        until: prng.chance(0.5) ? prng.between(0, 1) : prng.between(2, 30),
        ...(isBackedUp ? {} : { oldNodes: 'named' }),
      }),
    ]
  }

  /** No group splits between the backup and the loss, because a backup can restore only a group that it has. */
  groupRound(): Step[] {
    // The lost group often has a new value of the person who left before the last restore.
    const comeback = this.put(this.#erased.at(-1))
    const before = [...this.#work(), comeback, this.#split(), ...this.#backups(false)]
    const written = this.#prng.chance(0.6) ? [comeback] : before.filter(({ op }) => op === 'put' || op === 'append')
    const restore: GroupRestore = { namespace: this.#prng.pick(written)['namespace'] as string, lists: this.#lists() }
    return [...before, ...this.#work(), ...this.#maybe(0.5, () => this.#export()), { op: 'recoverGroup', ...restore }]
  }

  put(subject = this.#subject()): Step {
    const namespace = this.#prng.pick(kvNamespaces)
    const partition = namespace === 'people' && this.#prng.chance(0.2) ? 'bank' : undefined
    return { op: 'put', by: 'veteran', namespace, partition, name: this.#prng.pick(names), subject }
  }

  #work(): Step[] {
    const prng = this.#prng
    // A person who has left signs up again.
    const comeback = this.#maybe(this.#erased.length > 0 ? 0.7 : 0, () => this.put(prng.pick(this.#erased)))
    const steps = Array.from({ length: prng.between(2, 6) }, (): Step[] => {
      const lot = prng.between(1, 100)
      if (lot <= 38) return [this.put()]
      if (lot <= 58) return [this.#append()]
      if (lot <= 62) return [{ ...this.put(), op: 'delete', subject: undefined }]
      if (lot <= 69) return [{ ...this.put(), op: 'erase', subject: undefined }]
      if (lot <= 85) return this.#erasureOfSubject()
      if (lot <= 89 && this.#hasPartitions)
        return [{ op: 'erasePartition', by: 'admin', partition: 'bank', namespaces: ['people'] }]
      if (lot <= 92) return [this.#export()]
      return lot <= 98 ? [this.#loss()] : [this.#wait()]
    })
    return [this.put(), ...comeback, ...steps.flat()]
  }

  #backups(hasBases: boolean): Step[] {
    const backup = (): Step => {
      const erases = this.#prng.chance(0.2)
        ? this.#prng.pick(['before bodies', 'before bodies', 2, 5] as const)
        : undefined
      return { op: 'backUpSeries', ...({ erases, hasBases: hasBases || undefined } satisfies Nightly) }
    }
    return this.#prng.chance(0.3) ? [backup(), ...this.#work(), backup()] : [backup()]
  }

  #erasureOfSubject(): Step[] {
    const subject = this.#prng.pick(subjects)
    this.#erased.push(subject)
    return [{ op: 'eraseSubject', by: 'admin', subject }, ...this.#maybe(0.5, () => this.put(subject))]
  }

  #append(): Step {
    return { op: 'append', by: 'veteran', namespace: this.#prng.pick(logNamespaces), subject: this.#subject() }
  }

  #loss(): Step {
    const namespace = this.#prng.pick(this.#prng.chance(0.5) ? logNamespaces : kvNamespaces)
    return { op: 'loseValue', namespace, written: this.#prng.chance(0.6) ? this.#prng.between(0, 8) : undefined }
  }

  /** Groups begin only at namespaces, so the model knows which values a group has. */
  #split(): Step {
    return { op: 'split', at: this.#prng.pick(['people', 'prices', 'sorted']), group: 0 }
  }

  #export(): Step {
    return { op: 'exportErasures', isNew: this.#prng.chance(0.4) || undefined }
  }

  #wait(): Step {
    return { op: 'wait', hours: this.#prng.pick([25, 25, 100]) }
  }

  #lists(): GroupRestore['lists'] {
    return this.#prng.pick([undefined, 'all', 'all', 'oldest'])
  }

  #subject(): string | undefined {
    return this.#prng.chance(0.5) ? this.#prng.pick(subjects) : undefined
  }

  #maybe(chance: number, draw: () => Step | Step[]): Step[] {
    return this.#prng.chance(chance) ? [draw()].flat() : []
  }
}

/**
 * Generates histories of writes, erasures, splits, merges and restores, and judges each plan of repeats by a plain map.
 * The judge knows the true order of all writes and erasures, which the planner never sees.
 */
import { routingKeyOf } from '@cipherlog/registry'
import type { CopiedLog, Copy } from './copy.ts'
import { targetOf, type Erasure } from './erasure.ts'
import { planRepeats } from './plan-repeats.ts'

const [nameCount, subjectCount, restoresMax] = [4, 2, 3]
const names = Array.from({ length: nameCount }, (_, i): Erasure => ({
  name: { namespace: 'n', key: Uint8Array.of(i) },
}))
const subjects = Array.from({ length: subjectCount }, (_, i): Erasure => ({ subject: Uint8Array.of(i) }))
const bounds = names.map(({ name }) => routingKeyOf('n', name!.key))

/** `step` is the true order. */
interface Value {
  readonly step: number
  readonly name: number
  readonly subject: number
}

/** The steps of a repetition are those of its originals. */
interface Erased {
  readonly target: Erasure
  readonly steps: readonly number[]
  readonly leaf: number
  readonly time: number
  readonly isRepeated: boolean
}

/** A log at one moment. It has the names from `from` up to `to`. */
interface Log {
  readonly origin: string
  readonly from: number
  readonly to: number
  readonly predecessors: readonly string[]
  readonly restoredAt?: number | undefined
  readonly size: number
  readonly time: number
  readonly values: readonly Value[]
  readonly erased: readonly Erased[]
  readonly hasEnded?: 'handed over' | 'restored'
}

/** By origin. */
type Logs = ReadonlyMap<string, Log>

const isRoot = ({ origin }: Log): boolean => origin.includes(`/${'0'.repeat(32)}/`)
const rootOrigin = (generation: number): string => `test/${'0'.repeat(32)}/${generation}`
const rootOf = (logs: Logs): Log => [...logs.values()].findLast(isRoot)!
const hasGroups = (logs: Logs): boolean => ![...logs.values()].every(isRoot)
const servingOf = (logs: Logs): Log[] =>
  [...logs.values()].filter((log) => !log.hasEnded && isRoot(log) !== hasGroups(logs)).sort((a, b) => a.from - b.from)
const covers = (target: Erasure, { name, subject }: Value): boolean =>
  target === names[name] || target === subjects[subject]

export class History {
  /** For the report of a failure. */
  readonly steps: string[] = []
  /** How often each kind of restore and each outcome occurred. */
  readonly met = new Map<string, number>()
  readonly #random: () => number
  #logs = new Map<string, Log>()
  /** Each log as far as it ever got, also in branches that restores have abandoned. */
  readonly #longest = new Map<string, Log>()
  /** The cluster after each step of the present generation. */
  #moments: Logs[] = []
  readonly #backups: Logs[] = []
  readonly #records = new Map<string, Erasure[]>()
  /** The step of each call, by target. */
  readonly #calls = new Map<Erasure, number[]>()
  /** The targets of which some restore has missed an erasure. */
  readonly #missed = new Set<Erasure>()
  /** The values that have survived such a restore. */
  readonly #returned = new Set<Value>()
  #now = 1_000_000
  #count = 0

  constructor(random: () => number) {
    this.#random = random
    this.#begin({ origin: rootOrigin(0), from: 0, to: nameCount, predecessors: [], values: [] })
  }

  /** @throws Error if a plan is wrong. */
  run(): void {
    for (let restores = 1 + this.#below(restoresMax); restores > 0; restores--) {
      for (let steps = 3 + this.#below(14); steps > 0; steps--) this.#work()
      this.#now += 5_000
      this.#pick([
        () => this.#restoreCluster('backup'),
        () => this.#restoreCluster('rescue'),
        () => this.#restoreGroup('backup'),
        () => this.#restoreGroup('node'),
      ])()
    }
  }

  #below = (count: number): number => Math.floor(this.#random() * count)
  #pick = <T>(items: readonly T[]): T => items[this.#below(items.length)]!
  #note = (what: string): void => void this.met.set(what, (this.met.get(what) ?? 0) + 1)

  /** The clocks of the groups differ by up to 200 ms. */
  #timeIn({ time }: Pick<Log, 'time'>): number {
    return Math.max(time, this.#now + this.#below(200))
  }

  #set(log: Log): void {
    this.#logs.set(log.origin, log)
    if (log.size > (this.#longest.get(log.origin)?.size ?? 0)) this.#longest.set(log.origin, log)
  }

  #begin(log: Omit<Log, 'origin' | 'size' | 'time' | 'erased'> & Partial<Pick<Log, 'origin' | 'erased'>>): void {
    const time = log.restoredAt ?? Math.max(this.#now, ...log.predecessors.map((each) => this.#logs.get(each)!.time))
    this.#set({ origin: `test/group/${++this.#count}`, erased: [], ...log, size: 2, time: Math.max(time, this.#now) })
  }

  #end(log: Log, hasEnded: NonNullable<Log['hasEnded']>): void {
    this.#logs.set(log.origin, { ...log, hasEnded })
  }

  #work(): void {
    this.#now += this.#pick([5, 5, 2_000, 30_000, 1_200_000])
    const serving = servingOf(this.#logs)
    const action = this.#pick([
      'write',
      'write',
      'write',
      'name',
      'subject',
      'subject',
      'split',
      'split',
      'merge',
      'backup',
    ])
    const [step, name, subject] = [this.steps.length, this.#below(nameCount), this.#below(subjectCount)]
    const owner = serving.find(({ to }) => name < to)!
    this.steps.push(`${this.#now}: ${action}, name ${name}, subject ${subject}, in ${owner.origin}`)
    if (action === 'write') {
      const values = [...owner.values, { step, name, subject }]
      this.#set({ ...owner, size: owner.size + 1, time: this.#timeIn(owner), values })
    } else if (action === 'name') this.#erase(names[name]!, [owner], step)
    else if (action === 'subject') {
      // No rule can tell two calls for one subject apart within a second.
      this.#now += 1_500
      this.#erase(subjects[subject]!, serving, step)
    } else if (action === 'split') this.#split(owner, name)
    else if (action === 'merge') this.#merge(owner, serving[serving.indexOf(owner) + 1])
    else this.#backups.push(new Map(this.#logs))
    this.#moments.push(new Map(this.#logs))
  }

  #erase(target: Erasure, logs: readonly Log[], step: number): void {
    this.#calls.set(target, [...(this.#calls.get(target) ?? []), step])
    for (const log of logs) {
      const time = this.#timeIn(log)
      const erased = [...log.erased, { target, steps: [step], leaf: log.size, time, isRepeated: false }]
      this.#set({
        ...log,
        size: log.size + 1,
        time,
        erased,
        values: log.values.filter((each) => !covers(target, each)),
      })
    }
  }

  #split(log: Log, at: number): void {
    const { origin, from, to, values, restoredAt } = log
    if (isRoot(log)) return this.#begin({ from, to, values, predecessors: [], restoredAt })
    if (at === from) return
    this.#end(log, 'handed over')
    this.#begin({ from, to: at, predecessors: [origin], values: values.filter(({ name }) => name < at) })
    this.#begin({ from: at, to, predecessors: [origin], values: values.filter(({ name }) => name >= at) })
  }

  #merge(left: Log, right: Log | undefined): void {
    if (right === undefined) return
    for (const log of [left, right]) this.#end(log, 'handed over')
    const values = [...left.values, ...right.values]
    this.#begin({ from: left.from, to: right.to, predecessors: [left.origin, right.origin], values })
  }

  /** An earlier state of a log of the present generation. */
  #lagging(log: Log): Log {
    return this.#pick([log, ...this.#moments.slice(-8).flatMap((logs) => logs.get(log.origin) ?? [])])
  }

  #restoreCluster(source: 'backup' | 'rescue'): void {
    const isRescue = source === 'rescue' || this.#backups.length === 0
    const logs = new Map(isRescue ? this.#logs : this.#pick(this.#backups))
    if (isRescue) for (const log of servingOf(logs)) logs.set(log.origin, this.#lagging(log))
    const [root, serving] = [rootOf(logs), servingOf(logs)]
    const kind = isRescue ? 'rescue' : 'restore of the cluster'
    const { survivors, repeated, originals } = this.#plan(kind, logs, serving, {})
    const [origin, restoredAt] = [rootOrigin(++this.#count), (this.#now += 1_000)]
    const erased = repeated.map((each) => ({ ...each, leaf: 0, time: restoredAt }))
    this.#records.set(origin, originals)
    this.#logs = logs
    for (const log of [root, ...serving]) this.#end(log, 'restored')
    const values = serving[0] === root ? survivors[0]! : []
    this.#begin({ origin, from: 0, to: nameCount, predecessors: [root.origin], restoredAt, values, erased })
    for (const [i, { origin: before, from, to }] of serving.entries())
      if (before !== root.origin) this.#begin({ from, to, predecessors: [before], restoredAt, values: survivors[i]! })
    this.#moments = []
  }

  #restoreGroup(source: 'backup' | 'node'): void {
    if (!hasGroups(this.#logs)) return this.#restoreCluster('backup')
    const lost = this.#pick(servingOf(this.#logs))
    const root = rootOf(this.#logs)
    const fits = (logs: Logs): boolean => logs.has(lost.origin) && rootOf(logs).origin === root.origin
    const backup = source === 'backup' ? this.#pick(this.#backups.filter(fits)) : undefined
    const logs = backup ?? new Map(this.#logs).set(lost.origin, this.#lagging(lost))
    const old = logs.get(lost.origin)!
    const kind = `restore of a group from a ${backup ? 'backup' : 'node'}`
    const { survivors, repeated } = this.#plan(kind, logs, [old], { ofGroup: true, ofNode: backup === undefined })
    const restoredAt = (this.#now += 1_000)
    const at = (leaf: number) => repeated.map((each) => ({ ...each, leaf, time: restoredAt }))
    this.#set({ ...root, size: root.size + 1, time: restoredAt, erased: [...root.erased, ...at(root.size)] })
    this.#end(old, 'restored')
    const { from, to, origin } = old
    this.#begin({ from, to, predecessors: [origin], restoredAt, values: survivors[0]!, erased: at(0) })
    this.#moments = []
  }

  /** Plans a restore with a random part of the evidence, and compares the surviving values with the right ones. */
  #plan(kind: string, logs: Logs, serving: readonly Log[], { ofGroup = false, ofNode = false }) {
    const copy = describe(logs, serving, ofNode)
    const form = this.#pick(['trails', 'trails', 'list', 'both'])
    const losesLogs = this.#random() < 0.3
    const origins = new Set([...this.#longest.keys()].filter(() => !losesLogs || this.#random() < 0.5))
    // An export fails if it lacks a group that the root log has recorded.
    if (form === 'list') addPredecessors(origins, this.#longest)
    const read = [...this.#longest.values()].filter((log) => origins.has(log.origin) && !(ofGroup && isRoot(log)))
    const found = [
      ...(form === 'list' ? [] : read.flatMap((log) => inTrail(log))),
      ...(form === 'trails' ? [] : read.flatMap((log) => inList(log))),
    ]
    // The host of a node has no records, and a cluster directory can be lost.
    const hasRecords = this.#random() < 0.7
    if (!hasRecords && !ofGroup) this.#records.clear()
    const records = hasRecords ? this.#records : new Map<string, Erasure[]>()
    const summary = (all: Iterable<Log>) => [...all].map(({ origin, size }) => `${origin}#${size}`).join(' ')
    this.steps.push(
      `${this.#now}: ${kind} of ${summary(serving)}, with ${form} of ${summary(read)}, records: ${hasRecords}`,
    )
    const { repeats, doubts } = planRepeats(copy, { found, repeated: records })
    const doubted = new Set(doubts.map(targetOf))
    const evidence = read.flatMap(logged)
    const survivors = serving.map((log) => {
      const erased = new Set(repeats.flatMap((each) => (each.logs.includes(log.origin) ? targetOf(each.erasure) : [])))
      return log.values.filter((value) => {
        const targets = [names[value.name]!, subjects[value.subject]!]
        const survives = !targets.some((target) => erased.has(targetOf(target)))
        const isLater = (step: number): boolean => step > value.step
        const due = targets.filter((target) => this.#calls.get(target)?.some(isLater))
        const where = `the value of step ${value.step} in ${log.origin}`
        const isKnown = (target: Erasure) => evidence.some((each) => each.target === target && each.steps.some(isLater))
        // A log that has served long after a missed call gives no sign that it lacks that call.
        if (survives && due.some((target) => isKnown(target) && !(target.subject && this.#returned.has(value))))
          throw new Error(`An erased value returns: ${where}`)
        if (survives && due.length > 0) this.#returned.add(value)
        for (const target of due.length > 0 ? [] : targets.filter((each) => erased.has(targetOf(each)))) {
          const isUndecidable =
            this.#missed.has(target) ||
            (target.subject !== undefined && form === 'list' && kind !== 'restore of the cluster') ||
            [...this.#longest.values()].some((each) => hasUnexplained(each, target, logs, records))
          if (!isUndecidable || !doubted.has(targetOf(target))) throw new Error(`A live value is erased: ${where}`)
          this.#note('doubt')
        }
        this.#note(survives ? 'kept' : 'erased')
        return survives
      })
    })
    this.#note(kind)
    const repeated = [...names, ...subjects].flatMap((target) => {
      const own = repeats.filter(({ erasure }) => targetOf(erasure) === targetOf(target))
      const steps = own.flatMap(({ erasure: { position } }) =>
        this.#longest
          .get(position!.origin)!
          .erased.flatMap((each) => (each.target === target && each.leaf === position!.leaf ? each.steps : [])),
      )
      return own.length === 0 ? [] : { target, steps, isRepeated: true }
    })
    // An erasure that this restore has not found may erase later values once a later restore finds it.
    for (const log of this.#longest.values())
      for (const { target, leaf } of read.includes(log) ? [] : log.erased)
        if (leaf >= (logs.get(log.origin)?.size ?? 0)) this.#missed.add(target)
    const originals = repeats.map(({ erasure: { name, subject, position } }) => ({ name, subject, position }))
    return { survivors, repeated, originals }
  }
}

/** Whether a log has a repetition that the copy lacks, and whose original no record names. Restores of groups keep no record. */
const hasUnexplained = (log: Log, target: Erasure, copy: Logs, records: ReadonlyMap<string, unknown>): boolean =>
  logged(log).some(
    ({ leaf, isRepeated, ...each }) =>
      each.target === target &&
      isRepeated &&
      leaf >= (copy.get(log.origin)?.size ?? 0) &&
      !(leaf === 0 && records.has(log.origin)),
  )

/** The list of a group's restore is only in the root log. */
const logged = (log: Log): readonly Erased[] => log.erased.filter(({ leaf }) => leaf > 0 || isRoot(log))

const inTrail = (log: Log, erased = logged(log)): Erasure[] =>
  erased.map(({ target, leaf, time, isRepeated }) => ({
    ...target,
    position: { origin: log.origin, leaf },
    logTime: time,
    carrier: isRepeated ? 'list' : undefined,
  }))

const inList = (log: Log): Erasure[] =>
  logged(log).map(({ target, leaf }) => ({ ...target, position: { origin: log.origin, leaf }, logTimeMax: log.time }))

function addPredecessors(origins: Set<string>, logs: Logs): void {
  // A set's iterator also visits what is added meanwhile.
  for (const origin of origins) for (const before of logs.get(origin)!.predecessors) origins.add(before)
}

function describe(logs: Logs, serving: readonly Log[], ofNode: boolean): Copy {
  const lineage = new Set(serving.map(({ origin }) => origin))
  addPredecessors(lineage, logs)
  const isOpen = (log: Log) => ofNode && !lineage.has(log.origin) && !isRoot(log) && log.hasEnded !== 'restored'
  const described = [...logs.values()].map((log): CopiedLog => {
    const { origin, from, to, predecessors, restoredAt, size, time, hasEnded } = log
    const held = isOpen(log) ? undefined : hasEnded === 'handed over' ? Infinity : size
    const logTime = hasEnded || isOpen(log) ? undefined : time
    return { origin, range: { from: bounds[from]!, to: bounds[to] }, predecessors, restoredAt, held, logTime }
  })
  const erasures = [...logs.values()].flatMap((log) => (isOpen(log) ? [] : inTrail(log, log.erased)))
  return { logs: described, serving: serving.map(({ origin }) => origin), erasures }
}

/**
 * Collects the problems that the parts of this node report, and tracks how long each has lasted. `/findings`,
 * `/readyz`, the status, the log and the metrics all read from here.
 */
import type { DiskStatus } from '@cipherlog/api'
import type { Clock, Logger } from '@cipherlog/core'
import { Gauge, type Registry } from 'prom-client'
import type { ClusterApi, NodeApi, NodeStatus, Readiness, TrailHealth } from '../../node-api.ts'
import { readinessOf, sentenceOf, type Finding, type Problem, type ProblemCode, type Severity } from '../../problem.ts'
import { RolloutGate } from './rollout-gate.ts'

const refreshEveryMs = 1_000
/** A problem becomes a finding only after this time, so that elections and reconnections raise no alarm. Default: 0. */
const shortMs: Partial<Record<ProblemCode, number>> = {
  'no-leader': 5_000,
  'node-down': 10_000,
  'link-cut': 10_000,
  isolated: 10_000,
  // A new leader knows what the others have stored once they have answered it.
  'follower-behind': 5_000,
  // A snapshot takes its room before it frees any.
  'waiting-for-space': 5_000,
  // Every move passes through these states.
  'state-missing': 10_000,
  'history-missing': 10_000,
  // A node that has just started may not know yet who has a trail.
  'trail-damaged': 5_000,
  'values-lost': 5_000,
  'backups-cut': 5_000,
  // The check of a new group's trail takes a moment, and an erasure reaches the groups one after the other.
  'trail-unchecked': 5_000,
  'erasure-unfinished': 5_000,
  'member-gone': 10_000,
  // Erasures wait during every move.
  'erasure-waits': 3_600_000,
}
/** Many groups may have the same problem. The worst are first, and each further code gets one series, so that its alert fires. */
const seriesMax = 100
const order: readonly Severity[] = ['critical', 'warning', 'info']

export interface FindingsOptions {
  readonly clock: Pick<Clock, 'now' | 'monotonic'>
  readonly logger: Pick<Logger, 'warn' | 'info'>
  readonly disk: () => DiskStatus | undefined
}

interface Known {
  readonly since: number
  readonly monotonicMs: number
  readonly problem: Problem
  isLogged: boolean
}

export class Findings {
  readonly #options: FindingsOptions
  readonly #sources: (() => readonly Problem[])[] = []
  readonly #gate: RolloutGate
  /** By code and subject. */
  #known = new Map<string, Known>()
  #refreshedAt = -Infinity
  /** Set once the logs are open. */
  trails: (() => TrailHealth) | undefined

  constructor(options: FindingsOptions) {
    this.#options = options
    this.#gate = new RolloutGate(options.clock)
  }

  /** @param source - is called about once a second, and must be fast. */
  add(source: () => readonly Problem[]): void {
    this.#sources.push(source)
  }

  /** Call this often. */
  tick(): void {
    const now = this.#options.clock.monotonic()
    if (now - this.#refreshedAt < refreshEveryMs) return
    this.#refreshedAt = now
    this.#refresh()
  }

  /** The problems that have lasted long enough, the worst first. */
  list(): readonly Finding[] {
    this.#refresh()
    return this.#lasting()
  }

  #lasting(): readonly Finding[] {
    return [...this.#known.values()]
      .filter((known) => this.#isFinding(known))
      .map(({ problem: { isUnready: _, isPrompt: __, ...problem }, since }) => ({ ...problem, since }))
      .toSorted((a, b) => order.indexOf(a.severity) - order.indexOf(b.severity) || a.since - b.since)
  }

  /** The answer of `/readyz`. It includes problems that have only just begun. */
  ready(): Readiness {
    return readinessOf(this.#present())
  }

  #present(): Problem[] {
    this.#refresh()
    return [...this.#known.values()].map(({ problem }) => problem)
  }

  /** Adds the findings of the host to the status and the readiness of a node. */
  watched(node: NodeApi): NodeApi {
    return {
      ...node,
      // A getter, because the spread above would freeze a number that grows.
      get followed() {
        return node.followed
      },
      status: (query) => this.#inStatus(node.status(query)),
      ready: () => this.ready(),
      findings: () => this.list(),
      trails: () => this.trails?.(),
      readyForRollout: () => this.#gate.answer(this.#present(), this.trails?.().missingLeaves ?? 0),
    }
  }

  /** Adds the findings of the host to the status that administrators see. */
  watchedCluster(cluster: ClusterApi): ClusterApi {
    return {
      status: () => ({ ...this.#inStatus(cluster.status()), trails: this.trails?.() }),
      changeMembership: (change) => cluster.changeMembership(change),
      transferLeadership: (to) => cluster.transferLeadership(to),
      stepDown: () => cluster.stepDown(),
    }
  }

  observe(registry: Registry): void {
    const list = (): Finding[] => {
      const seen = new Set<ProblemCode>()
      return this.list().filter(({ code }, at) => {
        const isShown = at < seriesMax || !seen.has(code)
        seen.add(code)
        return isShown
      })
    }
    new Gauge({
      name: 'cipherlog_finding',
      help: '1 while this replica finds that something is wrong; /findings explains it. Beyond the worst 100, each code has one series.',
      labelNames: ['code', 'severity', 'subject'],
      registers: [registry],
      collect() {
        this.reset()
        for (const { code, severity, subject } of list()) this.set({ code, severity, subject }, 1)
      },
    })
  }

  #inStatus(status: NodeStatus): NodeStatus {
    const { clock, disk } = this.#options
    // These are the findings of the last tick, because clients ask often, and a node may have many groups.
    const warnings = this.#lasting().filter(({ severity }) => severity !== 'info')
    return { ...status, clockMs: clock.now(), disk: disk(), warnings: warnings.map(sentenceOf) }
  }

  #isFinding({ problem, monotonicMs }: Known): boolean {
    return problem.isPrompt === true || this.#options.clock.monotonic() - monotonicMs >= (shortMs[problem.code] ?? 0)
  }

  /**
   * Polls the sources. A problem is logged when it becomes a finding and when it is resolved, not when its text
   * changes.
   */
  #refresh(): void {
    const { clock, logger } = this.#options
    const before = this.#known
    this.#known = new Map()
    for (const problem of this.#sources.flatMap((source) => source())) {
      const key = `${problem.code} ${problem.subject}`
      const { since, monotonicMs, isLogged } = before.get(key) ?? {
        since: clock.now(),
        monotonicMs: clock.monotonic(),
        isLogged: false,
      }
      const known = { since, monotonicMs, isLogged, problem }
      this.#known.set(key, known)
      if (isLogged || !this.#isFinding(known)) continue
      known.isLogged = true
      const { code, subject, severity, evidence } = problem
      logger[severity === 'info' ? 'info' : 'warn']({ code, subject, evidence }, sentenceOf(problem))
    }
    for (const [key, { problem, isLogged }] of before) {
      const { code, subject } = problem
      if (isLogged && !this.#known.has(key)) logger.info({ code, subject }, `resolved: ${problem.says}`)
    }
  }
}

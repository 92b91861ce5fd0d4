/**
 * Runs the placement driver at the leader of the root log: it collects the reports of the nodes, asks for a plan every
 * few seconds, and carries it out. Any other replica does nothing here, and a new leader begins without reports.
 */
import { errorCode, type Clock, type Logger } from '@cipherlog/core'
import { plan, type ClusterView, type Order, type Plan, type Transfer } from '@cipherlog/placement'
import type { Choice } from '@cipherlog/placement/choices'
import type { GroupMember } from '../group-member.ts'
import { clusterView, type NodeReport, type ReceivedReport } from './cluster-view.ts'
import { limitsOf } from './limits.ts'

/** The newest view of the driver, and its plan for that view. */
export interface Placement {
  readonly view: ClusterView
  readonly plan: Plan
  readonly paused: boolean
}

export interface PlacementDriverOptions {
  readonly root: Pick<GroupMember, 'ledger' | 'replicator'>
  /** Default: rendezvous hashing. */
  readonly choice?: Choice | undefined
  /** Gives a group an order. Resolves once the root log has it. */
  readonly order: (order: Order) => Promise<unknown>
  /** Asks the leader of a group to let another member lead. */
  readonly transfer: (leader: string, transfer: Transfer) => void
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Logger
  readonly onFatal: (error: unknown) => void
  readonly observer: {
    /** Called after each plan; with undefined when this replica no longer leads the root log. */
    planned(placement: Placement | undefined): void
    ordered(kind: Order['kind'] | 'transfer'): void
  }
}

export class PlacementDriver {
  readonly #options: PlacementDriverOptions
  readonly #reports = new Map<string, ReceivedReport>()
  /** When this replica began to lead the root log. */
  #since: number | undefined
  #plannedAt = -Infinity
  #placement: Placement | undefined
  #ordering = false

  constructor(options: PlacementDriverOptions) {
    this.#options = options
  }

  /** The newest plan. Undefined: this replica does not lead the root log, or has just begun. */
  get placement(): Placement | undefined {
    return this.#placement
  }

  receive(node: string, report: NodeReport): void {
    if (this.#since !== undefined) this.#reports.set(node, { at: this.#options.clock.monotonic(), report })
  }

  /** Must be called often. */
  tick(): void {
    const { root, clock, observer } = this.#options
    const { registry, directory } = root.ledger
    const { groups } = registry
    if (root.replicator.leadingSince() === undefined || directory === undefined || groups === undefined) {
      if (this.#since === undefined) return
      this.#since = this.#placement = undefined
      this.#reports.clear()
      observer.planned(undefined)
      return
    }
    const nowMs = clock.monotonic()
    this.#since ??= nowMs
    const limits = limitsOf(groups)
    if (this.#ordering || nowMs - this.#plannedAt < limits.reportMs) return
    this.#plannedAt = nowMs
    const memory = this.#placement?.plan.memory
    const view = clusterView({
      registry,
      entries: directory.entries,
      reports: this.#reports,
      since: this.#since,
      nowMs,
      nodeCores: limits.nodeCores,
      memory,
    })
    const { choice = limits.choice } = this.#options
    this.#placement = { view, plan: plan(view, { ...limits, choice }), paused: limits.paused }
    observer.planned(this.#placement)
    this.#ordering = true
    this.#carryOut(this.#placement)
      .catch(this.#options.onFatal)
      .finally(() => {
        this.#ordering = false
      })
  }

  async #carryOut({ view, plan: { orders, transfers } }: Placement): Promise<void> {
    const { order: give, transfer: ask, logger, observer } = this.#options
    for (const transfer of transfers) {
      const { leader } = view.groups.find(({ id }) => id === transfer.group)!
      if (leader === undefined) continue
      logger.info({ transfer }, 'placement: the leadership of a group is being transferred')
      ask(leader, transfer)
      observer.ordered('transfer')
    }
    for (const order of orders) {
      try {
        await give(order)
        logger.info({ order }, 'placement: a group has an order')
        observer.ordered(order.kind)
      } catch (error) {
        if (errorCode(error) === undefined) throw error
        // The next plan sees what has changed meanwhile.
        logger.warn({ err: error, order }, 'placement: the root log has refused an order')
      }
    }
  }
}

/**
 * Figures that nodes report as JSON, and that a browser cannot verify. A tab fetches them only while it is visible.
 */
import type { WatchedNode } from './cluster-watch.ts'

type Outcome<Report> = { readonly report: Report } | 'failed'

/** With many nodes, each is asked less often. */
const msPerNode = 400

export interface NodeReportsOptions<Report> {
  readonly path: string
  readonly everyMs: number
  /** @throws if the answer has another shape. */
  readonly parse: (answer: unknown) => Report
  readonly onChange: () => void
}

export interface Reported<Report> {
  /** By address, of the nodes that are reachable. */
  readonly reports: ReadonlyMap<string, Report>
  /** Says how many nodes are missing; empty if none is. */
  readonly note: string
}

export class NodeReports<Report> {
  readonly #options: NodeReportsOptions<Report>
  readonly #outcomes = new Map<string, Outcome<Report>>()
  /** By address, when a node is asked next. */
  readonly #dueAt = new Map<string, number>()

  constructor(options: NodeReportsOptions<Report>) {
    this.#options = options
  }

  /** The reports so far. Asks the nodes whose turn has come. */
  of(nodes: readonly Pick<WatchedNode, 'client' | 'answer'>[]): Reported<Report> {
    const reports = new Map<string, Report>()
    let failed = 0
    for (const { client, answer } of nodes) {
      const isDue = performance.now() >= (this.#dueAt.get(client.address) ?? 0)
      if (answer === 'here' && isDue) void this.#ask(client, Math.max(this.#options.everyMs, msPerNode * nodes.length))
      const outcome = answer === 'silent' ? 'failed' : this.#outcomes.get(client.address)
      if (outcome === 'failed') failed++
      else if (outcome !== undefined) reports.set(client.address, outcome.report)
    }
    return { reports, note: failed === 0 ? '' : `${failed} of ${nodes.length} nodes sent no usable answer.` }
  }

  async #ask(client: WatchedNode['client'], everyMs: number): Promise<void> {
    const { path, parse, onChange } = this.#options
    this.#dueAt.set(client.address, Infinity)
    const outcome = await client
      .json(path)
      .then((answer): Outcome<Report> => (answer === undefined ? 'failed' : { report: parse(answer) }))
      .catch(() => 'failed' as const)
    this.#outcomes.set(client.address, outcome)
    this.#dueAt.set(client.address, performance.now() + everyMs)
    onChange()
  }
}

/** A count or a time from a node. @throws TypeError if it is not one. */
export function amountOf(value: unknown): number {
  if (typeof value === 'number' && value >= 0 && value <= Number.MAX_SAFE_INTEGER) return value
  throw new TypeError('The answer of a node lacks a number.')
}

/** A list of objects from a node. @throws TypeError if it is no list, or a longer one. */
export function listOf(value: unknown, lengthMax: number): readonly Readonly<Record<string, unknown>>[] {
  if (Array.isArray(value) && value.length <= lengthMax) return value as Record<string, unknown>[]
  throw new TypeError('The answer of a node lacks a list.')
}

/**
 * Warns before a cell runs out of slices (docs/operating/keys.md "The slices of sums"). Replicas report the cell with the fewest
 * slices left, so no cell is fetched. They are asked only if the keyset has had enough versions.
 */
import { counted, equalBytes, type TimedClock, type Warning } from '@cipherlog/core'
import { accumulatesSlices, activeVersionOf, slicesPerCellMax, type Registry } from '@cipherlog/registry'
import { withDeadline } from '../model/deadline.ts'
import { noResult, RejectedError } from '../model/errors.ts'
import { keyUses } from '../trust/key-ages.ts'
import type { RegistryView } from '../trust/registry-view.ts'
import type { CellsContext } from './counter.ts'

/** Warnings begin when a cell has this many slices left. */
const slicesLeftWarned = 3
/** A group that is down must not hold up the removal of a reader. */
const askMsMax = 2_000
const askAgainMs = 60_000

const remedy =
  'Add to new cells, such as one for each period, or join the slices with `cipherlog keys rekey`, which takes two readers for vectors.'

/** The names of the keyset's namespaces whose cells take a slice for each key version. */
export const summedUnder = (registry: Registry, keyset: Uint8Array): string[] =>
  registry.namespaces().flatMap((each) => (equalBytes(each.keyset, keyset) && accumulatesSlices(each) ? each.name : []))

/** The warning for a rotation that is about to be made. */
export async function warningOfRotation(
  { view, clock }: { readonly view: RegistryView; readonly clock: TimedClock },
  keyset: Uint8Array,
): Promise<Warning[]> {
  const left = await fewSlicesLeft(view, clock, keyset)
  if (left === undefined) return []
  const effect =
    left === 0
      ? 'has no slice left, so it accepts no contribution after this rotation'
      : left === 1
        ? 'takes its last slice after this rotation, and accepts no contribution after the next one'
        : `takes another slice after this rotation, and then has ${left - 1} left`
  return [{ code: 'few-slices-left', severity: 'warning', message: sentence(view, keyset, effect) }]
}

/** The warning for a due key that is not rotated automatically. */
export function rotationWithheld(view: RegistryView, keyset: Uint8Array, slicesLeft: number): Warning {
  const effect = `has ${slicesLeft === 0 ? 'no slice' : 'only one slice'} left, so its key was not rotated although it is due`
  const message = `${sentence(view, keyset, effect)} Then run \`cipherlog keys rotate\`.`
  return { code: 'rotation-withheld', severity: 'warning', message }
}

/** Tells the writers of a connection about the slices of their cells. */
export class WriterSlices {
  readonly #context: Pick<CellsContext, 'view' | 'writer'>
  readonly #askedAt = new Map<string, number>()

  constructor(context: Pick<CellsContext, 'view' | 'writer'>) {
    this.#context = context
  }

  /** Asks in the background, so that no contribution waits for a quorum. */
  noteAdded(namespace: string): void {
    const { view, writer } = this.#context
    const definition = view.current.registry.namespace(namespace)
    if (definition === undefined || !accumulatesSlices(definition)) return
    const { keyset } = definition
    const id = `${view.current.registry.keyset(keyset)!.current.keyEpoch} ${namespace}`
    const now = writer.clock.now()
    if (Math.abs(now - (this.#askedAt.get(id) ?? -Infinity)) < askAgainMs) return
    this.#askedAt.set(id, now)
    void fewSlicesLeft(view, writer.clock, keyset).then((left) => {
      if (left === undefined) return
      const effect = `has ${counted(left, 'slice')} left. Each rotation of its key takes one, and without a slice the cell accepts no contribution`
      writer.safeguards.warn({ code: 'few-slices-left', message: sentence(view, keyset, effect) })
    })
  }

  /** The verdict `limit` stands for a used quota too, for which waiting helps. */
  explained(namespace: string, error: unknown): unknown {
    if (!(error instanceof RejectedError) || error.code !== 'ERR_REJECTED_LIMIT') return error
    const { registry } = this.#context.view.current
    const definition = registry.namespace(namespace)!
    const slicesMax = slicesPerCellMax(registry, definition.suite)
    if (!accumulatesSlices(definition) || registry.keyset(definition.keyset)!.versions.size <= slicesMax) return error
    const message = `The log holds the command at ${error.position}, rejected (limit): it changed nothing. Unless a quota of this client is used up, the cell has used all its ${slicesMax} slices, one for each key version, and waiting does not help. ${remedy}`
    return Object.assign(error, { message, stack: error.stack?.replace(error.message, () => message) })
  }
}

function sentence(view: RegistryView, keyset: Uint8Array, effect: string): string {
  return `A cell of ${summedUnder(view.current.registry, keyset).join(' or ')} ${effect}. ${remedy}`
}

/** Undefined if each cell in use has enough slices left, or if the replicas do not answer in time. */
async function fewSlicesLeft(view: RegistryView, clock: TimedClock, keyset: Uint8Array): Promise<number | undefined> {
  const { registry } = view.current
  const entry = registry.keyset(keyset)
  if (entry === undefined || summedUnder(registry, keyset).length === 0) return undefined
  if (entry.versions.size < slicesPerCellMax(registry, entry.suite) - slicesLeftWarned) return undefined
  const useOf = await withDeadline(clock, { timeoutMs: askMsMax }, () => keyUses({ view })).catch(noResult)
  const left = useOf?.(keyset, activeVersionOf(entry)?.keyEpoch ?? 0).slicesLeft
  return left !== undefined && left <= slicesLeftWarned ? left : undefined
}

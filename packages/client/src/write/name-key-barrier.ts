/** Retries and orders writes of names while the name key is being replaced (docs/reference/protocol.md "Name keys"). */
import { verdicts } from '@cipherlog/format'
import { RejectedError } from '../model/errors.ts'
import type { LogView } from '../verify/log-view.ts'
import { parsePosition } from '../verify/positions.ts'

/** The maximum number of attempts. Each retry means that the name key was replaced once more. */
const attemptsMax = 20

/**
 * Repeats a write under the newest name key if the key was replaced while the write was in flight.
 * @param nameKeys - number of name keys that the client knew when it blinded the name of the first attempt.
 */
export function underNameKey<T>(
  { view }: { readonly view: LogView },
  write: () => Promise<T>,
  nameKeys = view.current.registry.nameKeys.length,
  attempt = 1,
): Promise<T> {
  return write().catch(async (error: unknown) => {
    if (!(error instanceof RejectedError) || error.verdict !== verdicts.nameKey || attempt === attemptsMax) throw error
    if (!(await hasNewerNameKey(view, nameKeys, error.position))) throw error
    return underNameKey({ view }, write, undefined, attempt + 1)
  })
}

/** The running search of each client. Rejected writes share it, so that they are repeated in their order. */
const searches = new WeakMap<LogView, { readonly nameKeys: number; readonly found: Promise<boolean> }>()

/** @param position - the position of a command that was rejected for its name key. */
function hasNewerNameKey(view: LogView, nameKeys: number, position: string): Promise<boolean> {
  const running = searches.get(view)
  if (running?.nameKeys === nameKeys) return running.found
  const search = async (): Promise<boolean> => {
    // A cluster with one log rejects the old key before it has published the new one. Groups sync only published keys.
    const { origin, leaf } = parsePosition(position)
    if (origin === view.trusted.origin) await view.past(leaf)
    return (await view.find(({ registry }) => registry.nameKeys[nameKeys])) !== undefined
  }
  const found = search().finally(() => searches.delete(view))
  searches.set(view, { nameKeys, found })
  return found
}

/** Writes that began under the same name key. */
interface Phase {
  /** The number of name keys that the client knew at that time. */
  readonly nameKeys: number
  /** The number of writes without an answer. */
  open: number
  /** Settles once all writes of earlier phases are answered. Undefined if they are. */
  before: Promise<void> | undefined
  /** Tells the next phase that the last write of this one is answered. */
  over?: () => void
}

/**
 * Keeps the order of a client's writes. A write under an earlier name key may have to be repeated, so writes under the
 * next key begin only after all earlier ones are answered.
 */
export class NameKeyBarrier {
  readonly #view: LogView
  #current: Phase = { nameKeys: 0, open: 0, before: undefined }

  constructor(view: LogView) {
    this.#view = view
  }

  /** As {@link underNameKey}. */
  take<T>(write: () => Promise<T>): Promise<T> {
    const phase = this.#phaseOf(this.#view.current.registry.nameKeys.length)
    const begin = (): Promise<T> => underNameKey({ view: this.#view }, write, phase.nameKeys)
    const written = phase.before === undefined ? begin() : phase.before.then(begin)
    phase.open++
    const end = (): void => {
      if (--phase.open === 0) phase.over?.()
    }
    written.then(end, end)
    return written
  }

  #phaseOf(nameKeys: number): Phase {
    const last = this.#current
    if (last.nameKeys === nameKeys) return last
    const phase: Phase = { nameKeys, open: 0, before: undefined }
    if (last.open > 0) {
      phase.before = new Promise((resolve) => (last.over = resolve))
      void phase.before.then(() => (phase.before = undefined))
    }
    return (this.#current = phase)
  }
}

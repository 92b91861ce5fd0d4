/** Retries and orders writes of names while the name key is being replaced (docs/reference/protocol.md "Name keys"). */
import { errorCode } from '@cipherlog/core'
import { type LogView } from '../verify/log-view.ts'

/** The maximum number of attempts. Each retry means that the name key was replaced once more. */
const attemptsMax = 20

/** Repeats a write under the newest name key if the key was replaced while the write was in flight. */
export function underNameKey<T>(writer: { readonly view: LogView }, write: () => Promise<T>, attempt = 1): Promise<T> {
  const { view } = writer
  const { length } = view.current.registry.nameKeys
  return write().catch(async (error: unknown) => {
    const isOvertaken = errorCode(error) === 'ERR_REJECTED_NAME_KEY' && attempt < attemptsMax
    const newer = isOvertaken ? await view.find(({ registry }) => registry.nameKeys[length]) : undefined
    if (newer === undefined) throw error
    return underNameKey(writer, write, attempt + 1)
  })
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
    const begin = (): Promise<T> => underNameKey({ view: this.#view }, write)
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

/** Warnings of the library, and how they reach a program that does not ask for them. */

/** Something that a call has left for its caller to decide or to do (docs/reference/warnings.md). */
export interface Warning {
  /** Stable, such as `only-copy`. */
  readonly code: string
  /** `warning`: secrecy, a key or data is at risk, or an option was ignored. `info`: the state may be intended. */
  readonly severity: 'warning' | 'info'
  /** Says what is wrong and what to do. */
  readonly message: string
}

interface Host {
  readonly process?: { emitWarning?(message: string, options: { type: string; code: string }): void }
}

/** Emits a process warning of the type `CipherlogWarning`. A browser shows it in its console. */
export function emitWarning({ code, message }: Warning): void {
  const { process: host } = globalThis as Host
  if (host?.emitWarning === undefined) console.warn(`Cipherlog: ${message}`)
  else host.emitWarning(message, { type: 'CipherlogWarning', code })
}

/** How long work tells its caller what it is doing. The caller decides where and how the text appears. */

export interface Reporter {
  /** A hint for people. */
  note(text: string): void
  /** A warning that programs need too. */
  warn(text: string): void
  /** The present step, which replaces the last one. Undefined: no step is under way. */
  progress(text: string | undefined): void
}

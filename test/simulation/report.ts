/** The `--json` output of a simulator over many seeds. It is the same for the bare core and the whole system. */
export interface RunReport {
  readonly firstSeed: number
  /** The number of seeds that ran: fewer than requested if time was up, or if the run stopped at a failure. */
  readonly seeds: number
  /** How often each kind of fault and work happened. */
  readonly counts: Readonly<Record<string, number>>
  readonly failures: readonly ({ readonly seed: number } & SeedFailure)[]
  /** Kinds of faults and work that never happened, in a set of seeds that is large enough and did not fail. */
  readonly missing: readonly string[]
  /** A digest of each seed's events, if the simulator computes them. */
  readonly digests: readonly string[]
  readonly seconds: number
}

export interface SeedFailure {
  readonly message: string
  /** The last events before it, for a person. */
  readonly trace: readonly string[]
}

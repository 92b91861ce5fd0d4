/** The size of a randomized or exhaustive test. `.ci/nightly promises seeds` runs the long form. */

/** A number of runs or a list of cases: `long` if `CIPHERLOG_LONG_TESTS` is 1, and otherwise `short`. */
export function byForm<T>(short: T, long: T): T {
  return process.env['CIPHERLOG_LONG_TESTS'] === '1' ? long : short
}

/**
 * `npm test` runs a short form of each file that imports this one, and `npm run test:faults` runs the file whole.
 * vitest.config.ts finds these files by the import.
 */
import { testUnless } from './skipping.fixture.ts'

/** Set by the project `faults` in vitest.config.ts. */
export const withLongTests: boolean = process.env['CIPHERLOG_LONG_TESTS'] === '1'

/** Declares a test of the long form. The short form reports it as skipped. */
export const longTest = testUnless(withLongTests ? undefined : 'runs in `npm run test:faults`')

/** A number of runs or a list of cases, for the form that runs. */
export function byForm<T>(short: T, long: T): T {
  return withLongTests ? long : short
}

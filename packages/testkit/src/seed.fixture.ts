/** The seed of randomized tests. It is fixed, so that a commit cannot pass once and then fail. `.ci/nightly` draws new ones. */

const given = process.env['CIPHERLOG_SEED'] ?? '1'
if (!/^\d{1,10}$/.test(given)) throw new RangeError(`CIPHERLOG_SEED must have one to ten digits, and is "${given}".`)

/** A test names it in its title, so that `CIPHERLOG_SEED=<seed>` repeats a failed run. */
export const seed: number = Number(given)

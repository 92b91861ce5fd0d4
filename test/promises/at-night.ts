/**
 * The files of test/promises that `.ci/run` leaves to `.ci/nightly`, because they take too long for a pull request. To move
 * a file, add its line here. test/repo/tiers.test.ts fails if that leaves a guarantee without a test in `.ci/run`.
 */
export const atNight: readonly string[] = [
  'test/promises/amounts.test.ts',
  'test/promises/auditors-page.test.ts',
  'test/promises/bank.test.ts',
  'test/promises/install/git-url.test.ts',
  'test/promises/integration/deployments.test.ts',
  'test/promises/integration/example-verifier.test.ts',
  'test/promises/integration/examples.test.ts',
  'test/promises/integration/export-without-quorum.test.ts',
  'test/promises/integration/import.test.ts',
  'test/promises/integration/interim-receipts.test.ts',
  'test/promises/integration/large-lists.test.ts',
  'test/promises/integration/lost-index-entry.test.ts',
  'test/promises/integration/machines.test.ts',
  'test/promises/integration/many-envelopes.test.ts',
  'test/promises/integration/slow-lines.test.ts',
  'test/promises/model-tour.test.ts',
  'test/promises/operator-slips.test.ts',
  'test/promises/packages/crypto/fuzz.test.ts',
  'test/promises/packages/explore.test.ts',
  'test/promises/packages/prover/ceremony.test.ts',
  'test/promises/page.test.ts',
  'test/promises/placement.test.ts',
  'test/promises/polls.test.ts',
  'test/promises/proxies.test.ts',
  'test/promises/released-groups.test.ts',
  'test/promises/watches.test.ts',
  'test/promises/worst-day.test.ts',
]

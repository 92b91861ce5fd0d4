/**
 * A warning is no answer to a wrong result, a loss or a leak: a call does the right thing, or refuses. So each warning of the
 * library is listed here with the reason why it may stay. The findings of `doctor` describe a cluster's health, and are no warnings.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { warnings as ofQueries } from '../../packages/client/src/sql/parameters/draft.ts'
import { globSync } from '../support/glob.ts'

const root = join(import.meta.dirname, '../..')
const read = (path: string): string => readFileSync(join(root, path), 'utf8')

/** No default can mend these. */
const inherentLimits = {
  'A signing key cannot be on the log, and a destroyable keyset has chosen that.': 'only-copy',
  'A group that is cut off stops only when its attestation expires.': 'groups-unconfirmed',
  'The log cannot take back a share, or a key that it has not recorded.': 'trustee-keeps-share, keys-unknown',
  'A sum has a fixed number of slices, and writes fail loudly without one.':
    'few-slices-left, slice-filled, rotation-withheld',
  'The operator has consented to the destruction of the key.': 'amounts-unreadable',
  'New index keys are slow and disturb writers, so they cannot ride on a revocation.': 'index-exposed',
}

const information = {
  'What follows is an error or repairs itself.': `older-data-closed, grant-without-key, writer-without-key, keyring-nearly-full,
    circuit-not-uploaded, local-node`,
  'It says what the call has done, or has left to a later one.': `kit-incomplete, secret-not-destroyed, cluster-created, label-ignored,
    label-repeated, rights-from-schema, schema-step-left`,
  'The caller has chosen it.': `grant-resets-rule, rules-widen-grant, partition-kept, loss-accepted, development-keys,
    machine-needs-snapshot`,
  'It can be right.': 'unknown-namespace, field-missing, field-absent, index-empty, source-read, time-without-zone',
  'It reports a state that an option, an unfinished call or an earlier release has left.': `revoked-client-reads, reader-without-grant,
    reader-in-grace, reader-without-client, keyset-shared, kit-of-former-operator`,
  'It reports on stored data.': `misfit, misfit-until-backfill, partition-missing, duplicate, too-many-values, unreadable,
    backfill-fails, write-refused, subject-missing, subject-differs, subject-fails, expiry-missing, other-machine, not-checked`,
}

/** These are neither: an application's call goes on, although its result can be wrong. Never add to this list. */
const unmended = `subject-kept, subject-dropped, subject-undefined, expiry-dropped, write-outlives-erasure, gone-during-rewrite,
  all-partitions, no-partitions, index-field-undeclared, index-before-backfill, record-misfit, unnamed-sums, short-sample,
  value-not-parsed, value-passed, answers-may-change, time-in-seconds, time-not-read, time-not-compared`

const listed = [...Object.values(inherentLimits), ...Object.values(information), unmended].flatMap((list) =>
  list.split(/,\s+/),
)

/** Finds the text of a `code`, and the members of a type that lists the values of a field. */
const codesIn = (text: string, field = 'code'): string[] =>
  [...text.matchAll(new RegExp(`\\b${field}:((?:\\s*\\|? '[a-z-]+')+)`, 'g'))].flatMap(([, all]) =>
    all!.match(/[a-z-]+/g)!,
  )

test('each warning of the sources has one class, and each listed warning exists', () => {
  const exclude = [
    '**/*.test.ts',
    '**/*.fixture.ts',
    'packages/{server,testkit,web}/**',
    'packages/cluster/src/doctor/**',
  ]
  const made = new Set([
    ...globSync('packages/*/src/**/*.ts', { cwd: root, exclude }).flatMap((path) => codesIn(read(path))),
    ...Object.keys(ofQueries),
    // The check of a schema gives the kind of a finding as the code of its warning.
    ...codesIn(read('packages/app/src/data/findings.ts'), 'kind'),
  ])
  expect([...made].toSorted()).toEqual(listed.toSorted())
})

test('the manual describes no other warning', () => {
  const rows = read('docs/reference/warnings.md').matchAll(/^\| (`.+?`) \| (?:warning|info|either) \|/gm)
  const described = [...rows].flatMap(([, codes]) => codes!.match(/[a-z-]+/g)!)
  expect(described.length).toBeGreaterThan(40)
  expect(described.filter((code) => !listed.includes(code))).toEqual([])
})

/**
 * A warning is no answer to a wrong result, a loss or a leak: a call does the right thing, or refuses. A warning may report a
 * choice of the caller or a harmless fact, and each is listed here with its reason.
 * The findings of `doctor` describe a cluster's health, and are no warnings.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { warnings as ofQueries } from '../../packages/sql/src/parameters/draft.ts'
import { dataKinds, warningCodes } from '../../scripts/reference-docs/warnings.ts'
import { globSync } from '../support/glob.ts'

const root = join(import.meta.dirname, '../..')
const read = (path: string): string => readFileSync(join(root, path), 'utf8')

const choices = {
  'The caller has asked for it, or has accepted it.': `grant-resets-rule, rules-widen-grant, partition-kept, loss-accepted,
    development-keys, machine-needs-snapshot, amounts-unreadable`,
  'The caller has added a client without its keys, or has made it a trustee, and the log can take back neither.':
    'keys-unknown, trustee-keeps-share',
  'The caller keeps a signing key, or has made a keyset destroyable, so no copy can be on the log.': 'only-copy',
  'The caller chooses when to rebuild an index, which is slow and disturbs writers.': 'index-exposed',
  'The caller has named no namespace or trusts one replica. Otherwise no key would open the value.': 'value-passed',
}

const facts = {
  'What follows is an error or repairs itself.': `older-data-closed, grant-without-key, writer-without-key, keyring-nearly-full,
    circuit-not-uploaded, local-node, few-slices-left, slice-filled, rotation-withheld, groups-unconfirmed`,
  'It says what the call has done, or has left to a later one.': `kit-incomplete, secret-not-destroyed, cluster-created, label-ignored,
    label-repeated, rights-from-schema, schema-step-left`,
  'It can be right.': `unknown-namespace, field-missing, field-absent, index-empty, time-without-zone, time-not-compared,
    answers-may-change`,
  "The stored value is the caller's own, and has passed the validator.": 'value-not-parsed',
  'It reports a state that an option, an unfinished call or an earlier release has left.': `revoked-client-reads, reader-without-grant,
    reader-in-grace, reader-without-client, keyset-shared, kit-of-former-operator, replacement-unfinished`,
  'It reports on stored data.': `misfit, misfit-until-backfill, partition-missing, duplicate, too-many-values, unreadable,
    backfill-fails, write-refused, subject-missing, subject-differs, subject-fails, expiry-missing, other-machine, not-checked,
    time-not-read`,
}

const listed = [choices, facts].flatMap(Object.values).flatMap((list: string) => list.split(/,\s+/))

/** The commands and services of applications also warn in sentences without a code. Each text is a part of one. */
const sentences = {
  'The caller has chosen it, with an option or by what it names.': [
    '${skipped} ${describe(problem)}',
    'A row has null for',
    'The import leaves out the records of files',
    'The export is not complete',
    'that this client cannot open, such as',
    'The partition keeps any records in the namespaces that you have not named',
    'also has values in partitions',
    'Earlier entries went to stream',
    'Repeating this import would count its rows twice',
  ],
  'An option or a declaration has no effect.': ['has no effect', 'finds and forbids nothing'],
  'It says what the command has done, or has left to a later one.': [
    'Only --after runs the backfill',
    'These steps were taken before the failure',
    'The plan leaves',
    'The records cannot be counted',
    'is left out, because',
    'adds or changes a field, but the records are stored as the file has them',
  ],
  'It reports on stored data, or on the source.': [
    'Nothing is stored in the partition',
    'is a permanent log, so the partition cannot be erased',
    'because of erasure or retention',
    'that nobody can open',
    'replaced the definitions of the indexes',
    'that the import wrote',
    'that another secret of this client has written',
    'has another creation time',
    'is not UTF-8, and is sealed with U+FFFD',
  ],
}

/** Finds the text of a `code`, and the members of a type that lists the values of a field. */
const codesIn = (text: string): string[] =>
  [...text.matchAll(/\bcode:((?:\s*\|? '[a-z-]+')+)/g)].flatMap(([, all]) => all!.match(/[a-z-]+/g)!)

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
    ...dataKinds.map(({ name }) => name),
  ])
  expect([...made].toSorted()).toEqual(listed.toSorted())
})

test('each sentence with which a data command warns has a reason, and each listed one exists', () => {
  const folders =
    'packages/{cli/src/{commands/data,commands/export,commands/statistics,import,export},services/src/{bridge,agent}}'
  const said = globSync(`${folders}/**/*.ts`, { cwd: root, exclude: ['**/*.test.ts'] }).flatMap((path) =>
    Array.from(read(path).matchAll(/\b(?:warn|onWarning)\(\s*['`](.*)/g), ([, text]) => text!),
  )
  const parts = Object.values(sentences).flat()
  expect(said.filter((text) => !parts.some((part) => text.includes(part)))).toEqual([])
  expect(parts.filter((part) => !said.some((text) => text.includes(part)))).toEqual([])
})

test('the manual describes each listed warning, and no other', () => {
  expect([...warningCodes, ...dataKinds].map(({ name }) => name).toSorted()).toEqual(listed.toSorted())
})

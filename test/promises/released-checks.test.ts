/** Promise to those who upgrade: the checks that came with each release pass with this version, run as they are. */
import { join } from 'node:path'
import { describe, test } from 'vitest'
import { firstRelease, releases } from '../released/releases.ts'
import { checkMsMax, expectOk } from '../released/run-check.ts'

describe.concurrent.each(releases)('release $name', ({ directory }) => {
  test('all its data can be read', (context) => expectOk(context, join(directory, 'check.sh')), checkMsMax)

  test(
    'everything that it offered is still there',
    (context) => expectOk(context, join(directory, 'check-surface.sh')),
    checkMsMax,
  )
})

test(`the program of ${firstRelease.name} fits the types`, (context) =>
  expectOk(context, join(firstRelease.directory, 'program/run.sh'), 'types'))

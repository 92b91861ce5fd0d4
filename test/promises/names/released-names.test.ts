/** Promise to those who upgrade: every name that a release offered is still there, with a type that fits. */
import { join } from 'node:path'
import { test } from 'vitest'
import { firstRelease, releases } from '../../released/releases.ts'
import { checkMsMax, expectOk } from '../../released/run-check.ts'

test.concurrent.for(releases)(
  'everything that release $name offered is still there',
  { timeout: checkMsMax },
  ({ directory }, context) => expectOk(context, join(directory, 'check-surface.sh')),
)

test(`the program of ${firstRelease.name} fits the types`, (context) =>
  expectOk(context, join(firstRelease.directory, 'program/run.sh'), 'types'))

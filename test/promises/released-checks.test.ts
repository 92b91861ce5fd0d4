/** Promise to those who upgrade: this version passes the check of each release's data. names/ has the checks of their names. */
import { join } from 'node:path'
import { describe, test } from 'vitest'
import { releases } from '../released/releases.ts'
import { checkMsMax, expectOk } from '../released/run-check.ts'

describe.concurrent.each(releases)('release $name', ({ directory }) => {
  test('all its data can be read', (context) => expectOk(context, join(directory, 'check.sh')), checkMsMax)
})

/** Programs that were written for the first release run with this version. Those of later releases are part of their `check.sh`. */
import { join } from 'node:path'
import { test } from 'vitest'
import { firstRelease } from '../released/releases.ts'
import { checkMsMax, expectOk } from '../released/run-check.ts'

test.for(['program', 'commands'])(
  `a program written for ${firstRelease.name} runs: %s`,
  { timeout: checkMsMax },
  (part, context) => expectOk(context, join(firstRelease.directory, 'program/run.sh'), part),
)

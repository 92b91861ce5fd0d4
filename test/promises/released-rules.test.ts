/** Promise to those who upgrade: the data of every release reaches the newest rules, and then passes the checks of released-checks.test.ts. */
import { rulesVersionMax } from '@cipherlog/registry'
import { test } from 'vitest'
import { checkData } from '../released/harness/run.ts'
import { releases } from '../released/releases.ts'
import { dividePorts } from '../support/ports.ts'

test.concurrent.for(releases)(
  `the data of $name reaches rules ${rulesVersionMax}, reads back, takes writes, and passes its audit`,
  { timeout: 1_200_000 },
  async (release, { expect, signal }) => {
    const ports = dividePorts(releases.indexOf(release), releases.length)
    const { checks, problems } = await checkData(release, { ports, signal, rulesVersion: rulesVersionMax })
    expect(problems).toEqual([])
    expect(checks).toBeGreaterThanOrEqual(release.checksMin)
  },
)

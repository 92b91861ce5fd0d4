/**
 * Promise to those who upgrade: the data of every release opens whole. Each cluster was stopped or killed under its release, and
 * starts with this version on all nodes.
 */
import { test } from 'vitest'
import { checkData } from '../released/harness/run.ts'
import { releases } from '../released/releases.ts'
import { dividePorts } from '../support/ports.ts'

test.concurrent.for(releases)(
  'the data of $name starts on new nodes, reads back, reaches rules 5 or more, takes writes, and passes its audit',
  { timeout: 1_200_000 },
  async (release, { expect, signal }) => {
    const ports = dividePorts(releases.indexOf(release), releases.length)
    const { checks, problems } = await checkData(release, { ports, signal })
    expect(problems).toEqual([])
    expect(checks).toBeGreaterThanOrEqual(release.checksMin)
  },
)

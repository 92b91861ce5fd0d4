import { verdicts, verifyLeaf } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { rejectAndAbort } from '../../../packages/machine/src/fixtures/discarded-bodies.fixture.ts'
import { Omissions } from '../../../packages/recovery/src/follow/omissions.ts'

test.for([
  { rules: 8, zeroed: ['rejected', 'aborted'], waits: false },
  { rules: 8, zeroed: ['committed'], waits: true },
  { rules: 7, zeroed: ['rejected'], waits: true },
  { rules: 7, zeroed: ['aborted'], waits: true },
])('under rules $rules, a commit with zeros in the $zeroed bodies waits: $waits', async ({ rules, zeroed, waits }) => {
  const { group, prepares } = await rejectAndAbort(rules)
  const first = group.leaves.findIndex((leaf) => leaf.verdicts.includes(verdicts.changed))
  const leaves = group.leaves.slice(first).map(({ leafIndex, record: entry, signed, trailBody }) => {
    const what = { [first]: 'rejected', [prepares[0]!]: 'aborted', [prepares[1]!]: 'committed' }[leafIndex] ?? ''
    // The rejected put follows an applied one of the same size.
    const from = what === 'rejected' ? trailBody.length / 2 : 0
    const body = zeroed.includes(what) ? trailBody.slice().fill(0, from) : trailBody
    return { ...verifyLeaf({ entry, signed, body }, 'proven'), body }
  })
  const omissions = new Omissions(undefined)
  omissions.see({ leaves, envelopes: [] }, first, 1)
  expect(omissions.roundBelow(group.leaves.length)).toBe(waits ? 1 : undefined)
})

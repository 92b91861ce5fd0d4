import { expect, test } from 'vitest'
import { refusalsOf } from './index.ts'

test('the page sums the refusals of client proposals, and ignores refused attestations', () => {
  const counts = new Map(Object.entries({ 'code="ERR_BUSY"': 2, 'code="ERR_GROUP_WORD"': 5, 'code="ERR_PROOF"': 0 }))
  const node = { metrics: new Map([['cipherlog_proposals_refused_total', counts]]) }
  expect([...refusalsOf([node, node])]).toEqual([['ERR_BUSY', 4]])
})

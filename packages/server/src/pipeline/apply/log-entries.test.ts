import { entryKinds } from '@cipherlog/format'
import { expect, it } from 'vitest'
import { encodeEntry, proposalIn } from './log-entries.ts'

const kind = entryKinds.commandBundle
const proposal = { kind, signed: Uint8Array.of(1, 2), body: Uint8Array.of(3) }

it('returns the admitted proposal on the leader, and decodes an equal one from the payload elsewhere', () => {
  const payload = encodeEntry(proposal)
  const carried = { proposal, opened: undefined }
  expect(proposalIn({ kind, payload, carried })).toBe(carried)
  expect(proposalIn({ kind, payload })).toEqual(carried)
})

it('returns no proposal for bytes that are not an entry', () => {
  expect(proposalIn({ kind, payload: Uint8Array.of(0x82) })).toBeUndefined()
})

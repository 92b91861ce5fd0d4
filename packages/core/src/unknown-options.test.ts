import { expect, test } from 'vitest'
import { array, choice, record, uint } from './codec.ts'
import { refuseUnknownOptions } from './unknown-options.ts'

const grants = array(record('grant', {}, { notAfter: [1, uint()] }), 4)
const known = {
  requireSignature: ['boolean'],
  data: true,
  since: true,
  retry: { times: true },
  event: choice('event', { give: [1, record('give', { grants: [1, grants] })] }),
} as const
const withGrant = (grant: object) => ({ event: { type: 'give', grants: [{}, grant] } })

test('known options, undefined ones and the fields of data pass', () => {
  const options = { data: { maxAge: 1 }, retry: { times: 1, until: undefined }, ...withGrant({ notAfter: 1 }) }
  expect(() => refuseUnknownOptions('call', options, known)).not.toThrow()
})

test.each([
  ['reqireSignatur; did you mean requireSignature?', { reqireSignatur: true }],
  ['snice; did you mean since?', { snice: 1 }],
  ['constructor; it takes requireSignature, data, since, retry, event', { constructor: 1 }],
  ['_private;', { _private: null }],
  ['retry.colour; it takes times', { retry: { colour: 'red' } }],
  ['event.grants.notafter; did you mean notAfter?', withGrant({ notafter: 1 })],
  ['event.grants.comment;', withGrant({ comment: 'for Ada' })],
])('a call refuses the option %s', (text, options) => {
  expect(() => refuseUnknownOptions('call', options, known)).toThrow(TypeError)
  expect(() => refuseUnknownOptions('call', options, known)).toThrow(`call() has no option ${text}`)
})

import { expect, onTestFinished, test, vi } from 'vitest'
import { array, choice, record, uint } from './codec.ts'
import { refuseUnknownOptions, screenUnknownOptions } from './unknown-options.ts'

const grants = array(record('grant', {}, { notAfter: [1, uint()] }), 4)
const known = {
  requireSignature: ['boolean'],
  data: true,
  since: true,
  retry: { times: true },
  event: choice('event', { give: [1, record('give', { grants: [1, grants] })] }),
} as const
const withGrant = (grant: object) => ({ event: { type: 'give', grants: [{}, grant] } })

function screen(options: object, method = 'call'): string[] {
  const messages: string[] = []
  screenUnknownOptions(method, options, known, ({ message }) => messages.push(message))
  return messages
}

test('known options, undefined ones and the fields of data pass both checks', () => {
  const options = { data: { maxAge: 1 }, retry: { times: 1, until: undefined }, ...withGrant({ notAfter: 1 }) }
  expect(screen(options)).toEqual([])
  expect(() => refuseUnknownOptions('call', options, known)).not.toThrow()
})

test.each([
  ['dry_run', { dry_run: true }],
  ['reqireSignatur; did you mean requireSignature?', { reqireSignatur: true }],
  ['snice; did you mean since?', { snice: 1 }],
  ['tenant', { tenant: 'a' }],
  ['retry.delayMsMax', { retry: { delayMsMax: 1 } }],
  ['event.grants.weekdays', withGrant({ weekdays: [1] })],
])('a released call refuses the demand %s', (text, options) => {
  expect(() => screen(options)).toThrow(TypeError)
  expect(() => screen(options)).toThrow(`call() has no option ${text}`)
})

test.each([
  ['constructor', { constructor: 1 }],
  ['retry.colour', { retry: { colour: 'red' } }],
  ['event.grants.comment', withGrant({ comment: 'for Ada' })],
])('a released call warns of %s, and a new call refuses it', (path, options) => {
  expect(screen(options)).toEqual([expect.stringContaining(`has no option ${path};`)])
  expect(() => refuseUnknownOptions('call', options, known)).toThrow(`has no option ${path};`)
})

test.each(['memberNo', 'orderNo', 'age', 'signedAt', 'validFrom', 'tenantName', 'size', 'minutes', 'priceMax'])(
  "even a verifier only warns of the caller's own field %s",
  (name) => expect(screen({ [name]: 1 }, 'verifyReceipt')).toHaveLength(1),
)

test.each(['requireWitness', 'required', 'expectedRoot', 'only_namespace', 'minWitnesses', 'maxSize'])(
  'verifiers and erasures refuse %s, and other calls warn of it',
  (name) => {
    for (const method of ['verifyReceipt', 'auditTrail', 'rebuildState', 'eraseBlinded', 'destroyKeyVersion'])
      expect(() => screen({ [name]: 1 }, method)).toThrow(`has no option ${name}`)
    expect(screen({ [name]: 1 }, 'addClients')).toHaveLength(1)
  },
)

test.each(['tenantId', 'partitions', 'dryrun'])('an erasure refuses %s', (name) => {
  expect(() => screen({ [name]: 1 }, 'eraseBlinded')).toThrow(`has no option ${name}`)
})

const safeguards = Object.fromEntries(
  'add takeKeys graceMs published inGroups passphrase logN lock tls mode bundle readers force'
    .split(' ')
    .map((name) => [name, true] as const),
)
const screenSafeguards = (options: object) => () => screenUnknownOptions('call', options, safeguards, () => undefined)

test.each([
  ...['takekeys', 'take_keys', 'TAKE_KEYS', 'takeKey', 'takesKey', 'ad', 'publish', 'ingroups'].map((name) => [
    name,
    false,
  ]),
  ['grace', 0],
  ['passPhrase', 'a'],
  ['logn', 20],
  ['TLS', {}],
  ['reader', []],
] as [string, unknown][])('a released call refuses %s in place of a safeguard', (name, value) => {
  expect(screenSafeguards({ [name]: value })).toThrow(`has no option ${name}`)
})

test.each([
  { clock: {}, login: 'ada', model: 'x', addr: 'y' },
  { publishedAt: 1, bundleId: 2 },
  { readers: [], reader: 'ada' },
  { groups: ['staff'], publisher: 'acme', headers: {}, log: true, login: true },
  { forse: true },
])('a released call only warns of %j, which leaves out no safeguard', (options) => {
  expect(screenSafeguards(options)).not.toThrow()
})

test('without a callback, an unknown option becomes one process warning', () => {
  const emit = vi.spyOn(process, 'emitWarning').mockReturnValue()
  onTestFinished(() => emit.mockRestore())
  for (const flavour of [1, 2]) screenUnknownOptions('call', { flavour }, known)
  expect(emit.mock.calls).toEqual([
    [expect.stringContaining('flavour'), { type: 'CipherlogWarning', code: 'unknown-option' }],
  ])
})

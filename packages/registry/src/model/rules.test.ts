import { modes, type Circuit, type Genesis } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { codeOf, opaque } from '../example-cluster.fixture.ts'
import { checkSetRules } from './rules.ts'

const development: Circuit = {
  id: 'sealed-amount-32',
  r1cs: opaque('r1cs', 32),
  verificationKey: opaque('verification key', 288),
}
const ofCeremony: Circuit = { ...development, ceremony: opaque('transcript', 32) }

/** Its maker could forge proofs, and let a rekey open what others have encrypted. */
test('a production cluster refuses a circuit with development keys, also in a later event', () => {
  const refusal = (mode: Genesis['mode'], circuit: Circuit) => {
    const state = { genesis: { mode } as Genesis, rulesVersion: 3, circuits: [] }
    return codeOf(() => checkSetRules(state, { type: 'setRules', rulesVersion: 3, circuits: [circuit] }))
  }
  expect(refusal(modes.production, development)).toBe('ERR_REGISTRY_RULES')
  expect(refusal(modes.production, ofCeremony)).toBeUndefined()
  expect(refusal(modes.development, development)).toBeUndefined()
})

test('no key event chooses the rules of a rescue', () => {
  const state = { genesis: {} as Genesis, rulesVersion: 5, circuits: [] }
  expect(() => checkSetRules(state, { type: 'setRules', rulesVersion: 6 })).toThrow('only a rescue leads; name rules 8')
})

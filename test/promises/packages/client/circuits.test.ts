/** `registerCircuit` believes nothing that the builder of a file claims. */
import { errorCode } from '@cipherlog/core'
import { encodeCircuitFile, type CircuitFile } from '@cipherlog/format/own-circuit'
import { risingCircuit } from '@cipherlog/testkit/rising-rule'
import { expect, test } from 'vitest'
import { testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { compile } from '../../../../packages/prover/src/rules/compile.ts'

const ruleOf = (body: string) => `template Rule() {\nsignal input value[1], old[1], isNew, parameter;\n${body}\n}`

test('registerCircuit() refuses the constraints of another source, and a ceremony that it has not seen', async () => {
  const { operator, testLog } = await testWorld()
  const rule = { source: ruleOf(''), fields: [{ name: 'n', bits: 8 }] }
  const { r1cs, witnessProgram } = await compile(rule)
  const keys = { provingKey: new Uint8Array(32), verificationKey: risingCircuit.verificationKey }
  const register = (claims: Partial<CircuitFile>) =>
    operator.registerCircuit(
      encodeCircuitFile({ version: 1, id: 'lax', ...rule, r1cs, witnessProgram, ...keys, ...claims }),
      { upload: false },
    )
  expect(await register({ source: ruleOf('value[0] === parameter;') }).catch(errorCode)).toBe('ERR_CIRCUIT_FILE')
  expect(await register({ ceremony: new Uint8Array(32) }).catch(errorCode)).toBe('ERR_CEREMONY_FILE')
  expect(testLog.ledger.registry.circuit('lax')).toBeUndefined()
})

// SPDX-License-Identifier: GPL-3.0-or-later
/** Rules that circom compiles and snarkjs proves. */
import { readFile } from 'node:fs/promises'
import { systemRandom } from '@cipherlog/core'
import { commitTo } from '@cipherlog/format/own-circuit'
import { problemOfTransitionKey, verifyGroth16Noble } from '@cipherlog/proof'
import { expect, onTestFinished, test } from 'vitest'
import { createProver } from '../../prover.ts'
import { buildCircuit } from '../build.ts'
import { compile, withoutChecks } from '../compile.ts'
import { brokenConstraints, readR1cs, readWitness } from '../r1cs.ts'
import { testCircuit, verifySource } from '../test-circuit.ts'
import { transitionInput, type Transition } from '../transition.ts'

const stock = await readFile(new URL('../../../../../examples/stock/stock.circom', import.meta.url), 'utf8')
const fields = ['a', 'b'].map((name) => ({ name, bits: 32 }))
const rule = (body: string) => `template Rule() {\nsignal input value[2], old[2], isNew, parameter;\n${body}\n}`
const openingOf = ([a, b]: readonly number[]) => commitTo({ a, b }, fields, 5n)
const transition = (old: readonly number[] | undefined, value: readonly number[]): Transition => ({
  context: systemRandom.bytes(32),
  parameter: 50,
  value: openingOf(value),
  old: old && openingOf(old),
})

test('a built circuit proves values that follow its rule, binds each signal, and names a violated line', async () => {
  const built = await buildCircuit({ source: stock, fields })
  const { verificationKey } = built
  expect([problemOfTransitionKey(verificationKey), built.warnings]).toEqual([undefined, []])
  const prover = createProver()
  onTestFinished(() => prover.close())
  const file = () => Promise.resolve({ ...built, source: stock })
  const prove = (each: Transition) => prover.proveTransition({ ...each, circuit: 'stock', verificationKey }, { file })

  const sale = transition([100, 7], [97, 10])
  const proof = await prove(sale)
  const { statement } = transitionInput(sale)
  const holds = (bytes: Uint8Array) =>
    verifyGroth16Noble(
      verificationKey,
      [0, 32, 64, 96].map((at) => bytes.slice(at, at + 32)),
      proof,
    )
  expect(holds(statement)).toBe(true)
  for (const last of [31, 63, 95, 127]) expect(holds(statement.with(last, statement[last]! ^ 1))).toBe(false)

  const broken = {
    5: transition([100, 7], [101, 6]),
    6: transition([100, 7], [40, 67]),
    7: transition([100, 7], [98, 10]),
    8: transition(undefined, [1, 1]),
  }
  for (const [line, each] of Object.entries(broken)) {
    await expect(prove(each)).rejects.toMatchObject({ code: 'ERR_RULE_BROKEN', details: { line: Number(line) } })
  }
  const results = await testCircuit({ ...built, id: 'stock', source: stock, fields }, [
    sale,
    transition(undefined, [1, 0]),
    ...Object.values(broken),
  ])
  expect(results.map(({ flaw }) => flaw)).toEqual(new Array(6).fill(undefined))
  await expect(testCircuit({ ...built, id: 'stock', source: rule(''), fields }, [])).rejects.toMatchObject({
    code: 'ERR_CIRCUIT_FILE',
  })
})

test('a circuit with an empty rule still refuses a field out of range, a wrong opening, and an old value for a new name', async () => {
  const { wtns } = await import('snarkjs')
  const { r1cs, witnessProgram: honest } = await compile({ source: rule(''), fields })
  const witnessProgram = withoutChecks(honest)
  const breaks = async (each: Transition, changes: object = {}) => {
    const file: { type: 'mem'; data?: Uint8Array } = { type: 'mem' }
    await wtns.calculate({ ...transitionInput(each).input, ...changes }, witnessProgram, file, { memorySize: 64 })
    return brokenConstraints(readR1cs(r1cs), readWitness(file.data!)).length > 0
  }
  const [first, later] = [transition(undefined, [2 ** 32 - 1, 0]), transition([1, 2], [3, 4])]
  expect([await breaks(first), await breaks(later)]).toEqual([false, false])
  const large = commitTo(
    { a: 2 ** 32, b: 0 },
    fields.map(({ name }) => ({ name, bits: 33 })),
    5n,
  )
  expect(await breaks({ ...first, value: large })).toBe(true)
  expect(await breaks(first, { old: [1n, 0n] })).toBe(true)
  for (const changes of [{ value: [3n, 5n] }, { old: [1n, 3n] }, { salt: 6n }, { oldSalt: 6n }, { previous: 0n }]) {
    expect(await breaks(later, changes), Object.keys(changes)[0]).toBe(true)
  }
})

test('the test of a circuit finds checks that a dishonest writer could skip', async () => {
  const source = rule(`assert(value[0] != 1);
    signal ok <-- value[0] != 2 ? 1 : 0; ok === 1;
    signal hint <-- value[1]; hint * old[1] === 0;
    signal isSame <== IsEqual()([value[0], old[0]]);`)
  const circuit = { id: 'loose', source, fields, ...(await compile({ source, fields })) }
  const results = await testCircuit(
    circuit,
    [1, 2, 0].map((a) => transition([0, 0], [a, 0])),
  )
  expect(results.map(({ flaw }) => flaw)).toEqual([
    expect.stringContaining('own program refuses it, in line 3'),
    expect.stringContaining('own program refuses it, in line 4'),
    expect.stringMatching(/^A writer can change rule\./),
  ])
})

test('a template that does not compile or is too large is refused with the reason', async () => {
  const failure = (source: string) => buildCircuit({ source, fields }).then(String, (error: Error) => error.message)
  expect(await failure(rule('value[0] === 1'))).toMatch(/Missing semicolon[^]*"rule.circom":3/)
  expect(await failure(stock.replace('value[2]', 'value[3]'))).toContain('Rule must declare: signal input value[2]')
  expect(await failure(`include "other.circom";\n${stock}`)).toContain('other.circom to be included has not been found')
  expect(await failure(rule('for (var i = 0; i < 20; i++) Fits(200)(value[0] + i);'))).toContain(
    'at most 4000 are allowed',
  )
})

test("a copy of IsZero without its second constraint is reported as a flaw, and circomlib's original is not", async () => {
  const source = `include "circomlib/circuits/comparators.circom";
    template Zero() { signal input in; signal output out; signal inv <-- in != 0 ? 1 / in : 0; out <== 1 - in * inv; }
    ${rule('component own = Zero(); own.in <== value[0]; own.out === 1;\nsignal b <== IsZero()(value[1]); b === 1;')}`
  const circuit = { id: 'zero', source, fields, ...(await compile({ source, fields })) }
  const [result] = await testCircuit(circuit, [transition(undefined, [0, 0])])
  expect(result!.flaw).toMatch(/^A writer can change \S*own\.inv without/)
  await expect(verifySource({ ...circuit, source: stock })).rejects.toMatchObject({ code: 'ERR_CIRCUIT_FILE' })
})

import { emptyBytes, encode, InvariantViolation, utf8 } from '@cipherlog/core'
import { verdicts } from '@cipherlog/format'
import { expect, test } from 'vitest'
import {
  isolatedOperation,
  machineCall,
  runCall,
  runCallOrThrow,
  toJson,
  type MachineDefinition,
  type MachineOutcome,
  type OutcomeAsJson,
} from './own-machines.ts'

/** Its operations return their arguments as the outcome. */
const echo = { apply: (_state: unknown, outcome: MachineOutcome<unknown>) => outcome }
const definition: MachineDefinition = {
  name: 'echo',
  version: 1,
  refusals: ['first', 'second'],
  operations: { keep: echo, seal: { ...echo, seals: true }, grow: { apply: () => ({ state: 'x'.repeat(1919) }) } },
}
const [sealed, other] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)]
const callOf = (args: Uint8Array, after: Uint8Array = sealed) => encode(machineCall, [[toJson(0), sealed], args, after])
const run = (op: string, args: Uint8Array | undefined) => runCall(definition, { op, args }, new Uint8Array(16), 0)

test('a call changes the state, removes it or is refused', () => {
  expect(run('keep', callOf(toJson({ state: 1 })))).toEqual({ verdict: 0, record: [toJson(1), sealed] })
  expect(run('seal', callOf(toJson({ state: 1 }), other))).toEqual({ verdict: 0, record: [toJson(1), other] })
  expect(run('keep', callOf(toJson({ remove: true })))).toEqual({ verdict: 0 })
  expect(run('keep', callOf(toJson({ refuse: 'second' })))).toEqual({ verdict: 66 })
})

test.each<[string, string, Uint8Array | undefined]>([
  ['no arguments', 'keep', undefined],
  ['malformed arguments', 'keep', utf8('nonsense')],
  ['malformed JSON', 'keep', callOf(utf8('{'))],
  ['an inherited operation', 'constructor', callOf(toJson({ state: 1 }))],
  ['no outcome', 'keep', callOf(emptyBytes)],
  ['no state', 'keep', callOf(toJson({}))],
  ['an unknown refusal', 'keep', callOf(toJson({ refuse: 'third' }))],
  ['a state that is too large', 'grow', callOf(emptyBytes)],
  ['another value in an operation that keeps it', 'keep', callOf(toJson({ state: 1 }), other)],
  ['no value in an operation that seals', 'seal', callOf(toJson({ state: 1 }), emptyBytes)],
])('a call with %s is rejected', (_what, op, args) => {
  expect(run(op, args)).toEqual({ verdict: verdicts.command })
})

test.each([
  ['keep', undefined, 'apply must return'],
  ['keep', { remove: false }, 'apply must return'],
  ['keep', { count: 1 }, 'apply must return'],
  ['keep', { refuse: 'third' }, "third is not one of the machine's refusals"],
  ['grow', undefined, 'at most 1920 bytes'],
])('the rejection of %s with %j has a reason', (op, args, reason) => {
  expect(() => runCallOrThrow(definition, { op, args: callOf(toJson(args)) }, new Uint8Array(16), 0)).toThrow(reason)
})

function runIsolated(answer: () => Partial<OutcomeAsJson>) {
  const keep = isolatedOperation(() => ({ refuse: undefined, remove: undefined, state: undefined, ...answer() }))
  return runCall(
    { ...definition, operations: { keep } },
    { op: 'keep', args: callOf(emptyBytes) },
    new Uint8Array(16),
    0,
  )
}

test.each<Record<string, unknown>>([
  { state: { a: ['é'] } },
  { state: null },
  { remove: true, state: 1 },
  { remove: 'true', state: 1 },
  { refuse: 'second', remove: true },
  { refuse: ['second'] },
  { refuse: null, state: 1 },
  {},
])('an isolated operation that returns %j has the result of a direct one', (outcome) => {
  const fields = Object.entries(outcome).map(([name, value]) => [name, JSON.stringify(value)] as const)
  expect(runIsolated(() => Object.fromEntries(fields))).toEqual(run('keep', callOf(toJson(outcome))))
})

test('the state of an isolated operation has at most 1,920 bytes', () => {
  const verdictOf = (text: string) => runIsolated(() => ({ state: JSON.stringify(text) })).verdict
  expect([verdictOf('é'.repeat(959)), verdictOf(`${'é'.repeat(959)}x`)]).toEqual([0, verdicts.command])
})

test('a failure of the host is passed on, and an exception that only imitates one rejects the call', () => {
  const throwing = (error: Error) => () =>
    runIsolated(() => {
      throw error
    })
  const failure = new InvariantViolation('no memory')
  expect(throwing(failure)).toThrow(failure)
  const imitation = Object.assign(new Error(failure.message), { name: failure.name, code: failure.code })
  expect(throwing(imitation)()).toEqual({ verdict: verdicts.command })
})

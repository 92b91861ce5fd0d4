import { isolatedOperation } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { isolateInThread } from '../../../../packages/server/src/host/machines/engine-caller.ts'

async function machineWith(body: string, top = '') {
  const { call } = await isolateInThread(`${top}
    const depth = () => { try { return 1 + depth() } catch { return 0 } }
    export default { operations: { go: { apply(state, args, facts) { ${body} } }, depth: { apply: () => ({ state: depth() }) } } }`)
  return (op = 'go', given?: unknown) =>
    isolatedOperation((state, args, facts) => call({ isTrial: false, op, state, args, facts })).apply(
      undefined,
      given as never,
      { client: 'c1', time: 86_400_000 },
    )
}

test.each([
  ['try { new Date() } catch {} return { state: 1 }', 'Date.now() or new Date()'],
  ['return { state: new Date(facts.time).getHours() }', 'the time zone'],
  ["return { state: Date.parse('2026-01-01T00:00') }", 'the time zone'],
  ['return { state: Math.random() }', 'Math.random()'],
  ['for (;;) try { for (;;); } catch {}', 'endless loop'],
  ["/^(a+)+$/.test('a'.repeat(60) + 'b')", 'endless loop'],
  ['const again = () => again() + 1; again()', 'stack overflow'],
  ["JSON.parse('['.repeat(1e6))", 'stack overflow'],
  ['let nested = []; for (let i = 0; i < 3e4; i++) nested = [nested]; return { state: nested }', 'stack overflow'],
  ['for (const all = []; ; ) all.push(new Array(1000).fill(0))', 'out of memory'],
  ['process.exit(1)', 'without isolation'],
  ['return misspelt', /not defined$/],
  ["throw 'plain text'", 'plain text'],
])('`%s` fails with its cause, and does not affect the next call', async (body, cause) => {
  const call = await machineWith(body)
  const before = call('depth')
  for (let i = 0; i < 2; i++) expect(() => call()).toThrow(cause)
  expect(call('depth')).toEqual(before)
})

test('no state leaks from one call to the next through variables, globals or prototypes', async () => {
  const call = await machineWith(
    'Array.prototype.n = ([].n ?? 0) + 1; globalThis.g = (globalThis.g ?? 0) + 1; return { state: [++calls, g, [].n] }',
    'let calls = 0',
  )
  for (let i = 0; i < 3; i++) expect(call()).toEqual({ state: [1, 1, 1] })
})

test('pure code runs as it does in Node', async () => {
  const body = `console.log('called')
    return { state: [structuredClone(args), [...new TextEncoder().encode('é')], new Date(facts.time).toISOString(), limit, typeof state] }`
  const call = await machineWith(body, 'const limit = await 5')
  const args = { text: 'ä\0😀\ud800', list: [null, 0.1] }
  expect(call('go', args)).toEqual({ state: [args, [195, 169], '1970-01-02T00:00:00.000Z', 5, 'undefined'] })
})

test('a machine that uses Buffer runs as it does in Node', async () => {
  const call = await machineWith(`const bytes = Buffer.from(args, 'hex')
    return { state: [bytes.toString('base64'), bytes.readUInt16BE(0), Buffer.byteLength('é😀'), [...Buffer.allocUnsafe(2)]] }`)
  expect(call('go', '01ff00')).toEqual({ state: ['Af8A', 511, 6, [0, 0]] })
})

test('a module that reads the clock when it is loaded fails in every call', async () => {
  expect(await machineWith('return { state: start }', 'const start = Date.now()')).toThrow(
    'cannot be loaded in isolation',
  )
})

/** These numbers decide verdicts. A new version of QuickJS that changes them needs new rules. */
test('rules 5 enforce exact limits on the execution budget and the call depth', async () => {
  const call = await machineWith('for (let i = 0; i < args; i++); return { state: 1 }')
  let most = 0
  for (let step = 2 ** 19; step >= 1; step /= 2) {
    try {
      call('go', most + step)
      most += step
    } catch (error) {
      expect(String(error)).toContain('budget')
    }
  }
  expect([most, call('depth')]).toEqual([254_989, { state: 338 }])
})

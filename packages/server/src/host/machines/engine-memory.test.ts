import { expect, onTestFinished, test, vi } from 'vitest'
import { readEngineFile } from './engine-files.ts'
import { stackTop } from './engine-memory.ts'
import { isolate } from './isolation.ts'

async function machineWith(body: string) {
  const memories: WebAssembly.Memory[] = []
  const { Memory } = WebAssembly
  const spy = vi.spyOn(WebAssembly, 'Memory').mockImplementation(function (limits) {
    memories.push(new Memory(limits))
    return memories.at(-1)!
  })
  // The engine replaces this global.
  vi.stubGlobal('navigator', navigator)
  onTestFinished(() => {
    spy.mockRestore()
    vi.unstubAllGlobals()
  })
  const machine = await isolate(`export default { operations: { go: { apply() { ${body}; return { state: 1 } } } } }`)
  const call = () => machine.reset()('go', undefined, undefined, { client: 'c1', time: 0 })
  return { machine, call, belowHeap: Buffer.from(memories[0]!.buffer, 0, stackTop) }
}

test("the module's only global is a stack pointer that begins at stackTop", async () => {
  const leb128 = [0, 7, 14, 21].map((shift) => ((stackTop >> shift) & 0x7f) | (shift < 21 ? 0x80 : 0))
  // Section 6 with 9 bytes: one global, a mutable i32, whose initial value is a constant.
  const section = Buffer.of(6, 9, 1, 0x7f, 1, 0x41, ...leb128, 0x0b)
  expect((await readEngineFile('@jitl/quickjs-wasmfile-release-sync/wasm')).includes(section)).toBe(true)
})

test.each([
  "JSON.stringify([1.5, 2n ** 99n + '', /(a|b)+c/.exec('abc')].sort())",
  'const again = () => again() + 1; try { again() } catch {}',
  'try { Math.max.bind(null, 0)(...new Array(30_000).fill(0)) } catch {}',
  'let deep = function () {}; for (let i = 0; i < 2500; i++) deep = Object.defineProperty(deep.bind(), "name", { value: "" }); try { ({}) instanceof deep } catch {}',
])('`%s` leaves no byte of static data or stack changed', async (body) => {
  const { machine, call, belowHeap } = await machineWith(body)
  const before = Buffer.from(belowHeap)
  expect(call()).toEqual({ state: 1 })
  expect(belowHeap.equals(before)).toBe(false)
  machine.reset()
  expect(belowHeap.equals(before)).toBe(true)
})

test('the depth of the stack is copied only after a call has gone beyond the limit of QuickJS', async () => {
  const { call, belowHeap } = await machineWith('const again = () => again() + 1; try { again() } catch {}')
  const deep = stackTop - 2_000_000
  belowHeap[deep] = 1
  for (let i = 0; i < 2; i++) call()
  expect(belowHeap[deep]).toBe(1)
  belowHeap[stackTop - 100_000] = 1
  call()
  expect(belowHeap[deep]).toBe(0)
})

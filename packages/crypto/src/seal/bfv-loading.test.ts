import { expect, onTestFinished, test, vi } from 'vitest'

test.each([
  ['loadBfvClient', './bfv.ts'],
  ['loadBfvEvaluator', '../evaluate/bfv/evaluator.ts'],
])('%s() loads its WebAssembly again after a failure', async (name, path) => {
  // Another test of this process may have loaded it already, so this one takes a new instance of the module.
  const load = (await import(new URL(`${path}?again`, import.meta.url).href))[name]
  const instantiate = vi.spyOn(WebAssembly, 'instantiate').mockRejectedValueOnce(new RangeError('out of memory'))
  const print = vi.spyOn(console, 'error').mockReturnValue()
  onTestFinished(() => [instantiate, print].forEach((spy) => spy.mockRestore()))
  await expect(load(3)).rejects.toThrow(name === 'loadBfvClient' ? /out of memory.*as external/ : 'out of memory')
  expect(await load(3)).toMatchObject({ suite: 3 })
})

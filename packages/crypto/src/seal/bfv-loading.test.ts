import { expect, onTestFinished, test, vi } from 'vitest'

test.each([
  ['client', async () => (await import('./bfv.ts')).loadBfvClient],
  ['evaluator', async () => (await import('../evaluate/bfv/evaluator.ts')).loadBfvEvaluator],
])('a %s whose WebAssembly has failed to load is loaded again by the next call', async (_what, loader) => {
  // Another test of this process may have loaded it already.
  vi.resetModules()
  const load = await loader()
  const instantiate = vi.spyOn(WebAssembly, 'instantiate').mockRejectedValueOnce(new RangeError('out of memory'))
  const print = vi.spyOn(console, 'error').mockReturnValue()
  onTestFinished(() => [instantiate, print].forEach((spy) => spy.mockRestore()))
  await expect(load(3)).rejects.toThrow('out of memory')
  expect(await load(3)).toMatchObject({ suite: 3 })
})

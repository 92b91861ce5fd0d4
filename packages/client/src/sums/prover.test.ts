import { expect, test } from 'vitest'
import { LazyProver } from './prover.ts'

test('a counter says what to install if the prover is missing, or another package is installed under its name', async () => {
  const missing = Object.assign(new Error('Cannot find package'), { code: 'ERR_MODULE_NOT_FOUND' })
  const nothing = new LazyProver(undefined, () => Promise.reject(missing))
  await expect(nothing.get()).rejects.toThrow('install @cipherlog/prover')
  const other = new LazyProver(undefined, () => Promise.resolve({}))
  await expect(other.get()).rejects.toThrow('Uninstall it')
  await expect(other.get()).rejects.toMatchObject({ code: 'ERR_PROVER_MISSING' })
})

test('the prover is created once, on first use', async () => {
  const lazy = new LazyProver(undefined)
  expect(await lazy.get()).toBe(await lazy.get())
  await lazy.close()
})

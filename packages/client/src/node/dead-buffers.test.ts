import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'

const program = (notes: boolean): string => `
  import { runInNewContext } from 'node:vm'
  import { noteLargeMessage } from ${JSON.stringify(import.meta.resolve('./dead-buffers.ts'))}
  let most = 0
  for (let i = 0; i < 200; i++) {
    const { length } = new Uint8Array(1_000_000)
    if (${notes}) noteLargeMessage(length)
    most = Math.max(most, process.memoryUsage().arrayBuffers)
  }
  console.log(JSON.stringify({ most, exposed: [typeof gc, runInNewContext('typeof gc')] }))`

function run(notes: boolean, ...flags: string[]): { most: number; exposed: string[] } {
  // Otherwise a thread frees the buffers whenever it gets its turn.
  const args = ['--no-concurrent-array-buffer-sweeping', ...flags, '--input-type=module', '-e', program(notes)]
  return JSON.parse(execFileSync(process.execPath, args, { encoding: 'utf8' }))
}

test('the dead buffers of a transfer are freed early, and the application gets no function gc', () => {
  expect(run(false).most).toBeGreaterThan(30_000_000)
  const { most, exposed } = run(true)
  expect(most).toBeLessThan(15_000_000)
  expect(exposed).toEqual(['undefined', 'undefined'])
})

test('an application that starts with --expose-gc keeps its function gc', () => {
  expect(run(true, '--expose-gc').exposed).toEqual(['function', 'function'])
})

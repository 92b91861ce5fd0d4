import { expect, test } from 'vitest'
import { sleep, systemClock } from './environment.ts'
import { Semaphore } from './semaphore.ts'

test('Semaphore runs a bounded number of tasks at once, in order of arrival', async () => {
  const semaphore = new Semaphore(2)
  const started: number[] = []
  let [running, runningMax] = [0, 0]
  const task = async (number: number): Promise<number> => {
    started.push(number)
    runningMax = Math.max(runningMax, ++running)
    await sleep(systemClock, 0)
    running--
    return number
  }
  const numbers = [1, 2, 3, 4, 5]
  expect(await Promise.all(numbers.map((number) => semaphore.take(() => task(number))))).toEqual(numbers)
  expect(started).toEqual(numbers)
  expect(runningMax).toBe(2)
})

test('Semaphore starts the next task after one that failed', async () => {
  const semaphore = new Semaphore(1)
  const failed = semaphore.take(() => Promise.reject(new Error('broken')))
  const next = semaphore.take(() => Promise.resolve('next'))
  await expect(failed).rejects.toThrow('broken')
  expect(await next).toBe('next')
})

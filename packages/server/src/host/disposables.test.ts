import { expect, test } from 'vitest'
import { Disposables } from './disposables.ts'

test('Disposables closes each part once, in reverse order, even if one part fails', async () => {
  const parts = new Disposables()
  const closed: string[] = []
  const part = (name: string, error?: Error) => ({
    name,
    close: () => {
      closed.push(name)
      return error === undefined ? Promise.resolve() : Promise.reject(error)
    },
  })
  expect(parts.add(part('directory')).name).toBe('directory')
  parts.add(part('log', new Error('the log')))
  parts.defer(() => part('timer').close())
  parts.add(part('trail', new Error('the trail')))
  const closing = [parts.close(), parts.close()]
  for (const each of closing) await expect(each).rejects.toThrow('the trail')
  expect(closed).toEqual(['trail', 'timer', 'log', 'directory'])
})

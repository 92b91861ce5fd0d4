import { setImmediate } from 'node:timers/promises'
import { errorCode } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { createMemoryDisk } from '../disk/memory-disk.ts'
import { folderArchive } from './archive.ts'
import { timedMount } from './timed-archive.ts'

test('a hung mount blocks at most two calls, fails all callers, and works again once it responds', async () => {
  const timers = new Set<() => void>()
  const timed = timedMount({
    after(_ms, fire) {
      timers.add(fire)
      return () => void timers.delete(fire)
    },
  })
  const disk = createMemoryDisk()
  const open = disk.open.bind(disk)
  let [answers, hanging, pieces] = [Promise.resolve(), 0, 0]
  disk.open = async (...args) => {
    hanging++
    await answers
    hanging--
    return open(...args)
  }
  const [one, other] = [timed(folderArchive(disk, 'one'), 'one'), timed(folderArchive(disk, 'other'), 'other')]
  const piece = () => Promise.resolve(Uint8Array.of(++pieces))
  await one.write('kept', 1, piece)

  const mount = Promise.withResolvers<void>()
  answers = mount.promise
  const calls = [one, other, one].flatMap((each) => [each.read('kept', 0, 1), each.write('new', 1, piece)])
  const codes = Promise.all([...calls, other.remove('kept')].map((call) => call.catch(errorCode)))
  await setImmediate()
  for (const fire of timers) fire()
  expect(new Set(await codes)).toEqual(new Set(['ERR_UNAVAILABLE']))
  await expect(other.size('kept')).rejects.toThrow('no answer came in time')
  expect(hanging).toBe(2)

  mount.resolve()
  await expect.poll(() => timers.size).toBe(0)
  expect([await other.read('kept', 0, 1), await one.size('new'), pieces]).toEqual([Uint8Array.of(1), undefined, 1])
})
